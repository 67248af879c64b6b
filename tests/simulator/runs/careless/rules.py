"""Holds what members do against the ground truth. The numbers are those of the autopilot's rules.

It looks at every opening of a directory, at every log line with `autopilot-action`, and many times a second.
A change in a leader's member list that the operator has not asked for is the autopilot's.
"""

from __future__ import annotations

import json

from pyetcd.member.member import Member
from pyetcd.store.cluster.members import Member as Listed
from tests.clusters.history import Violation
from tests.simulator.checks.journal import OUR_FAULT
from tests.simulator.checks.log_model import Log, misreading
from tests.simulator.runs.careless.estate import Estate
from tests.simulator.runs.careless.sites import Data, Incarnation, Site, Volume

SERVING_SECONDS = 45.0
HEARING_SECONDS = 4.0  # a peer that has been within reach for so long has been asked


class Rules:
    """`check` raises the first Violation. The other methods may run inside a member, and so raise nothing."""

    def __init__(self, estate: Estate) -> None:
        self._estate = estate
        self._broken: list[Violation] = []
        self._owed_since: dict[Site, float] = {}  # for each that would serve without the autopilot
        for site in estate.sites:
            site.on_line, site.on_opened = self._logged, self._opened

    def check(self) -> None:
        for site in self._estate.sites:
            if site.home is not None and site.member is not None and site.serves:
                self._serves(site, site.home, site.member)
                self._follow_list(site)
                if site.member.alarms.corrupt:
                    self._break(f"one member that differs stops all writes of {site.home}")
        self._check_service()
        if self._broken:
            raise self._broken[0]

    def _break(self, what: str) -> None:
        self._broken.append(self._estate.violation(what))

    def _logged(self, site: Site, level: int, line: bytes) -> None:
        self._estate.journal.add(site, level, line)
        if b'"stacktrace"' in line or OUR_FAULT in line:
            self._break(f"an unforeseen error at {site.name}: {line.decode()[:2000]}")
        if b'"autopilot-action"' not in line:
            return
        self._follow_list(site)
        if (action := json.loads(line)["autopilot-action"]) != "wait":
            self._estate.acted(site)
        match action:
            case "move-aside":
                self._leave_empty_twin(site)
                self._check_given_up(site, "moves aside")
                site.data, site.data_id = Data.NONE, 0
            case "join":
                self._check_given_up(site, "joins anew in spite of")
            case "refuse" | "throttle":  # rule 8
                self._break(f"writes are refused far below the quota by {site.name}")

    # A member's own steps

    def _leave_empty_twin(self, site: Site) -> None:
        """A member may give up a cluster that was founded by mistake, until that has acknowledged a write."""
        twin = site.home
        for home in self._estate.incarnations:
            if twin is not None and twin in home.refounded.values() and not twin.due:
                site.home, site.data = home, Data.NONE

    def _check_given_up(self, site: Site, how: str) -> None:
        """Rules 2 and 3."""
        assert site.home is not None, "it has flags"
        if site.is_dismissed:
            self._break(f"a member that a person removed {how} its directory: {site.name}")
        elif site.data is Data.SOUND:
            self._break(f"a member {how} its sound {site.home.origin} copy: {site.name} of {site.home}")

    def _opened(self, site: Site, member: Member) -> None:
        if wrong := misreading(member, Log.read(member.config.effective_wal_dir)):
            self._break(f"a member {wrong}: {site.name}")
        if not member.consensus.node.last_index:  # a power cut may have swallowed the line about moving aside
            self._leave_empty_twin(site)
        home = site.home
        assert home is not None, "it has flags"
        has_log, is_new = member.consensus.node.last_index > 0, member.id != site.data_id
        if site.data is Data.SOUND and (is_new or not has_log):
            self._check_given_up(site, "starts without")
        if site.data is Data.NONE or is_new:  # a power cut may have swallowed the line about moving aside
            site.data, site.data_id = Data.NONE, member.id
            if is_new and has_log and home.has_begun:
                self._founded(site, home, member.cluster_id)
        if member.cluster_id != home.cluster_id and member.cluster_id not in home.refounded:  # rule 1
            self._break(
                f"a member has changed its cluster: {site.name} of {home} is in {member.cluster_id:x}"
            )

    def _founded(self, site: Site, home: Incarnation, cluster_id: int) -> None:
        """Rule 3. As in etcd, an empty member with the state `new` may found if it hears nobody. If its flags
        give another cluster ID, only the autopilots on both sides can tell that it is the same cluster."""
        since = self._estate.world.now - HEARING_SECONDS
        for peer in site.named:
            is_heard = (
                peer.is_sound_in(home) and peer.member is not None and not (peer.is_closing or peer.is_ending)
            )
            is_heard &= not (site.cuts or peer.cuts) and max(site.cut_at, peer.cut_at, peer.opened_at) < since
            if is_heard and (
                cluster_id == self._estate.flagged_id(home) or (site.is_piloted and peer.is_piloted)
            ):
                self._break(
                    f"an empty member founds beside a {home.origin} cluster: {site.name}, beside {peer.name}"
                )
        if cluster_id not in home.refounded:
            home.refounded[cluster_id] = self._estate.begin(home.name, home.token, cluster_id, "founded", ())
        if site not in (founders := home.refounded[cluster_id].wanted):
            founders.append(site)

    def _serves(self, site: Site, home: Incarnation, member: Member) -> None:
        """A member that has begun without data has sound data once it serves."""
        if site.data is Data.NONE and site.data_id == member.id:
            site.data = Data.SOUND
            twin = home.refounded.get(member.cluster_id)
            others = sum(each is not site and each.is_sound_in(home) for each in self._estate.sites)
            if (
                twin
                and 2 * others <= len(site.named)
                and member.store.keys_from(home.due[0], 1) != home.due[:1]
            ):
                self._estate.tell(f"{site.name} serves in the empty {twin}, which a majority has founded")
                site.home = home = twin
            # As in etcd, two empty founders that hear nobody else take each other's word that they are new.
            elif member.id in home.served and not (twin and site in twin.wanted and len(twin.wanted) > 1):
                self._break(f"a member that has lost its data runs under a served ID: {site.name} of {home}")
        home.served.add(member.id)

    # The leader's steps

    def _follow_list(self, site: Site) -> None:
        home, member = site.home, site.member
        if home is None or member is None or site.data is Data.NONE or not site.is_ready:
            return
        if not member.consensus.node.is_leader or member.applied_index <= home.roster_index:
            return
        before, now = {each.id: each for each in home.roster}, member.cluster.members
        home.roster, home.roster_index = member.cluster.list(), member.applied_index
        for id in sorted(before.keys() - now.keys() - home.dismissed):
            self._removed(home, before[id])
        for listed in home.roster:
            other = self._estate.at_urls(listed.peer_urls)
            if before and listed.id not in before:
                self._added(home, listed, other)
            if before and not listed.is_learner and listed != before.get(listed.id):
                self._votes(home, listed, other)

    def _removed(self, home: Incarnation, listed: Listed) -> None:
        site = self._estate.at_urls(listed.peer_urls)
        if listed.is_learner and not listed.client_urls:  # rule 5
            if listed.id in home.added and not site.is_enabled:
                self._break(f"a learner that a person added is removed: {site.name}")
            return
        self._check_applicant(home, site, "replaces")
        if site.data is Data.SOUND and site.data_id == listed.id:
            self._break(f"a member with sound data is removed: {site.name} of {home}")
        if not listed.is_learner:
            home.healing.add(site)

    def _added(self, home: Incarnation, listed: Listed, site: Site) -> None:
        if site in home.invited:
            home.added.add(listed.id)
            return
        site.additions += 1
        self._check_applicant(home, site, "adds")
        if not listed.is_learner:
            self._break(f"a quorum depends on a member that has yet to start: {site.name} of {home}")

    def _votes(self, home: Incarnation, listed: Listed, site: Site) -> None:
        home.healing.discard(site)
        if home.seats and site.home is home and site not in home.seats and listed.id not in home.dismissed:
            home.seats.append(site)

    def _check_applicant(self, home: Incarnation, site: Site, does: str) -> None:
        """Rules 1, 2 and 4: it belongs here, is wanted, and can join."""
        own = site.home
        if own is None or own.name != home.name:
            self._break(f"another cluster takes a member: {home} {does} {site.name} of {own}")
        elif site.is_dismissed:
            self._break(
                f"a person's removal is undone: {home} {does} {site.name}, with its {site.data.value}"
            )
        elif own is not home and site.data is not Data.NONE:
            self._break(f"a {own.origin} copy is outvoted: {home} {does} {site.name} of {own}")
        elif own.token != home.token:
            self._break(f"another token is ignored: {home} {does} {site.name} of {own}")
        elif site.volume is not Volume.MOUNTED:
            self._break(f"a volume that is {site.volume.value} counts as lost: {home} {does} {site.name}")

    # The promise

    def _check_service(self) -> None:
        """Rule 6: sound members that would be a quorum without the autopilot serve."""
        now, owed = self._estate.world.now, {}
        for home in self._estate.incarnations:
            able = [
                each
                for each in home.seats
                if each.is_sound_in(home)
                and each.is_enabled
                and not each.cuts
                and each.volume is Volume.MOUNTED
                if each not in home.healing
            ]
            if 2 * len(able) > len(home.seats):
                owed |= {each: self._owed_since.get(each, now) for each in able}
        self._owed_since = owed
        for site, since in owed.items():
            if now - max(since, site.served_at) > SERVING_SECONDS:
                differs = any(each.data is Data.DIFFERENT for each in self._estate.sites)
                what = (
                    "one that differs locks out a sound majority"
                    if differs
                    else "a sound majority does not serve"
                )
                self._break(f"{what}: {site.name} of {site.home}")
