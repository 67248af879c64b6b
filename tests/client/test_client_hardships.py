"""Mirrors, registrations and semaphores of a user outlast expiring tokens, cuts, compactions and restores.

`HARDSHIP_SEED` and `HARDSHIP_ROUNDS` choose another random run.
"""

import os
import random
import threading
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress

import pytest

import pyetcd
from pyetcd.client.txn import get, put, when
from tests.client.client_harness import PATIENCE, FaultyEndpoint, backed_up, sibling_of
from tests.go_programs import go_program
from tests.interop.servers import RealEtcd
from tests.support.waiting import until

SEED = int(os.environ.get("HARDSHIP_SEED", "1"))
ROUNDS = int(os.environ.get("HARDSHIP_ROUNDS", "2"))
TTL = 2
SIZE = 2
CONTENDERS = 4


@pytest.fixture
def guarded(request, server, connect, tmp_path):
    """A server with the user `app`. The asyncio client meets JWTs that last 2 s, the other simple tokens."""
    secret = tmp_path / "secret"
    secret.write_text("s" * 32)
    is_blocking = isinstance(connect("never-dialed.test:1"), pyetcd.Client)
    token = "simple" if is_blocking else f"jwt,sign-method=HS256,priv-key={secret},ttl=2s"
    flags = {**server.flags, "auth_token": token, "auth_token_ttl": 1}
    if request.node.callspec.params["server"] == "etcd3.5":
        # PyPI has 3.5.1, which panics if a connection breaks during a transaction that only reads.
        started = RealEtcd(go_program("etcd35"), tmp_path, **flags)
    else:
        started = sibling_of(server, tmp_path, **flags)
    with closing(started):
        with pyetcd.connect(started.client_url, timeout=PATIENCE) as client:
            for name in ("root", "app"):
                client.auth.add_user(name, "pw")
                client.auth.add_role(name)
                client.auth.grant_role(name, name)
            client.auth.grant_permission("app", "readwrite", "app/", prefix=True)
            client.auth.enable()
        yield started


class Application:
    """Uses everything through one client."""

    def __init__(self, client):
        self.client, self.is_done = client, threading.Event()
        self.connected, self.registered, self.turns = [], [], Counter()
        self.mirror = client.mirror("app/config/", on_connected=self.connected.append)
        self.values = {f"app/web/{number}": "first" for number in range(3)}
        self.registrations = {
            key: client.register(key, value, ttl=TTL, on_registered=None if at else self.registered.append)
            for at, (key, value) in enumerate(self.values.items())
        }

    def contend(self, number):
        """Take turns. Each holder has a key that ends with its lease, and counts those of the others."""
        semaphore, count = self.client.semaphore("app/pool", SIZE, ttl=TTL), get("app/in/", prefix=True)
        mishaps = pyetcd.Unavailable, pyetcd.OutcomeUnknown, pyetcd.LockLost, pyetcd.LeaseNotFound
        while not self.is_done.is_set():
            with suppress(*mishaps), semaphore:
                lease = int(semaphore.key.rpartition(b"/")[2], 16)
                enter = put(f"app/in/{lease}", "", lease=lease)
                if entered := self.client.txn(when(semaphore.guard).then(enter, count)):
                    assert entered[count].total <= SIZE
                    self.turns[number] += 1
                    self.is_done.wait(0.05)

    def check_recovery(self, root, text, contenders):
        revision = root.put("app/config/color", text).revision
        self.client.get("app/config/color")  # it has noticed the loss of its connection by now
        assert self.mirror.wait_revision(revision, PATIENCE)
        assert dict(self.mirror.items()) == {item.key: item for item in root.list("app/config/")}
        until(lambda: {item.key_text: item.text for item in root.list("app/web/")} == self.values)
        before = self.turns.copy()
        until(lambda: len(self.turns - before) == CONTENDERS or any(each.done() for each in contenders))
        assert [each.result() for each in contenders if each.done()] == []
        for states in (self.connected, self.registered):
            until(lambda states=states: len(states) % 2 and states[-1])
            assert all(state == (at % 2 == 0) for at, state in enumerate(states))


def test_everything_recovers_and_no_semaphore_overflows(guarded, connect, tmp_path):
    draw = random.Random(SEED)
    with (
        closing(FaultyEndpoint(guarded.port)) as relay,
        pyetcd.connect(guarded.client_url, user="root:pw", timeout=PATIENCE, failover_timeout=0.2) as root,
        ThreadPoolExecutor(CONTENDERS) as pool,
    ):
        app = Application(connect(relay.url, user="app:pw", timeout=5, failover_timeout=0.2))
        contenders = [pool.submit(app.contend, number) for number in range(CONTENDERS)]
        try:
            restore = backed_up(guarded, tmp_path)
            for round_number in range(ROUNDS):
                actions = ["write", "write", "update", "delete", "expire", "cut", "outage", "compact"] * 3
                draw.shuffle(actions)
                actions.insert(draw.randrange(len(actions)), "restore" if round_number % 2 else "cut")
                for step, action in enumerate(actions):
                    key = draw.choice(list(app.values))
                    if action == "write":
                        root.put(f"app/config/{draw.randrange(5)}", str(step))
                    elif action == "update":
                        app.values[key] = f"{round_number}.{step}"
                        app.registrations[key].update(app.values[key], timeout=0.1)
                    elif action == "delete":
                        root.delete(key)
                    elif action == "expire":
                        root.auth.change_password("app", "pw")
                    elif action in ("cut", "outage"):
                        relay.cut(down=action == "outage")
                    elif action == "compact":
                        root.compact(root.put("other", "").revision)
                    else:
                        restore()
                        root.get("other")  # a write with the old token would have an unknown outcome
                relay.down = False
                app.check_recovery(root, str(round_number), contenders)
        finally:
            app.is_done.set()
            app.client.close()
