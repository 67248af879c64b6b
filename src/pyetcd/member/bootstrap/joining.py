"""Queries the peers before a member's first start: for the members of a running cluster, or for whether this
member has served before.

Rules that hold here:

* This module only reads the data directory. `opening` creates the member from the result.
* A member whose log has begun asks nobody, because the log has all it needs.
* A member without a log that the cluster knows to have served clients has lost its data, and is refused (see
  `amnesia`). One that was added but never served is accepted.
* Nobody founds beside a cluster that has data and the same token. A founder's first entries have the index
  and the term of a restored member's snapshot, so the leader would take it for current and send it no data.
  A founder whose ID is still unused there joins with an empty log instead, and any other is refused.
* Order, checks, log lines and texts are those of etcd's server/etcdserver/{bootstrap,cluster_util}.go.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Iterable, Mapping, Sequence, Set
from concurrent.futures import Executor
from functools import partial
from typing import Final

from pyetcd.base import logs
from pyetcd.config.server_config import ServerConfig
from pyetcd.member.bootstrap.discovery import Discovery, DiscoveryFailed, OpenRegistry
from pyetcd.member.bootstrap.initial import (
    Comparison,
    Initial,
    check_existing,
    check_new,
    discovers,
    from_flags,
    texts,
)
from pyetcd.member.peer.answers import BadAnswer, BadClusterId, CallFailed, ClusterInfo, Versions, has_served
from pyetcd.member.peer.calls import Calls
from pyetcd.member.peer.etcd_calls import Requests
from pyetcd.member.peer.protocol import MEMBERS
from pyetcd.net import dns
from pyetcd.net.same_urls import address_text, duplicate
from pyetcd.net.urls import Url, UrlError, cluster_text, parse_cluster, parse_url
from pyetcd.proto.errors import EtcdError
from pyetcd.raft import Entry
from pyetcd.store.cluster.bootstrap import AlreadyFounded, BadCluster, Beginning, NewCluster, new_cluster
from pyetcd.store.cluster.changes import check_learners
from pyetcd.store.cluster.datadir import DataDir
from pyetcd.store.cluster.members import Member
from pyetcd.store.cluster.standing.table import Standing, remedy
from pyetcd.store.cluster.versions import LOWEST, SERVER, Version, is_too_old
from pyetcd.store.storage import wal
from pyetcd.store.storage.files import Files

MEMBERS_SECONDS: Final = 10.0  # timeout for fetching a peer's member list
BOOTSTRAPPED_SECONDS: Final = 1.0  # the same timeout when an answer is optional
NO_MEMBER_LIST: Final = "cannot fetch cluster info from peer urls: "
FIRST_RECORDS_BYTES = 256 << 10  # a log that goes further has begun

_log = logs.get("member")


class Interrupted(Exception):
    """The start ends before the member is opened, and nothing has failed. The autopilot raises it."""


async def find_cluster(
    config: ServerConfig,
    files: Files,
    requests: Requests,
    executor: Executor,
    open_registry: OpenRegistry,
    *,
    initial: Initial | None = None,
) -> Beginning | None:
    """Return how this member begins, or None if its log has begun. Raises BadCluster, WalError, OSError.

    Pass `initial` if `find_initial` has already been called."""
    if has_begun(files, config):
        if discovers(config):
            _log.warn(
                "discovery token is ignored since cluster already initialized; valid logs are found",
                {"wal-dir": config.effective_wal_dir},
            )
        return None
    joining = _Joining(config, Calls(requests), files, executor)
    if initial is None:
        initial = await find_initial(config, executor)
    if config.is_new_cluster:
        return await joining.new(initial, open_registry)
    return await joining.existing(initial)


async def join_listed(
    config: ServerConfig, files: Files, requests: Requests, executor: Executor, info: ClusterInfo, id: int
) -> Beginning:
    """Begin as the unused member `id` of a running cluster, whatever the flags list. Raises BadCluster."""
    named = []
    for member in info.members:
        name = config.name if member.id == id else member.hex_id
        named.append(member._replace(name=name))
    joining = _Joining(config, Calls(requests), files, executor)
    return await joining.join(named, info, published=frozenset())


async def find_initial(config: ServerConfig, executor: Executor) -> Initial:
    """Return the initial members from the flags or DNS. Raises BadCluster."""
    initial = from_flags(config)
    if initial is not None:
        return initial
    try:
        pairs = await _ask_dns(config, executor)
        text = ",".join(pairs)
        urls = parse_cluster(text)
        if pairs and config.name not in urls:
            raise BadCluster(f"cannot find local etcd member {logs.quote(config.name)} in SRV records")
    except (BadCluster, UrlError) as error:
        raise BadCluster(f"error setting up initial cluster: {error}") from None
    if "https://" in text and not config.peer_tls.trusted_ca_file:
        return Initial(urls, config.initial_cluster_token, server_name=config.discovery.srv)
    return Initial(urls, config.initial_cluster_token)


async def _ask_dns(config: ServerConfig, executor: Executor) -> Sequence[str]:
    """Return the members in the SRV records as `name=url` pairs. Raises BadCluster."""
    from pyetcd.member.bootstrap import dns_members

    look_up = partial(
        dns_members.members,
        domain=config.discovery.srv,
        service_name=config.discovery.srv_name,
        name=config.name,
        own=config.initial_advertise_peer_urls,
        lookup=dns.lookup,
    )
    found = await asyncio.get_running_loop().run_in_executor(executor, look_up)
    if found.failure:
        _log.warn("failed to resolve during SRV discovery", {"error": found.failure})
        if not found.pairs:
            raise BadCluster(found.failure)
    for pair in found.pairs:
        _log.info("got bootstrap from DNS for etcd-server", {"node": pair})
    return found.pairs


def has_begun(files: Files, config: ServerConfig) -> bool:
    """Return whether there is a log with a hard state (see `opening`). Raises WalError."""
    directory = DataDir(config.data_dir, config.wal_dir).wal
    if not wal.exists(files, directory):
        return False
    segments = [name for name in files.listdir(directory) if name.endswith(".wal")]
    if len(segments) > 1 or _exceeds_first_start(files, f"{directory}/{segments[0]}"):
        return True
    try:
        return wal.read_only(files, directory, entry=Entry).hard_state is not None
    except wal.WalCorrupt:
        # A process that is still stopping may be appending. Opening reads the log again, under its lock.
        return True


def _exceeds_first_start(files: Files, path: str) -> bool:
    """Whether a segment has more than a first start writes."""
    fd = files.open(path)
    try:
        return any(files.pread(fd, 1 << 16, FIRST_RECORDS_BYTES))
    finally:
        files.close(fd)


class _Joining:
    """One member's attempt to form or join a cluster."""

    def __init__(self, config: ServerConfig, calls: Calls, files: Files, executor: Executor) -> None:
        self._config = config
        self._calls = calls
        self._files = files
        self._executor = executor

    # A new cluster

    async def new(self, initial: Initial, open_registry: OpenRegistry) -> Beginning:
        """Decide how a member with `--initial-cluster-state new` begins. Raises BadCluster."""
        config = self._config
        await check_new(config, initial, self._resolve)
        cluster = new_cluster(texts(initial.urls), initial.token)
        local = cluster.named(config.name)
        others = _remote_urls(cluster.members, local)
        lists = await self._calls.lists_by_url(others, BOOTSTRAPPED_SECONDS)
        served = has_served(list(lists.values()), local.id, cluster.id)  # None if nobody can tell
        if served:
            raise AlreadyFounded(f"member {local.hex_id} has already been bootstrapped{self._remedy(local)}")
        running: dict[str, ClusterInfo] = {}
        for url, info in lists.items():
            is_related = info.id == cluster.id or info.has_token(initial.token)
            if is_related and await self._has_data(url, info):
                running[url] = info
        if running:
            return _join_as_founder(running, local, cluster.id)
        if discovers(config):
            urls = await self._discover(open_registry, local.id, cluster_text(initial.urls))
            cluster = new_cluster(texts(urls), initial.token)
        return Beginning(cluster, local.id, is_unanswered=bool(others) and served is None)

    async def _has_data(self, url: str, info: ClusterInfo) -> bool:
        """Return whether the peer at `url` holds data.

        A restored Go member lists nobody who has served. But it has the cluster version of its snapshot.
        """
        if info.has_history or info.token_hash:
            return info.has_history
        try:
            versions = await self._calls.version(parse_url(url), BOOTSTRAPPED_SECONDS)
        except CallFailed:
            return False
        return versions.cluster not in ("", "not_decided")

    async def _discover(
        self, open_registry: OpenRegistry, member_id: int, own: str
    ) -> Mapping[str, Sequence[Url]]:
        """Run discovery and return the members found. Raises BadCluster."""
        _log.info("Bootstrapping cluster using v3 discovery.")
        discovery = self._config.discovery
        endpoints = ",".join(discovery.endpoints)
        try:
            registry = open_registry(discovery, self._files)
            try:
                text = await Discovery(registry, discovery.token, member_id, endpoints).join(own)
            finally:
                await registry.close()
        except DiscoveryFailed as error:
            _log.warn(
                "failed to bootstrap; discovery token was already used",
                {
                    "discovery-token": discovery.token,
                    "discovery-endpoints": list(discovery.endpoints),
                    "error": str(error),
                },
            )
            _log.warn("do not reuse discovery token; generate a new one to bootstrap a cluster")
            raise
        urls = parse_cluster(text)
        if duplicate(urls):
            raise BadCluster(f"discovery cluster {cluster_text(urls)} has duplicate url")
        return urls

    async def _has_served(self, local: Member, others: Iterable[str]) -> bool | None:
        """Return whether the peers know that this member has served before, which means that its data is
        lost. Return None if nobody can tell."""
        return await self._calls.is_known(map(parse_url, others), local.id, BOOTSTRAPPED_SECONDS)

    def _remedy(self, local: Member) -> str:
        advice = remedy(Standing.WIPED, member=local.hex_id)
        return f", and its data are not in {self._config.data_dir}. It must not vote without them. {advice}"

    # A running cluster

    async def existing(self, initial: Initial) -> Beginning:
        """Decide how a member with `--initial-cluster-state existing` begins. Raises BadCluster."""
        config = self._config
        check_existing(config, initial)
        configured = new_cluster(texts(initial.urls), initial.token)
        others = _remote_urls(configured.members, configured.named(config.name))
        published: set[int] = set()  # by any answer, because its sender may be gone at the next question
        refusals: list[BadCluster] = []
        # The list of a peer that lags behind lacks this member, or has its predecessor. If the quorum needs
        # this member, that peer cannot catch up. So a refusal stands only when no list fits.
        async for info in self._member_lists(others):
            published.update(member.id for member in info.members if member.has_served)
            try:
                return await self.join(configured.members, info, published)
            except BadCluster as refusal:
                refusals.append(refusal)
        if refusals:
            raise refusals[0]
        raise BadCluster(NO_MEMBER_LIST + "could not retrieve cluster information from the given URLs")

    async def join(self, configured: Sequence[Member], info: ClusterInfo, published: Set[int]) -> Beginning:
        """Begin as a member of the cluster that `info` describes. Raises BadCluster.

        `published` holds the IDs of the members that are known to have served clients.
        """
        config = self._config
        if not info.members:
            raise BadCluster(NO_MEMBER_LIST + "failed to get raft cluster member(s) from the given URLs")
        members = await self._assign_ids(configured, info)
        cluster = NewCluster(info.id, members)
        local = cluster.named(config.name)
        is_voter = any(each.id == local.id and not each.is_learner for each in info.members)
        if is_voter and (config.shadow or config.replica):
            flag = "--shadow" if config.shadow else "--replica"
            raise BadCluster(
                f"member {local.hex_id} was added as a voter, and {flag} is only for a learner: "
                "remove it, and add it with etcdctl member add --learner"
            )
        await self._check_versions([member for member in members if member.id != local.id])
        try:
            check_learners(info.members, config.max_learners)
        except EtcdError:
            raise BadCluster("membership: too many learner members in cluster") from None
        if local.id in published or await self._has_served(local, _remote_urls(members, local)):
            raise BadCluster(f"member {local.hex_id} has served in this cluster before{self._remedy(local)}")
        return _as_joiner(cluster, local.id, info)

    async def _member_lists(self, urls: Iterable[str]) -> AsyncIterator[ClusterInfo]:
        """Yield the member list of each peer that responds."""
        for url in urls:
            address = url + MEMBERS
            try:
                info = await self._calls.members(parse_url(url), MEMBERS_SECONDS)
            except BadClusterId as error:
                fields = {"address": address, "header": error.header, "error": str(error)}
                _log.warn("failed to parse cluster ID", fields)
            except BadAnswer as error:
                _log.warn("failed to unmarshal cluster response", {"address": address, "error": str(error)})
            except (CallFailed, UrlError) as error:
                _log.warn("failed to get cluster response", {"address": address, "error": str(error)})
            else:
                yield info

    async def _assign_ids(self, configured: Sequence[Member], info: ClusterInfo) -> Sequence[Member]:
        """Give each member from the flags the ID that the running cluster has for its URLs."""
        existing = sorted(info.members, key=_id)
        problem = f"error validating peerURLs {_go_cluster_text(info.id, existing)}: "
        if len(existing) != len(configured):
            raise BadCluster(problem + "member count is unequal")
        comparison = Comparison(self._resolve)
        assigned = list(configured)
        for member in existing:
            reason: str | None = None
            for at, local in enumerate(configured):
                reason = await self._difference(comparison, member, local)
                if reason is None:
                    assigned[at] = local._replace(id=member.id)
                    break
            else:
                urls = " ".join(member.peer_urls or ())
                raise BadCluster(
                    f"{problem}PeerURLs: no match found for existing member ({member.hex_id}, [{urls}]), "
                    f"last resolver error ({reason})"
                )
        return sorted(assigned, key=_id)

    @staticmethod
    async def _difference(comparison: Comparison, member: Member, local: Member) -> str | None:
        """Return how the peer URLs of two members differ, or None if they mean the same addresses."""
        try:
            theirs = [parse_url(text) for text in member.peer_urls or ()]
        except UrlError as error:
            return str(error)
        return await comparison.difference(theirs, [parse_url(text) for text in local.peer_urls or ()])

    async def _check_versions(self, others: Sequence[Member]) -> None:
        """Raise BadCluster unless this member supports the cluster version that the others report."""
        seconds = self._config.request_timeout_seconds
        versions = await self._calls.versions_of(others, seconds)
        lowest = LOWEST
        highest = SERVER.of_cluster
        if await self._calls.is_downgrading(others, seconds):
            highest = Version(highest.major, highest.minor + 1)
            lowest = highest
        if not _are_compatible(versions, lowest, highest):
            raise BadCluster("incompatible with current running cluster")

    # Name resolution

    async def _resolve(self, url: Url) -> str:
        loop = asyncio.get_running_loop()
        return await loop.run_in_executor(self._executor, _address_of, url)


