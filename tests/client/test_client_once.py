"""A transaction with `once`, and a counter, are applied exactly once."""

from concurrent.futures import ThreadPoolExecutor

import pytest

import pyetcd
from pyetcd.client.blocking.client import TXN
from pyetcd.client.policy import failure
from tests.client.client_harness import PATIENCE, only_pyetcd
from tests.support.waiting import until


def increment(transaction):
    item = transaction.get("n")
    transaction.put("n", str(number := int(item.value) + 1 if item else 1))
    return number


def hold_back_next_txn(client, monkeypatch, then=lambda: None):
    """Make the next write get no answer. Return a function that delivers it late."""
    connection, held = client._connection, []
    send = connection.send

    def hold(endpoint, rpc, request, *rest):
        if rpc is not TXN or held:
            return send(endpoint, rpc, request, *rest)
        held.append(request)
        then()
        return failure("held back")

    monkeypatch.setattr(connection, "send", hold)
    return lambda: client.call("KV/Txn", held[0])


def test_a_counter_is_exact_although_answers_are_lost(client, other, faults):
    leases, counter = set(other.leases.ids()), client.counter("c")
    for expected in (1, 2):
        faults.lose_next_answer(client)
        assert counter.add() == expected
    assert (counter.add(-5), counter.get()) == (-3, -3)
    assert ([item.key for item in other.list()], set(other.leases.ids()) - leases) == ([b"c/value"], set())


def test_concurrent_additions_each_get_their_own_number(client, faults):
    def add(_):
        faults.lose_next_answer(client)
        return client.counter("c").add()

    with ThreadPoolExecutor(4) as pool:
        assert sorted(pool.map(add, range(12))) == list(range(1, 13))


def test_a_commit_that_arrives_after_its_repetition_is_not_applied(other, monkeypatch):
    deliver = hold_back_next_txn(other, monkeypatch)
    other.transact(lambda transaction: transaction.put("blind", "v"), once=True)
    with pytest.raises(pyetcd.LeaseNotFound):
        deliver()
    assert [(item.key, item.version) for item in other.list()] == [(b"blind", 1)]


def test_a_lost_refusal_is_no_success(other, faults):
    faults.lose_next_answer(other)
    with pytest.raises(pyetcd.ConditionFailed):
        other.transact(increment, pyetcd.exists("k"), once="mine/")
    assert other.list() == []


@only_pyetcd
def test_it_waits_out_an_outage_unless_it_has_a_timeout(other, faults, monkeypatch, caplog):
    def cut_off():
        other.config.timeout = 0.05
        faults.cut_off(other)

    hold_back_next_txn(other, monkeypatch, cut_off)
    with ThreadPoolExecutor() as pool:
        adding = pool.submit(other.transact, increment, once=True)
        until(lambda: "an unconfirmed transaction is interrupted" in caplog.text)
        other.config.timeout = PATIENCE
        faults.reconnect(other)
        assert adding.result(PATIENCE) == 1
    hold_back_next_txn(other, monkeypatch, cut_off)
    with pytest.raises(pyetcd.OutcomeUnknown):
        other.transact(increment, once=True, timeout=1)
    faults.reconnect(other)


@only_pyetcd
def test_a_receipt_that_has_expired_is_not_taken_for_a_failure(other, faults, monkeypatch):
    def apply_and_expire():
        deliver()
        faults.end_lease(other.list("receipts/")[0])

    deliver = hold_back_next_txn(other, monkeypatch, apply_and_expire)
    with pytest.raises(pyetcd.OutcomeUnknown, match="its receipt does not tell"):
        other.transact(increment, once=True)
    assert other.get_text("n") == "1"


@only_pyetcd
def test_a_value_that_is_no_number_or_no_json_is_named(other):
    other.put("c/value", "many")
    with pytest.raises(pyetcd.Conflict, match="c/value"):
        other.counter("c").add()
    with pytest.raises(ValueError, match="c/value"):
        other.get("c/value").json()
