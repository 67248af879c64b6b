"""The autopilot's decisions, `--prefix-quota` and the renewal of certificates."""

from __future__ import annotations

import json
import time
from pathlib import Path

import pytest
from cryptography import x509

import pyetcd
from pyetcd import testing
from pyetcd.config.checks import ConfigError, prefix_quotas, validate
from pyetcd.config.server_config import ServerConfig
from pyetcd.member.peer.answers import ClusterInfo
from pyetcd.server.autopilot.decisions import (
    Applicant,
    Probe,
    Start,
    Write,
    choose_transferee,
    empty_start,
    objection,
    refused_prefix,
    unvouched,
    unwanted,
)
from pyetcd.server.autopilot.id_requests import IdRequest
from pyetcd.server.port.tls.new_certificate import make, renew
from pyetcd.store.cluster.members import Member
from pyetcd.store.cluster.replacement_ids import replacement_id
from pyetcd.store.storage.files import OsFiles

THREE = [Member(id, (f"http://m{id}:1",), name=f"m{id}") for id in (1, 2, 3)]
THIRD = Applicant("m3", ("http://m3:1",))
DAY = 86400


def test_a_member_is_replaced_only_beside_a_healthy_quorum_and_no_other_learner() -> None:
    assert objection(THIRD, THREE, {1, 2}, 1) == ""
    assert "quorum" in objection(THIRD, THREE, {1, 3}, 1)
    assert "promoted" in objection(THIRD, [*THREE, Member(4, ("http://m4:1",), True)], {1, 2}, 2)
    assert "no room" in objection(THIRD, [*THREE, Member(4, ("http://m4:1",), True, "shadow:a")], {1, 2}, 1)


def test_a_voter_is_healed_beside_a_replica_where_there_is_room() -> None:
    members = [*THREE, Member(4, ("http://m4:1",), True, "replica:m4")]
    assert objection(THIRD, members, {1, 2}, 2) == ""
    assert "remove a replica, or raise --max-learners" in objection(THIRD, members, {1, 2}, 1)
    assert "quorum" in objection(THIRD, members, {1, 4}, 2)


def test_a_replica_is_known_by_its_name_without_the_mark() -> None:
    listed = Member(3, THIRD.peer_urls, True, f"replica:{THIRD.name}", ("http://m3:2",))
    assert unwanted(THIRD, [*THREE[:2], listed]) == ""
    assert "other peer URLs" in unwanted(THIRD, [*THREE[:2], listed._replace(peer_urls=("http://m4:1",))])


def test_a_new_learner_is_replaced_only_if_its_data_was_lost_too() -> None:
    members = [*THREE[:2], Member(4, THIRD.peer_urls, True)]
    assert "yet to join" in objection(THIRD._replace(lost_id=3), members, {1, 2}, 1)
    assert objection(THIRD._replace(lost_id=4), members, {1, 2}, 1) == ""


def test_a_founder_keeps_its_id_unless_it_has_served() -> None:
    serving = [member._replace(client_urls=("http://m:2",)) for member in THREE]
    founding, without_it = ClusterInfo(9, THREE), ClusterInfo(9, [*serving[:2], THREE[2]])
    assert empty_start(THIRD, [without_it], founding) is Start.AS_FLAGGED
    assert empty_start(THIRD, [without_it, ClusterInfo(9, serving)], founding) is Start.ASK


def test_a_member_with_data_may_rejoin_only_if_the_autopilot_has_removed_it() -> None:
    applicant, others = THIRD._replace(lost_id=3, has_data=True), THREE[:2]
    replacement = Member(replacement_id(replacement_id(3, True), False), THIRD.peer_urls, True)
    assert unwanted(applicant, THREE) == unwanted(applicant, [*others, replacement]) == ""
    assert unwanted(applicant.giving_up(THREE[2]), others, {3}) == ""
    assert "removed" in unwanted(applicant, others, {3})
    assert "removed" in unwanted(applicant, [*others, replacement._replace(id=4)], {3})
    assert "removed" in unwanted(applicant.giving_up(THREE[2]), others, {3, replacement_id(3, True)})


def test_the_removal_of_the_latest_successor_stands_unless_the_autopilot_has_made_it() -> None:
    applicant, first = THIRD.giving_up(THREE[2]), replacement_id(3, True)
    removed = {3, first, replacement_id(first, True)}
    assert "seen-cluster" in unwanted(applicant, THREE[:2], removed, taken_back={first})
    assert unwanted(applicant, THREE[:2], removed, taken_back=removed - {3, first}) == ""