def _join_as_founder(running: Mapping[str, ClusterInfo], local: Member, founded: int) -> Beginning:
    """Return how a founder joins the peers at these URLs, which have data. Raises AlreadyFounded."""
    for url, info in running.items():
        if info.member(local.id) is None:
            removed = ""
            if info.id == founded:
                removed = "the member has been permanently removed from the cluster: "
            raise AlreadyFounded(
                f"{removed}cluster {info.id:x} at {url} has data and the same --initial-cluster-token, and "
                f"does not list member {local.hex_id}. To join it, add this member (etcdctl member add) and "
                "start with --initial-cluster-state existing. To found another cluster, choose another token"
            )
    info = max(running.values(), key=lambda each: each.incarnation)
    return _as_joiner(NewCluster(info.id, sorted(info.members, key=_id)), local.id, info)


def _as_joiner(cluster: NewCluster, id: int, info: ClusterInfo) -> Beginning:
    """Return the beginning of a member that starts with an empty log, and gets all data from the leader."""
    remotes = sorted(info.members, key=_id)
    return Beginning(cluster, id, is_new=False, remotes=remotes, incarnation=info.incarnation)


def _address_of(url: Url) -> str:
    return address_text(dns.address(url.hostname, int(url.port or 0)), url.port)


def _remote_urls(members: Iterable[Member], local: Member) -> list[str]:
    return sorted(url for member in members if member.name != local.name for url in member.peer_urls or ())


