"""The edges of the peer protocol: odd answers, limits that are just reached, and what follows a stop."""

from __future__ import annotations

import asyncio
import gc
import sys
import weakref
from types import SimpleNamespace
from typing import Any

import pytest

from pyetcd._native import MESSAGE
from pyetcd.member.peer import message_in, prober
from pyetcd.member.peer.frames import encode_framed
from pyetcd.member.peer.posting import PostFailed, check_post_response
from pyetcd.member.peer.wire import PeerWire
from pyetcd.net.urls import parse_url
from pyetcd.raft import InvalidMessage, Message
from pyetcd.raft.codec import read_entry
from pyetcd.store.cluster import members
from tests.member.peer.fake_calls import URL, Answer, FakeMember, Request
from tests.member.peer.memory_network import Data, FakeRequest, Member, Net, pair
from tests.member.virtual_time import run
from tests.support.peer.exchanges import ask, heartbeat, snapshot, straight
from tests.support.peer.served import GOOD, asked


@pytest.mark.parametrize(
    ("founded", "has_served", "lists_it", "known"),
    [
        (0xC1, True, False, None),
        (0xC2, True, False, None),
        (0xC1, False, False, False),
        (0xC1, True, True, False),
    ],
)
def test_neither_another_cluster_nor_one_that_has_dropped_a_member_can_tell_of_it(
    founded: int, has_served: bool, lists_it: bool, known: bool | None
) -> None:
    member = FakeMember()
    if not has_served:
        member.listed = [members.Member(1, ("http://a:2380",))]
    if lists_it:
        member.listed.append(members.Member(2, ("http://b:2380",)))
    assert asyncio.run(straight(member).is_known([URL], 2, 1, founded)) is known


@pytest.mark.parametrize(
    ("revision", "status"), [(-(1 << 63) - 1, 400), (-(1 << 63), 200), ((1 << 63) - 1, 200), (1 << 63, 400)]
)
def test_the_revision_of_a_hash_has_64_bits(revision: int, status: int) -> None:
    request = Request("GET", "/members/hashkv", body=b'{"revision":%d}' % revision)
    assert ask(FakeMember(), request)[0] == status


def test_no_other_field_is_taken_for_the_index_of_an_entry() -> None:
    with pytest.raises(InvalidMessage):
        read_entry(b"\x10\x01\x19\x05", 0, 4)


