"""What a member imports. Imports are most of a start's CPU time, and one while serving waits for a disk."""

from __future__ import annotations

import json
import subprocess
import sys
from importlib.util import find_spec
from typing import NamedTuple
from urllib.request import ProxyHandler, build_opener

import pytest
from ports import free_port

import pyetcd

OPTIONAL = {
    "pyetcd.api.audit",
    "pyetcd.api.audit_writer",
    "pyetcd.api.gateway.websocket",
    "pyetcd.api.http_profiles",
    "pyetcd.api.metrics_port",
    "pyetcd.api.new_certificate",
    "pyetcd.api.recent_requests",
    "pyetcd.api.request_limits",
    "pyetcd.api.tracing",
    "pyetcd.archive.archiver",
    "pyetcd.auth.signed_tokens",
    "pyetcd.cli.etcd.config_file",
    "pyetcd.cli.etcd.help",
    "pyetcd.cli.etcd.memory_lock",
    "pyetcd.client",
    "pyetcd.former_names",
    "pyetcd.logs.files",
    "pyetcd.logs.journal",
    "pyetcd.member.discovery",
    "pyetcd.proxy",
}
COSTLY = {
    "decimal",
    "email",
    "google.protobuf.descriptor_pb2",
    "importlib.metadata",
    "multiprocessing",
    "pathlib",
    "shutil",
    "tracemalloc",
}
LIBRARIES = {"bcrypt", "google", "sortedcontainers", "uvloop"}
OWN_MODULES_MAX = 350  # each takes about 0.2 ms
HOT_DATACLASSES = {
    "Bucket",
    "Configuration",
    "Counters",
    "Leaf",
    "LogEntry",
    "ReadState",
    "SoftState",
    "Unfinished",
}

# Runs a member, and prints what it has loaded: once when it is ready, and again after SIGTERM has stopped it.
PROGRAM = """
import sys

before = set(sys.modules)
import dataclasses, json, signal
from pyetcd.cli.etcd import main
from pyetcd.cli.etcd.host import OwnProcess

def report():
    modules = {name: module for name, module in sys.modules.items() if name not in before}
    own = [value for name in modules if name.startswith("pyetcd") for value in vars(modules[name]).values()]
    classes = [value for value in own if isinstance(value, type) and dataclasses.is_dataclass(value)]
    print(json.dumps([list(modules), [each.__name__ for each in classes if each.__dataclass_params__.eq]]))

class Host(OwnProcess):
    def started(self, loop, end):
        loop.add_signal_handler(signal.SIGTERM, end, 0)

    def ready(self):
        report()

main(process=Host())
report()
"""


class Loaded(NamedTuple):
    modules: list[str]
    dataclasses: list[str]  # those with generated comparisons


def use(url: str) -> None:
    with pyetcd.connect(url) as client, client.watch("key") as watch:
        client.put("key", "value", lease=client.lease(60))
        next(iter(watch))
        with client.lock("lock"):
            client.compact(client.maintenance.status().revision, physical=True)
        client.maintenance.defragment()
    opener = build_opener(ProxyHandler({}))
    for path, body in (("health", None), ("metrics", None), ("v3/kv/range", b'{"key": "a2V5"}')):
        with opener.open(f"{url}/{path}", body, timeout=30) as response:
            response.read()


@pytest.fixture(scope="module")
def reports(tmp_path_factory: pytest.TempPathFactory) -> tuple[Loaded, Loaded]:
    url = f"http://127.0.0.1:{free_port()}"
    flags = [
        f"--data-dir={tmp_path_factory.mktemp('member') / 'data'}",
        f"--listen-client-urls={url}",
        f"--advertise-client-urls={url}",
        f"--listen-peer-urls=http://127.0.0.1:{free_port()}",
    ]
    with subprocess.Popen([sys.executable, "-Iu", "-c", PROGRAM, *flags], stdout=subprocess.PIPE) as member:
        assert member.stdout is not None
        try:
            ready = Loaded(*json.loads(member.stdout.readline()))
            use(url)
            member.terminate()
            return ready, Loaded(*json.loads(member.stdout.readline()))
        finally:
            member.kill()


@pytest.fixture
def ready(reports: tuple[Loaded, Loaded]) -> Loaded:
    return reports[0]


def test_a_plain_member_imports_no_optional_part(ready: Loaded) -> None:
    assert all(find_spec(name) for name in OPTIONAL), "a module in the list has been renamed"
    assert not (OPTIONAL | COSTLY).intersection(ready.modules)


def test_it_imports_few_libraries_and_modules(ready: Loaded) -> None:
    packages = {name.partition(".")[0] for name in ready.modules if not name.startswith(("_", "pyetcd"))}
    assert packages - sys.stdlib_module_names - {"cython_runtime"} == LIBRARIES
    assert sum(name.startswith("pyetcd.") for name in ready.modules) <= OWN_MODULES_MAX


def test_only_hot_dataclasses_compile_their_comparisons(ready: Loaded) -> None:
    assert set(ready.dataclasses) <= HOT_DATACLASSES, "use `cold_dataclass`, unless requests need the class"


def test_serving_and_stopping_import_nothing(reports: tuple[Loaded, Loaded]) -> None:
    ready, stopped = reports
    assert set(stopped.modules) == set(ready.modules)


def test_the_template_of_the_fixtures_imports_little_more_than_a_member(ready: Loaded) -> None:
    program = "import sys; old = {*sys.modules}; import pyetcd.testing.template; print(*{*sys.modules} - old)"
    modules = subprocess.check_output([sys.executable, "-I", "-c", program], text=True).split()
    parts = {"pyetcd.testing", *(f"pyetcd.testing.{name}" for name in ("channel", "control", "template"))}
    assert set(modules) - set(ready.modules) == parts
    assert set(ready.modules) - set(modules) <= {"faulthandler"}, "each member would import it again"
