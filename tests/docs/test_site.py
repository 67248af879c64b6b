"""Builds the site. Checks that its reference is complete, its names exist, and it loads no remote files."""

from __future__ import annotations

import fnmatch
import re
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from xml.etree import ElementTree

import pytest

import pyetcd
from pyetcd.cli.command import Command
from pyetcd.cli.etcd import proxies
from pyetcd.cli.etcdctl import tree as etcdctl_tree
from pyetcd.cli.etcdutl import tree as etcdutl_tree
from pyetcd.config.flag_table import FLAGS, ValueKind
from pyetcd.proto.errors import EtcdError
from pyetcd.server.api.gateway.paths import PATHS
from pyetcd.server.api.server import STREAMS, UNARY
from tests.docs.compatibility import table
from tests.docs.console import blocks

ROOT = Path(__file__).parents[2]
PAGES = [ROOT / "README.md", *sorted((ROOT / "docs").rglob("*.md"))]
FETCHED = re.compile(r"""<(?:script|img|link|iframe|source)\b[^>]*(?:src|href)=["']?(?:https?:)?//[^>]*>""")
# Flags of other programs, in commands that pages show.
OF_KUBERNETES = {"grace-period", "no-hooks", "reset-then-reuse-values", "reuse-values"}
OF_BENCHMARKS = {"megabytes", "members", "scale"}
OF_HELM = {"force-conflicts", "rollback-on-failure", "set", "take-ownership", "wait"}
NOT_OURS = {"logger"} | OF_KUBERNETES | OF_BENCHMARKS | OF_HELM


@pytest.fixture(scope="module")
def site(tmp_path_factory: pytest.TempPathFactory) -> Path:
    out = tmp_path_factory.mktemp("site") / "site"
    built = subprocess.run(
        [sys.executable, ROOT / "scripts" / "build_site.py", out],
        capture_output=True,
        text=True,
        timeout=120,
    )
    assert built.returncode == 0, built.stdout + built.stderr  # strict: a link that leads nowhere is an error
    return out


def commands(command: Command) -> Iterator[Command]:
    for sub in command.commands:
        yield sub
        yield from commands(sub)


def kinds(base: type[EtcdError]) -> Iterator[type[EtcdError]]:
    for error in base.__subclasses__():
        yield error
        yield from kinds(error)


def test_every_flag_of_etcd_has_its_place_in_the_reference(site: Path) -> None:
    page = (site / "reference" / "etcd.html").read_text()
    for flag in FLAGS:
        if flag.kind is not ValueKind.IGNORED:
            assert f'id="-{flag.name}"' in page or f'id="{flag.name}"' in page, flag.name
            assert f"<code>{flag.variable}</code>" in page or flag.name == "version", flag.variable


@pytest.mark.parametrize(
    ("page", "root"),
    [
        ("etcdctl", etcdctl_tree.root()),
        ("etcdutl", etcdutl_tree.root()),
        ("proxies", proxies.root()),
    ],
)
def test_every_command_and_its_flags_are_in_the_reference(site: Path, page: str, root: Command) -> None:
    text = (site / "reference" / f"{page}.html").read_text()
    found = [command for command in commands(root) if command.run is not None and command.name != "help"]
    assert found
    for command in found:
        assert f'id="{command.path.replace(" ", "-")}"' in text, command.path
        for flag in command.flags:
            assert flag.name == "help" or flag.hidden or f"<code>--{flag.name}</code>" in text, flag.name


def test_every_rpc_path_and_error_is_in_the_reference(site: Path) -> None:
    services = (site / "reference" / "api.html").read_text()
    for name in (*UNARY, *STREAMS):
        service, _, method = name.lstrip("/").partition("/")
        section = services[services.index(f">{service}<") :]
        assert f"<strong>{method}</strong>" in section, name
    for path in PATHS:
        assert f"<code>{path}</code>" in services, path
    errors = (site / "reference" / "errors.html").read_text()
    told = [error for error in kinds(EtcdError) if "message" in vars(error)]
    assert len(told) > 50
    for error in told:
        assert error.message.replace("'", "&#39;") in errors or error.message in errors, error.message


def test_every_name_of_the_client_is_explained_in_the_reference(site: Path) -> None:
    page = (site / "reference" / "python.html").read_text()
    exported = [name for names in pyetcd._EXPORTS.values() for name in names]
    for name in (name for name in exported if "async" not in name.lower()):
        assert f'id="{name}"' in page, name
    for kind in pyetcd.Client, pyetcd.Lock, pyetcd.Lease, pyetcd.Watch, pyetcd.Transaction:
        for name in (name for name in dir(kind) if not name.startswith("_")):
            assert f'id="{kind.__name__}.{name}"' in page, name
            assert getattr(kind, name).__doc__, name
    for option in pyetcd.Options.__annotations__:
        assert f"<code>{option}: " in page, option
    assert "Wait for the lock and return its fencing revision." in page


def test_nothing_is_fetched_from_elsewhere(site: Path) -> None:
    pages = list(site.rglob("*.html"))
    assert len(pages) > 15
    for page in pages:
        assert not FETCHED.search(page.read_text()), page
    for style in site.rglob("*.css"):
        assert not re.search(r"(@import|url\()\s*[\"']?(https?:)?//", style.read_text()), style


def test_flags_that_pages_name_exist() -> None:
    known = {flag.name for flag in FLAGS} | {"help", "version"} | NOT_OURS
    for root in (etcdctl_tree.root(), etcdutl_tree.root(), proxies.root()):
        known |= {flag.name for flag in root.persistent}
        known |= {flag.name for command in commands(root) for flag in (*command.flags, *command.persistent)}
    for page in (page for page in PAGES if page.name != "compatibility.md"):  # it has tests of its own
        for name in re.findall(r"`--([a-z][a-z0-9-]+)[`= ]", page.read_text()):
            assert name in known, f"{page.relative_to(ROOT)}: --{name}"


def test_metrics_that_pages_name_exist() -> None:
    known = set(table("Metrics"))
    for page in PAGES:
        for name in re.findall(r"\b((?:etcd|pyetcd|process)_[a-z0-9_]+\*?)", page.read_text()):
            shown = re.sub(r"_(bucket|sum|count)$", "", name)
            exists = shown in known or fnmatch.filter(known, name)
            assert exists or name in NO_METRICS, f"{page.relative_to(ROOT)}: {name}"


NO_METRICS = {  # fixtures, a folder, and options of .proto files
    "etcd_names",
    "etcd_version_field",
    "etcd_version_msg",
    "etcd_async_client",
    "etcd_cluster_factory",
    "etcd_factory",
    "etcd_client",
    "etcd_cluster",
    "etcd_session",
    "etcd_cluster_session",
    "etcd_scope",
}


def test_python_on_pages_is_python() -> None:
    found = [(page, text) for page in PAGES for _, text in blocks(page.read_text(), "python")]
    assert found
    for page, lines in found:
        compile("\n".join(lines), str(page), "exec")


def test_pictures_say_what_they_show_and_fetch_nothing() -> None:
    pictures = list((ROOT / "docs" / "assets").glob("*.svg"))
    pages = "".join(page.read_text() for page in PAGES)
    assert pictures
    for picture in pictures:
        drawing = ElementTree.parse(picture).getroot()
        assert drawing.find("{http://www.w3.org/2000/svg}title") is not None, picture
        assert "href" not in picture.read_text(), picture
        assert f"assets/{picture.name}" in pages, picture