def _are_compatible(versions: Mapping[int, Versions | None], lowest: Version, highest: Version) -> bool:
    """Whether at least one peer reports a cluster version, and all reported ones are within the bounds."""
    found = False
    for id, theirs in versions.items():
        if theirs is None:
            continue
        remote = {"remote-member-id": f"{id:x}"}
        try:
            cluster = Version.parse(theirs.cluster)
        except ValueError as error:
            _log.warn(
                "failed to parse cluster version of remote member",
                {**remote, "remote-member-cluster-version": theirs.cluster, "error": str(error)},
            )
            continue
        remote["remote-member-cluster-version"] = str(cluster)
        if is_too_old(cluster):
            _log.warn("members before etcd 3.5 cannot share a cluster with this one", remote)
            return False
        if cluster < lowest:
            _log.warn(
                "cluster version of remote member is not compatible; too low",
                {**remote, "minimum-cluster-version-supported": str(lowest)},
            )
            return False
        if highest < cluster:
            _log.warn(
                "cluster version of remote member is not compatible; too high",
                {**remote, "maximum-cluster-version-supported": str(highest)},
            )
            return False
        found = True
    return found


def _go_cluster_text(cluster_id: int, members: Iterable[Member]) -> str:
    """A cluster as Go prints it."""
    each = " ".join(
        f"&{{ID:{member.hex_id} RaftAttributes:{{PeerURLs:[{' '.join(member.peer_urls or ())}] "
        f"IsLearner:{'true' if member.is_learner else 'false'}}} "
        f"Attributes:{{Name:{member.name} ClientURLs:[{' '.join(member.client_urls)}]}}}}"
        for member in members
    )
    return f"{{ClusterID:{cluster_id:x} Members:[{each}] RemovedMemberIDs:[]}}"


def _id(member: Member) -> int:
    return member.id
