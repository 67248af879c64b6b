"""A client that keeps its right keeps its stream while others change, and loses no event if its password is
set again, or if authentication is turned on. `tests/clusters/test_lasting_access.py` has two more clients."""

from __future__ import annotations

import subprocess
import sys
import threading
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing, suppress
from pathlib import Path
from urllib.request import urlopen

import pytest

import pyetcd
from tests.go_programs import go_program
from tests.interop.changes_of_others import change_others, enable, watch_streams
from tests.interop.servers import Etcd
from tests.server.proxy.running import proxy
from tests.support.processes import Output
from tests.support.waiting import HANG_SECONDS, until

KEY = "/service/demo/leader"
Heard = Callable[[], str]


def with_go(stack: ExitStack, address: str) -> Heard:
    command = [go_program("etcdctl"), f"--endpoints={address}", "--user=ann:ann", "watch", "--rev=1", KEY]
    return printed_by(stack, command)


def with_patroni(stack: ExitStack, address: str) -> Heard:
    return printed_by(stack, [sys.executable, Path(__file__).with_name("patroni_view.py"), address])


def printed_by(stack: ExitStack, command: list[str | Path]) -> Heard:
    process = stack.enter_context(subprocess.Popen(command, stdout=subprocess.PIPE, text=True))
    stack.callback(process.kill)
    return Output(process.stdout).text


def with_ours(stack: ExitStack, address: str) -> Heard:
    client = stack.enter_context(pyetcd.connect(address, user="ann:ann", timeout=HANG_SECONDS))
    watch, values = stack.enter_context(client.watch(KEY, start_revision=1)), list[str]()

    def read() -> None:
        with suppress(pyetcd.EtcdError):
            for event in watch:
                values.append(event.value.decode())

    threading.Thread(target=read, daemon=True).start()
    return lambda: "\n".join(values)


@pytest.fixture(params=["simple", "jwt"])
def server(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Etcd]:
    (tmp_path / "secret").write_bytes(b"s" * 32)
    tokens = "simple" if request.param == "simple" else f"jwt,sign-method=HS256,priv-key={tmp_path}/secret"
    with closing(Etcd(tmp_path, bcrypt_cost=4, auth_token=tokens)) as made:
        yield made


@pytest.fixture
def root(server: Etcd) -> Iterator[pyetcd.Client]:
    with pyetcd.connect(server.client_url, user="root:root", timeout=HANG_SECONDS) as client:
        yield client


def streams(server: Etcd) -> int:
    with urlopen(f"{server.client_url}/metrics", timeout=HANG_SECONDS) as answer:
        return watch_streams(answer.read().decode())


@pytest.mark.timeout(900)
@pytest.mark.parametrize(
    ("watching", "is_proxied"),
    [(with_go, False), (with_go, True), (with_ours, False), (with_ours, True), (with_patroni, False)],
)
def test_a_watch_gets_each_event_once(
    server: Etcd, root: pyetcd.Client, watching: Callable[[ExitStack, str], Heard], is_proxied: bool
) -> None:
    written: list[str] = []

    def arrives(value: str) -> None:
        written.append(value)
        root.put(KEY, value)
        until(lambda: value in heard(), value)

    with ExitStack() as stack:
        address = f"127.0.0.1:{server.port}"
        if is_proxied:
            address = stack.enter_context(
                proxy("grpc-proxy", server.directory, f"--endpoints={address}")
            ).address
        heard = watching(stack, address)
        arrives("before")
        enable(root)
        arrives("enabled")
        arrives("watched")  # the value before it may have come from a list
        before = streams(server)
        change_others(root)
        arrives("changed")
        assert is_proxied or streams(server) == before  # the proxy's own watch is refused again and again
        root.auth.change_password("ann", "ann")
        arrives("again")
        assert [word for word in heard().split() if word not in ("PUT", KEY)] == written


def test_a_proxy_ends_a_watch_of_one_user_and_keeps_the_same_of_another(
    server: Etcd, root: pyetcd.Client
) -> None:
    enable(root)
    with (
        proxy("grpc-proxy", server.directory, f"--endpoints={server.client_url}") as front,
        pyetcd.connect(front.address, user="root:root", timeout=HANG_SECONDS) as staying,
        pyetcd.connect(front.address, user="ann:ann", timeout=HANG_SECONDS) as leaving,
        staying.watch(KEY, start_revision=2) as kept,
        leaving.watch(KEY, start_revision=2) as lost,
    ):
        root.auth.revoke_role("ann", "staff")
        root.put(KEY, "secret")
        assert next(iter(kept)).value == b"secret"
        with pytest.raises(pyetcd.EtcdError, match="permission denied"):
            next(iter(lost))


def test_a_watch_outlasts_the_lowering_of_its_permission_to_read(server: Etcd, root: pyetcd.Client) -> None:
    """A grant does not replace the second permission that begins at a key, so the member revokes it."""
    enable(root)
    root.auth.add_role("own")
    root.auth.grant_permission("own", "readwrite", "/service")
    root.auth.grant_permission("own", "readwrite", "/service", prefix=True)
    root.auth.grant_role("ann", "own")
    root.auth.revoke_role("ann", "staff")
    with ExitStack() as stack:
        heard = with_go(stack, server.client_url)
        root.put(KEY, "before")
        until(lambda: "before" in heard())
        root.auth.grant_permission("own", "read", "/service", prefix=True)
        root.put(KEY, "after")
        until(lambda: "after" in heard())
        ann = stack.enter_context(pyetcd.connect(server.client_url, user="ann:ann", timeout=HANG_SECONDS))
        with pytest.raises(pyetcd.EtcdError, match="permission denied"):
            ann.put(KEY, "hers")
