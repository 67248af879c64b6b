"""Sends the requests that only pyetcd serves to other members. The rules of `etcd_calls.py` hold here too."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress

from pyetcd.member.peer.answers import (
    CallFailed,
    LinkReport,
    PeerHash,
    PeerStalls,
    Response,
)
from pyetcd.member.peer.defrag import DEFRAG_STATE, DefragState
from pyetcd.member.peer.etcd_calls import EtcdCalls
from pyetcd.member.peer.lease_batch import LEASE_BATCH, MAY_WAIT, decode_numbers, encode_numbers
from pyetcd.member.peer.lock_key_release import PLACE_RELEASE, Release, encode_release
from pyetcd.member.peer.parsing import (
    SHORT_ANSWER_BYTES_MAX,
    fields_of,
    parse_id,
    parse_json,
    parse_round_trips,
    seconds_of,
    shown,
    text_field,
)
from pyetcd.member.peer.protocol import (
    COMPACTION,
    COMPARE,
    DATABASE_STALL,
    FITNESS,
    LINKS,
    LOG_STALL,
    MEMBERS,
    OUTVOTED,
    OWN_HASH_KV,
    SURVEY,
    UNDECIDED,
)
from pyetcd.net.urls import Url, UrlError, parse_url
from pyetcd.proto import errors
from pyetcd.store.cluster.members import Member


class Calls(EtcdCalls):
    """A client for other members, with etcd's requests and ours."""

    async def renew_many(
        self, url: Url, leases: Sequence[int], timeout_seconds: float, may_wait: bool = False
    ) -> Sequence[int] | None:
        """Renew leases as `lease_batch` says. Return None if the leader is Go etcd. Raises CallFailed."""
        target, body = LEASE_BATCH + MAY_WAIT if may_wait else LEASE_BATCH, encode_numbers(leases)
        response = await self._ask(url, "POST", target, (), body, timeout_seconds=timeout_seconds)
        if response.status == 404:
            return None
        ttls = decode_numbers(response.body)
        if response.status != 200 or ttls is None or len(ttls) != len(leases):
            raise CallFailed(f"lease: unknown error({shown(response.body)})")
        return ttls

    async def release_lock_key(self, url: Url, release: Release, timeout_seconds: float) -> None:
        """Ask the leader to release a lock key. Go etcd does nothing. Raises CallFailed or TIMEOUT."""
        body = encode_release(release)
        response = await self._ask(url, "POST", PLACE_RELEASE, (), body, timeout_seconds=timeout_seconds)
        if response.status == 503:
            raise errors.TIMEOUT

    async def hash_kv_of_pyetcd(
        self, url: Url, cluster_id: int, revision: int, timeout_seconds: float
    ) -> PeerHash:
        """Like `hash_kv`, but a Go member computes nothing, and NotPyetcd is raised."""
        return await self._hash_kv(url, OWN_HASH_KV, cluster_id, revision, timeout_seconds)

    async def leaves_compaction(self, url: Url, timeout_seconds: float) -> bool:
        """Whether a member says that no flag sets its compaction. Go etcd cannot. Raises CallFailed."""
        response = await self._ask(url, "GET", COMPACTION, timeout_seconds=timeout_seconds)
        return (response.status, response.body) == (200, b"unset")

    async def why_unfit_to_lead(self, member: Member, timeout_seconds: float) -> str:
        """Ask a member why it should not lead now. Return an empty string if it sees no reason."""

        async def ask(url: Url) -> Response:
            return await self._ask(url, "GET", FITNESS, timeout_seconds=timeout_seconds)

        try:
            response = await self._anywhere(member, FITNESS, ask)
        except CallFailed as error:
            return str(error)
        if response.status == 200:
            return ""
        return shown(response.body).strip() or f"it answers with the status {response.status}"

    async def linked_ids(self, member: Member, timeout_seconds: float) -> Sequence[int] | None:
        """Ask a member to which others it is connected. Go etcd cannot tell, which gives None.

        Raises CallFailed.
        """

        async def ask(url: Url) -> Response:
            return await self._ask(url, "GET", LINKS, timeout_seconds=timeout_seconds)

        response = await self._anywhere(member, LINKS, ask)
        if response.status == 404:
            return None
        with suppress(ValueError):
            if response.status == 200:
                return [parse_id(text) for text in response.body.decode().split()]
        raise CallFailed(f"it does not list its links: {shown(response.body).strip()}")

    async def survey(self, member: Member, timeout_seconds: float) -> LinkReport:
        """Have a member time its round trips to the other voters. Raises CallFailed."""

        async def ask(url: Url) -> Response:
            return await self._ask(url, "POST", SURVEY, timeout_seconds=timeout_seconds)

        response = await self._anywhere(member, SURVEY, ask)
        if response.status != 200:
            raise CallFailed(f"it makes no survey: {shown(response.body).strip()}")
        found = fields_of(parse_json(response.body, SHORT_ANSWER_BYTES_MAX))
        log_hangs = found.get("log_hangs", False)
        if not isinstance(log_hangs, bool):
            raise CallFailed(f"log_hangs is a {type(log_hangs).__name__}")
        return LinkReport(text_field(found, "unfit"), parse_round_trips(found.get("seconds")), log_hangs)

    async def stalls(self, member: Member, timeout_seconds: float) -> PeerStalls:
        """Ask a member for the stalls of its disks. Raises CallFailed."""

        async def ask(url: Url) -> Response:
            return await self._ask(url, "GET", MEMBERS + "?stalls", timeout_seconds=timeout_seconds)

        response = await self._anywhere(member, MEMBERS, ask)
        return PeerStalls(seconds_of(response, LOG_STALL), seconds_of(response, DATABASE_STALL))

    async def ask_to_compare(self, member: Member, timeout_seconds: float, *, is_outvoted: bool) -> bool:
        """Ask a member to compare its data with the others'. A Go member does not.

        `is_outvoted` tells the member that a quorum agrees on other data. Return whether it reports that its
        last comparison showed a difference, and no quorum that agrees.
        """
        body = OUTVOTED if is_outvoted else b""

        async def ask(url: Url) -> Response:
            return await self._ask(url, "POST", COMPARE, body=body, timeout_seconds=timeout_seconds)

        try:
            response = await self._anywhere(member, COMPARE, ask)
        except CallFailed:
            return False
        return response.status == 200 and response.body == UNDECIDED

    async def defrag_states(
        self, members: Iterable[Member], timeout_seconds: float
    ) -> Mapping[int, DefragState]:
        """Return the states by member ID. Go members and members that do not respond are left out."""
        found: dict[int, DefragState] = {}
        for member in members:
            for text in self.urls_of(member):
                with suppress(CallFailed, UrlError, ValueError):
                    url = parse_url(text)
                    response = await self._ask(url, "GET", DEFRAG_STATE, timeout_seconds=timeout_seconds)
                    found[member.id] = DefragState(response.body)
                    break
        return found