def test_a_member_without_data_does_not_replace_one_with_another_name() -> None:
    serving = [member._replace(client_urls=("http://m:2",)) for member in THREE]
    assert unwanted(THIRD, serving) == ""
    assert "belongs to the member m3" in unwanted(THIRD._replace(name="other"), serving)


def test_only_a_listed_peer_url_vouches_for_an_applicant() -> None:
    assert unvouched(THIRD, THREE) == ""
    for applicant in (THIRD, THIRD.giving_up(THREE[2])):
        assert "etcdctl member add m3 --learner --peer-urls=http://m3:1" in unvouched(applicant, THREE[:2])


@pytest.mark.parametrize(
    "change",
    [
        {"peerURLs": []},
        {"peerURLs": "u"},
        {"peerURLs": [7]},
        {"lostID": -1},
        {"givenUp": 1 << 64},
        {"token": 7},
    ],
)
def test_a_malformed_replacement_request_is_not_decoded(change: dict[str, object]) -> None:
    id_request = IdRequest(THIRD._replace(lost_id=3, token="ü", was_voter=True), "secret")
    assert IdRequest.decoded(id_request.encoded()) == id_request
    assert IdRequest.decoded(json.dumps(json.loads(id_request.encoded()) | change).encode()) is None


def test_a_shadow_refuses_the_autopilot() -> None:
    with pytest.raises(ConfigError, match=r"--shadow .* cannot be used with --autopilot"):
        validate(ServerConfig(shadow=True, autopilot=True))


@pytest.mark.parametrize("other", ["shadow", "force_new_cluster"])
def test_a_replica_refuses_flags_that_contradict_it(other: str) -> None:
    with pytest.raises(ConfigError, match=rf"--replica .* cannot be used with --{other.replace('_', '-')}"):
        validate(ServerConfig(replica=True, **{other: True}))


def test_the_leadership_stays_when_all_disks_are_slow() -> None:
    assert choose_transferee([Probe(0.3, {2: 0.02})] * 10, lambda ids: next(iter(ids), 0)) == 2
    assert choose_transferee([Probe(0.6, {2: 0.3})] * 10, lambda ids: next(iter(ids), 0)) is None
    assert choose_transferee([Probe(0.3, {2: 0.02})] * 9, lambda ids: next(iter(ids), 0)) is None


def test_heartbeats_and_leader_elections_pass_a_refused_prefix() -> None:
    fillers = [b"/registry/"]
    assert refused_prefix(Write(b"/registry/events/a", 500, True, True), 0.95, fillers) == b"/registry/"
    assert refused_prefix(Write(b"/registry/minions/a", 20, False, False), 0.95, fillers) is None
    assert refused_prefix(Write(b"/registry/leases/a", 500, True, False), 0.95, fillers) is None


def test_a_prefix_quota_refuses_only_growth_under_its_prefix(tmp_path: Path) -> None:
    with testing.Server(tmp_path, prefix_quota="/a/=10kb") as server, server.client() as client:
        client.put("/a/1", bytes(6000))
        with pytest.raises(pyetcd.EtcdError, match="space exceeded"):
            client.put("/a/2", bytes(6000))
        client.put("/a/1", bytes(6000))
        client.put("/b", bytes(60_000))


@pytest.mark.parametrize("given", ["/a", "=5mb", "/a=big", "/a=1,/a=2"])
def test_a_malformed_prefix_quota_is_refused(given: str) -> None:
    with pytest.raises(ConfigError, match="--prefix-quota"):
        prefix_quotas(ServerConfig(prefix_quota=tuple(given.split(","))))


def test_a_certificate_is_renewed_in_time_with_its_key_and_names(tmp_path: Path) -> None:
    cert, key, now = tmp_path / "cert.pem", str(tmp_path / "key.pem"), time.time()
    make(OsFiles(), str(cert), key, ["127.0.0.1:1"], 1, now)
    old = x509.load_pem_x509_certificate(cert.read_bytes())
    assert not renew(OsFiles(), str(cert), key, 1, now + 300 * DAY)
    assert renew(OsFiles(), str(cert), key, 1, now + 310 * DAY)
    new = x509.load_pem_x509_certificate(cert.read_bytes())
    assert (new.not_valid_after_utc - old.not_valid_after_utc).days == 310
    assert (new.public_key(), list(new.extensions)) == (old.public_key(), list(old.extensions))
