"""The programs in `examples` start before their cluster, and work through its rolling restart."""

import os
import signal
import subprocess
import sys
from contextlib import ExitStack, suppress
from pathlib import Path

import pytest

import pyetcd
from pyetcd import testing
from tests.client.client_harness import PATIENCE
from tests.support.waiting import until

EXAMPLES = Path(__file__).parents[2] / "examples"


class Application:
    def __init__(self, cluster, output, name, *arguments):
        environment = {key: value for key, value in os.environ.items() if not key.startswith("ETCDCTL_")}
        environment["ETCDCTL_ENDPOINTS"] = ",".join(cluster.endpoints)
        self._output = output
        with output.open("w") as file:
            command = [sys.executable, "-Werror", EXAMPLES / name, *arguments]
            self.process = subprocess.Popen(command, env=environment, stdout=file)

    def wait_for_last_line(self, line):
        until(lambda: self._output.read_text().endswith(f"{line}\n"), line, details=self._output.read_text)

    def interrupt(self, how=signal.SIGINT):
        self.process.send_signal(how)
        assert self.process.wait(PATIENCE) == 0


@pytest.fixture
def cluster(tmp_path):
    with testing.cluster(tmp_path) as members:
        members.kill()
        yield members


@pytest.fixture
def launch(cluster, tmp_path):
    with ExitStack() as stack:
        # A background job ignores SIGINT, and its children would inherit that.
        stack.callback(signal.signal, signal.SIGINT, signal.signal(signal.SIGINT, signal.default_int_handler))

        def launched(*command):
            application = Application(cluster, tmp_path / "-".join(command), *command)
            stack.enter_context(application.process)
            stack.callback(application.process.kill)
            return application

        yield launched


def rolling_restart(cluster):
    """Yield each member's name while it is down. The last one is killed."""
    for member in cluster:
        if member is cluster[-1]:
            member.kill()
        else:
            member.stop()
        yield member.name
        member.start()


def confirmed(write, *arguments):
    while True:
        with suppress(pyetcd.OutcomeUnknown):
            return write(*arguments)


def test_the_service_registry_lists_the_running_instances(cluster, launch):
    first = launch("service_registry.py", "a", "a:80")
    cluster.start()
    first.wait_for_last_line("instances: a:80")
    for name in rolling_restart(cluster):
        second = launch("service_registry.py", name, f"{name}:80")
        for instance in (first, second):
            instance.wait_for_last_line(f"instances: a:80 {name}:80")
        second.interrupt()
        first.wait_for_last_line("instances: a:80")
    first.interrupt()


def test_the_scheduler_hands_over_at_sigterm_and_its_worker_does_each_job_once(cluster, launch):
    first, worker = launch("elected_worker.py", "a"), launch("queue_worker.py")
    cluster.start()
    first.wait_for_last_line("a leads")
    second, client = launch("elected_worker.py", "b"), cluster.client(timeout=PATIENCE)
    for name in rolling_restart(cluster):
        client.queue("jobs").put(name, id=name)
        until(lambda name=name: client.exists(f"done/{name}"))
    until(lambda: client.count("elections/") == 2 and client.count("done/tick-"))
    first.interrupt(signal.SIGTERM)
    assert b"a" not in [item.value for item in client.list("elections/")]
    second.wait_for_last_line("b leads")
    second.interrupt()
    worker.interrupt(signal.SIGTERM)
    assert {(item.text, item.version) for item in client.list("done/")} == {
        (each, 1) for each in ("M0", "M1", "M2", "TICK")
    }


def test_the_live_configuration_follows_its_keys_and_outlasts_etcd(cluster, launch):
    program = launch("live_config.py")
    cluster.start()
    program.wait_for_last_line("Hello, world!")
    client = cluster.client(timeout=PATIENCE)
    for name in rolling_restart(cluster):
        confirmed(client.put, "config/audience", name)
        program.wait_for_last_line(f"Hello, {name}!")
    cluster.kill()
    program.wait_for_last_line("Hello, m2! (etcd is away)")
    program.interrupt()
