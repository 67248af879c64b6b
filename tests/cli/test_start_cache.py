"""The cache of bytecode gives the same modules as Python's own imports, or is ignored."""

from __future__ import annotations

import subprocess
import sys
from collections.abc import Callable
from pathlib import Path

import pytest

PACKAGE = """
import dataclasses, re, typing
from sample import part

@dataclasses.dataclass(frozen=True)
class Box:
    size: int = 3

class Pair(typing.NamedTuple):
    left: "int"

WORD = re.compile(r"(?P<first>[a-c]+)-(x|y)", re.IGNORECASE)
"""
PART = "VALUE = 1\n\ndef fail():\n    raise KeyError('in the part')\n"
HEAD = (
    "import sys; sys.path.insert(0, 'packages'); sys.dont_write_bytecode = True\n"
    "from pyetcd.cli import start_cache\n"
)
USE = """
print(start_cache.use('cache/file'))
sys.addaudithook(lambda event, given: event == 'open' and 'sample' in str(given[0]) and opened.append(1))
opened = []
import sample
print(sample.part.VALUE, bool(opened))
print(sample.Box(), sample.Pair(2), sample.WORD.match('aB-Y').groupdict(), sample.WORD.flags)
print(type(sample.__loader__).__name__, sample.__file__, sample.__path__, sample.part.__package__)
"""


def python(folder: Path, program: str) -> list[str]:
    return subprocess.check_output(
        [sys.executable, "-Ic", HEAD + program], cwd=folder, text=True
    ).splitlines()


@pytest.fixture
def folder(tmp_path: Path) -> Path:
    package = tmp_path / "packages" / "sample"
    package.mkdir(parents=True)
    (package / "__init__.py").write_text(PACKAGE)
    (package / "part.py").write_text(PART)
    python(tmp_path, "start_cache.write('cache/file', lambda: __import__('sample'))")
    return tmp_path


def test_modules_from_the_cache_are_the_same_and_open_no_file(folder: Path) -> None:
    cached = python(folder, USE)
    (folder / "cache" / "file").unlink()
    usual = python(folder, USE)
    assert (cached[:2], usual[:2]) == (["True", "1 False"], ["False", "1 True"])
    assert cached[2:] == usual[2:]


def test_tracebacks_reloads_and_new_classes_work(folder: Path) -> None:
    program = """
import importlib, re, traceback, collections
importlib.reload(sample.part)
print(collections.namedtuple('New', 'a')(1), re.compile('n(e)w').match('new')[1])
try:
    sample.part.fail()
except KeyError:
    print(traceback.format_exc())
"""
    lines = python(folder, USE + program)
    assert "New(a=1) e" in lines
    assert "    raise KeyError('in the part')" in lines


def test_a_module_that_puts_another_in_its_place_is_cached_too(folder: Path) -> None:
    (folder / "packages/sample/alias.py").write_text("import sys\nsys.modules[__name__] = sys.modules['os']")
    python(folder, "start_cache.write('cache/file', lambda: __import__('sample.alias'))")
    assert python(folder, USE + "from sample import alias; print(alias.__name__, opened)")[-1] == "os []"


def cut_short(folder: Path) -> None:
    cache = folder / "cache" / "file"
    cache.write_bytes(cache.read_bytes()[:-100])


CHANGES: dict[str, tuple[Callable[[Path], object], int]] = {
    "an edited source": (lambda at: (at / "packages/sample/part.py").write_text(PART.replace("1", "2")), 2),
    "a new file beside it": (lambda at: (at / "packages/sample/other.py").touch(), 1),
    "an empty cache": (lambda at: (at / "cache/file").write_bytes(b""), 1),
    "a cache that is cut short": (cut_short, 1),
}


@pytest.mark.parametrize("change", CHANGES)
def test_the_cache_is_ignored_after(folder: Path, change: str) -> None:
    make, value = CHANGES[change]
    make(folder)
    assert python(folder, USE)[:2] == ["False", f"{value} True"]


def test_it_is_ignored_under_another_search_path(folder: Path) -> None:
    assert python(folder, "sys.path.insert(0, 'other')" + USE)[0] == "False"


def test_a_member_reads_no_module_outside_its_cache(tmp_path: Path) -> None:
    setting = "from pyetcd.cli import fast_start; fast_start.CACHE = 'cache/file'\n"
    python(tmp_path, setting + "fast_start.write_cache('cache/file')")
    program = """
sys.addaudithook(lambda event, given: event == 'open' and print(given[0]))
fast_start.prepare()
import pyetcd.cli.etcd.run
print(fast_start.PURE_PROTOBUF in sys.modules)
from google.protobuf.internal import python_message
sys.stdout.write(python_message.GeneratedProtocolMessageType.__name__)
"""
    lines = python(tmp_path, setting + program)
    assert (lines[:2], lines[-1]) == (["cache/file", "False"], "GeneratedProtocolMessageType")


def test_the_loops_load_without_ssl_and_others_can_still_use_it(tmp_path: Path) -> None:
    setting = "from pyetcd.cli import fast_start; fast_start.CACHE = 'cache/file'\n"
    python(tmp_path, setting + "fast_start.write_cache('cache/file')")
    program = """
fast_start.prepare()
import asyncio, pyetcd.cli.etcd.run, pyetcd.loop
print(pyetcd.loop.run(asyncio.to_thread(lambda: 'ssl' in sys.modules)))
import ssl
print(ssl.create_default_context().check_hostname)
"""
    assert python(tmp_path, setting + program) == ["False", "True"]