def test_the_piece_that_would_pass_the_bound_on_all_bodies_is_refused(
    net: Net, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(message_in, "GATHERED_BYTES_MAX", 100)

    async def work() -> None:
        server, calls = Member(1).server, []
        for size in (60, 41, 40):
            calls.append(server.request(FakeRequest("POST", "/raft", list(GOOD.items()))))
            server.push(MESSAGE, calls[-1], bytes(size))
        await asyncio.sleep(0.01)
        assert {call: answer.status for call, answer in server.answered.items()} == {calls[1]: 503}

    run(work())


def test_each_snapshot_that_is_refused_by_its_head_counts_as_a_failure(net: Net) -> None:
    async def work() -> None:
        one = Member(1)
        await asked(one, "GET", "/raft/snapshot")
        await asked(one, "POST", "/raft/snapshot", x_etcd_cluster_id="7")
        await asked(one, "POST", "/raft/snapshot")
        assert one.transport.unknown.snapshot_receive_failures == 3

    run(work())


def test_a_failed_probe_is_followed_by_one_at_the_next_url(net: Net) -> None:
    async def work() -> None:
        Member(1).transport.add_peer(2, [parse_url(f"http://10.0.0.{host}:2380") for host in (8, 9)])
        await asyncio.sleep(3.5 * prober.INTERVAL_SECONDS)
        probed = [target for target, _, path in net.dials if path == prober.PROBING_PATH]
        assert probed == ["10.0.0.8:2380", "10.0.0.9:2380", "10.0.0.8:2380"]

    run(work())


def test_a_failing_lookup_is_noticed_while_the_connections_last(net: Net) -> None:
    async def work() -> None:
        one, two = Member(1), Member(2)
        url = parse_url("http://two.test:2380")
        two.server.listen_at(url.host)
        one.transport.add_peer(2, [url])
        two.knows(one)
        dial = one.server.dial

        def dial_without_names(*arguments: Any, **options: Any) -> int:
            if options["stream"]:  # other requests find a connection in the pool
                raise RuntimeError("dial tcp: lookup two.test: i/o timeout")
            return dial(*arguments, **options)

        await asyncio.sleep(1.5 * prober.LOOKUP_SECONDS)
        counters = one.transport.counters[2]
        assert not counters.failed_lookups
        one.server.dial = dial_without_names
        await asyncio.sleep(prober.LOOKUP_SECONDS)
        assert (counters.active, counters.lookup_failing) == (1, 1)
        one.server.dial = dial
        await asyncio.sleep(1.5 * prober.INTERVAL_SECONDS)
        assert not counters.lookup_failing

    run(work())


def test_a_peer_whose_answer_to_a_probe_has_no_time_is_not_healthy(net: Net) -> None:
    async def work() -> None:
        one, two = await pair()
        two.wire.on_request = lambda call, *_: two.server.http_reply(call, 200, (), b'{"OK":true}')
        await asyncio.sleep(1.5 * prober.INTERVAL_SECONDS)
        assert one.transport._peers[2]._prober.error == "probing answer has no time"

    run(work())


def test_a_peer_that_asks_for_our_streams_is_active_though_it_answers_nothing(net: Net) -> None:
    async def work() -> None:
        one, two = Member(1), Member(2)
        net.silent.add(two.url.host)
        one.knows(two)
        await asyncio.sleep(0.01)
        assert one.transport.active_since(2) is None
        two.knows(one)
        await asyncio.sleep(0.01)
        assert one.transport.active_since(2) is not None

    run(work())


def test_a_request_that_fails_late_leaves_no_peer_inactive_whose_streams_are_open(net: Net) -> None:
    async def work() -> None:
        one, _ = await pair()
        one.transport._peers[2].link.status.deactivate("pipeline", "write", "i/o timeout")
        await asyncio.sleep(5)
        assert one.transport.active_since(2) is not None

    run(work())


def test_the_rest_of_a_chunk_is_dropped_once_its_sender_is_removed(net: Net) -> None:
    async def work() -> None:
        one, two = await pair()

        def process(message: Message) -> None:
            two.raft.got.append(message)
            two.transport.remove_peer(1)

        two.raft.process = process
        net.whole = True
        chunk = b"".join(part for commit in (1, 2) for part in encode_framed(heartbeat(commit))[0])
        one.server.send_many([(one.transport._peers[2]._messages._call or 0, chunk)])
        await asyncio.sleep(0.01)
        assert two.raft.got == [heartbeat(1)]

    run(work())


def test_half_a_message_is_freed_with_its_sender_and_needs_no_collection(net: Net) -> None:
    async def work() -> None:
        one, _ = await pair()
        peer = one.transport._peers[2]
        half = b"".join(encode_framed(heartbeat())[0])[:-1]
        before = sys.getrefcount(half)
        peer._incoming[1]._attempt.on_event(MESSAGE, half)
        assert sys.getrefcount(half) > before
        one.transport.remove_peer(2)
        assert sys.getrefcount(half) == before

    run(work())


@pytest.mark.parametrize(
    ("status", "text"),
    [
        (500, 'unexpected http status Internal Server Error while posting to "http://a/raft"'),
        (599, 'unexpected http status  while posting to "http://a/raft"'),
        (412, 'unhandled error "odd" when precondition failed'),
    ],
)
def test_an_odd_answer_to_a_post_fails_with_etcds_text(status: int, text: str) -> None:
    with pytest.raises(PostFailed) as failed:
        check_post_response(Answer(status, (), b"odd"), "http://a/raft", 2, 1)
    assert (str(failed.value), failed.value.removed) == (text, False)


def test_nothing_is_kept_of_a_snapshot_that_was_sent(net: Net) -> None:
    async def work() -> None:
        one, _ = await pair()
        before = asyncio.all_tasks()
        one.transport.send_snapshot(snapshot(), Data(100))
        [sending] = map(weakref.ref, asyncio.all_tasks() - before)
        await asyncio.sleep(1)
        assert one.raft.reports == [(2, True)]
        gc.collect()
        assert sending() is None

    run(work())


def test_a_member_with_certificates_dials_a_plain_url_without_them(net: Net) -> None:
    async def work() -> None:
        tls, used = object(), []
        wire = PeerWire(asyncio.get_running_loop(), tls=tls, dial_timeout_seconds=1.0)
        wire.server.dial = lambda *_, tls, **__: used.append(tls) or len(used)
        for scheme in ("https", "http"):
            wire.dial(parse_url(f"{scheme}://10.0.0.2:2380"), "GET", "/", (), SimpleNamespace())
        assert used == [tls, None]

    run(work())


def test_a_member_without_certificates_dials_a_secure_url_with_the_systems_authorities(
    net: Net, monkeypatch: pytest.MonkeyPatch
) -> None:
    systems, used = object(), []
    monkeypatch.setattr("pyetcd.member.peer.wire.ClientTls", lambda: systems)

    async def work() -> None:
        wire = Member(1).wire
        wire.server.dial = lambda *_, tls, **__: used.append(tls) or len(used)
        for scheme in ("https", "http"):
            wire.dial(parse_url(f"{scheme}://10.0.0.2:2380"), "GET", "/", (), SimpleNamespace())
        assert used == [systems, None]

    run(work())


@pytest.mark.parametrize("is_closed", [False, True])
def test_a_request_that_could_not_start_fails_unless_the_wire_is_closed(net: Net, is_closed: bool) -> None:
    async def work() -> None:
        wire, events = Member(1).wire, []
        wire.cut_off([URL.text])
        wire.dial(URL, "GET", "/", (), SimpleNamespace(on_event=lambda *event: events.append(event)))
        if is_closed:
            await wire.close()
        await asyncio.sleep(0.01)
        assert len(events) == (0 if is_closed else 1)

    run(work())
