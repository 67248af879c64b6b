"""pyetcd's fixtures. pytest finds them through the entry point `pytest11` wherever pyetcd is installed.

Every pytest run loads this module, and other projects also install a package named `pyetcd`. So it lies
outside that package, and imports it only when a test asks for a fixture.

When a fixture's scope ends, its members are killed and their data is removed: each reserves 128 MB of disk.
"""

from __future__ import annotations

import shutil
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing, contextmanager
from importlib import import_module, metadata, util
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, Literal, cast

import pytest

if TYPE_CHECKING:
    from pyetcd.client.aio.client import AsyncClient
    from pyetcd.client.blocking.client import Client
    from pyetcd.testing import Cluster, Server

Scope = Literal["session", "package", "module", "class", "function"]
SCOPES: Final = ("session", "package", "module", "class", "function")


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addini("etcd_scope", f"how long one member serves: {', '.join(SCOPES)}", default="function")


def scope_of(fixture_name: str, config: pytest.Config) -> Scope:
    scope = config.getini("etcd_scope")
    if scope not in SCOPES:
        raise pytest.UsageError(f"etcd_scope is {scope!r}, and not one of {', '.join(SCOPES)}")
    return cast("Scope", scope)


@pytest.fixture(scope=scope_of)
def etcd(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Server]:
    """A running member, fresh for each test unless the option `etcd_scope` says otherwise."""
    with _server(tmp_path_factory) as server:
        yield server


@pytest.fixture(scope="session")
def etcd_session(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Server]:
    """A running member that all tests share."""
    with _server(tmp_path_factory) as server:
        yield server


@pytest.fixture
def etcd_client(etcd: Server) -> Iterator[Client]:
    """A client of the member `etcd`."""
    client = etcd.client()
    yield client
    etcd._close_client(client)  # noqa: SLF001


@pytest.fixture
def etcd_async_client(etcd: Server) -> Iterator[AsyncClient]:
    """An asyncio client of the member `etcd`. It works in whichever event loop the test runs."""
    import asyncio

    client = etcd.async_client()
    yield client
    # With a factory, `run` leaves the thread's event loop alone, which may belong to another plugin.
    asyncio.run(client.close(timeout=None if etcd.running else 0), loop_factory=asyncio.new_event_loop)


@pytest.fixture(scope=scope_of)
def etcd_cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """A cluster of three members, with the same scope as `etcd`."""
    with _cluster(tmp_path_factory) as members:
        yield members


@pytest.fixture(scope="session")
def etcd_cluster_session(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """A cluster of three members that all tests share."""
    with _cluster(tmp_path_factory) as members:
        yield members


@pytest.fixture
def etcd_factory(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Callable[..., Server]]:
    """A function that starts a member with the given flags, in a new directory unless `data_dir` is one."""
    with ExitStack() as running:
        yield lambda **flags: running.enter_context(_server(tmp_path_factory, **flags))


@pytest.fixture
def etcd_cluster_factory(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Callable[..., Cluster]]:
    """A function that starts a cluster with the given `size` and flags."""
    with ExitStack() as running:
        yield lambda **flags: running.enter_context(_cluster(tmp_path_factory, **flags))


@contextmanager
def _server(paths: pytest.TempPathFactory, **flags: Any) -> Iterator[Server]:
    _check_import()
    from pyetcd.testing import Server

    with _directory(paths) as directory:
        data_dir = flags.pop("data_dir", None) or directory / "data"
        with closing(Server(str(data_dir), **flags)) as server:
            yield server.start()


@contextmanager
def _cluster(paths: pytest.TempPathFactory, **flags: Any) -> Iterator[Cluster]:
    _check_import()
    from pyetcd.testing import cluster

    with _directory(paths) as directory, cluster(directory, **flags) as members:
        yield members


@contextmanager
def _directory(paths: pytest.TempPathFactory) -> Iterator[Path]:
    directory = paths.mktemp("etcd")
    try:
        yield directory
    finally:
        shutil.rmtree(directory, ignore_errors=True)


def _check_import() -> None:
    """Fail the test with an explanation if another project has taken the name `pyetcd`."""
    try:
        import_module("pyetcd.testing.server")
    except Exception as error:  # the other project's code may raise anything
        clash = _clash()
        if not clash:
            raise
        message = f"The etcd fixtures cannot import pyetcd ({error!r}). {clash}"
        raise pytest.fail.Exception(message, pytrace=False) from None


def _clash() -> str:
    others = " ".join(sorted(set(metadata.packages_distributions().get("pyetcd", ())) - {"pyetcd"}))
    if others:
        return (
            f"{others} also installs a package named pyetcd, and the two cannot share an environment. "
            f"Run `pip uninstall {others}`, and install this pyetcd again with --force-reinstall."
        )
    found = util.find_spec("pyetcd")
    if found and found.origin and Path(found.origin).parents[1] != Path(__file__).parents[1]:
        return f"The name pyetcd leads to another project's {found.origin}. Remove that from the import path."
    return ""
