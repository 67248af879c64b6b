"""One file with the bytecode that a program needs to start.

Without it, Python searches, opens and decodes 300 files for a member, and compiles the methods of each
dataclass and named tuple, and each regular expression. Only a build writes the file.

The file holds a stamp of every source and folder that it was made from. If one differs, the whole file is
ignored, and Python imports as usual. A tarball has no sources and never changes, so its file has no stamps.
"""

from __future__ import annotations

import marshal
import mmap
import os
import sys
from importlib.machinery import (
    ExtensionFileLoader,
    ModuleSpec,
    PathFinder,
    SourceFileLoader,
    SourcelessFileLoader,
)

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable
    from types import CodeType, ModuleType
    from typing import Any

    Modules = dict[str, tuple[str, CodeType | None]]  # by name: the path, and the code unless it is native
    Generated = dict[tuple[str, str], CodeType]  # by source and mode
    Patterns = dict[
        tuple[object, int], tuple[object, ...]
    ]  # by pattern and flags: what `re` hands its engine

ROOT = os.path.dirname(os.path.dirname(os.path.dirname(__file__)))  # paths below it are stored without it
HAS_SOURCES = __file__.endswith(".py")


def use(path: str) -> bool:
    """Let the whole process import from the cache. Return False if it is missing, cut short or outdated."""
    try:
        with open(path, "rb") as file:
            interpreter, stamps = marshal.loads(marshal.load(file))
            if interpreter != _interpreter() or stamps != {each: _stamp(each) for each in stamps}:
                return False
            with mmap.mmap(file.fileno(), 0, access=mmap.ACCESS_READ) as whole:
                modules, generated, patterns = marshal.loads(memoryview(whole)[file.tell() :])
    except (OSError, EOFError, ValueError, TypeError):
        return False
    sys.meta_path.insert(0, _Importer(modules))
    _use_patterns(patterns)
    _compile_through(lambda source, mode: generated.get((source, mode)) or _compiled(source, mode))
    return True


def write(path: str, load: Callable[[], object]) -> None:
    """Store what `load` imports. Call this in a process that has imported little else."""
    generated: Generated = {}
    before = set(sys.modules)
    patterns = _record_patterns()
    _compile_through(lambda source, mode: generated.setdefault((source, mode), _compiled(source, mode)))
    load()
    os.makedirs(os.path.dirname(path), exist_ok=True)
    modules: Modules = {}
    stamps: dict[str, tuple[int, int]] = {}
    for name in sorted(sys.modules.keys() - before):
        spec = getattr(sys.modules[name], "__spec__", None)
        if spec is not None and spec.name != name:  # it has put another module in its place
            package = sys.modules.get(name.rpartition(".")[0])
            spec = PathFinder.find_spec(name, getattr(package, "__path__", []))
        if spec is None:
            continue
        if isinstance(spec.loader, SourceFileLoader | SourcelessFileLoader | ExtensionFileLoader):
            if HAS_SOURCES:  # a new native module, which hides its source, changes the folder
                stamps.update({each: _stamp(each) for each in (spec.origin, os.path.dirname(spec.origin))})
            modules[name] = spec.origin.removeprefix(f"{ROOT}/"), spec.loader.get_code(name)
    with open(f"{path}.{os.getpid()}", "wb") as file:
        marshal.dump(marshal.dumps((_interpreter(), stamps)), file)  # read in one piece
        marshal.dump((modules, generated, patterns), file)
        file.flush()
        os.fsync(file.fileno())
    os.replace(file.name, path)


def _interpreter() -> tuple[int, int, list[str]]:
    return sys.hexversion, sys.flags.optimize, sys.path if HAS_SOURCES else []


def _stamp(path: str) -> tuple[int, int]:
    status = os.stat(path)
    return status.st_mtime_ns, status.st_size


class _Importer:
    """Loads each module of the cache once. Python's own finders get all other requests."""

    def __init__(self, modules: Modules) -> None:
        self._modules = modules

    def find_spec(self, name: str, path: object, target: object = None) -> ModuleSpec | None:
        if name not in self._modules:
            return None
        origin, code = self._modules[name]
        if not origin.startswith("/"):
            origin = f"{ROOT}/{origin}"
        loader = ExtensionFileLoader(name, origin) if code is None else self
        spec = ModuleSpec(name, loader, origin=origin)  # type: ignore[arg-type]
        spec.has_location, spec.cached = True, ""
        folder, _, file = origin.rpartition("/")
        if file.startswith("__init__."):
            spec.submodule_search_locations = [folder]
        return spec

    def create_module(self, spec: ModuleSpec) -> None:
        """Ask for a plain module."""

    def exec_module(self, module: ModuleType) -> None:
        """Run the code. Tracebacks and data files need the loader that Python would have chosen."""
        name, spec = module.__name__, module.__spec__
        origin, code = self._modules.pop(name)
        assert spec is not None, "`find_spec` has made it"
        assert code is not None, "a native module has another loader"
        usual = SourceFileLoader if origin.endswith(".py") else SourcelessFileLoader
        module.__loader__ = spec.loader = usual(name, str(spec.origin))
        exec(code, vars(module))


def _compiled(source: str, mode: str) -> CodeType:
    code: CodeType = compile(source, "<string>", mode, dont_inherit=True)
    return code


def _compile_through(compiled: Callable[[str, str], CodeType]) -> None:
    """Shadow the built-in to which each of three modules passes the text that it generates."""
    import collections

    vars(collections)["eval"] = lambda source, *spaces: eval(compiled(source, "eval"), *spaces)
    import dataclasses
    import typing

    vars(dataclasses)["exec"] = lambda source, *spaces: exec(compiled(source, "exec"), *spaces)
    vars(typing)["compile"] = lambda source, name, mode: compiled(source, mode)


def _compiler() -> Any:
    """The private part of `re`. A cache is used only by the version of Python that wrote it."""
    import re

    return vars(re)["_compiler"]


def _use_patterns(patterns: Patterns) -> None:
    compiler = _compiler()
    usual, engine = compiler.compile, compiler._sre.compile
    compiler.compile = lambda *given: engine(*patterns[given]) if given in patterns else usual(*given)


def _record_patterns() -> Patterns:
    patterns: Patterns = {}
    compiler = _compiler()
    usual, engine = compiler.compile, compiler._sre.compile

    def recorded(pattern: object, flags: int) -> object:
        def record(text: object, all_flags: int, code: list[int], *groups: object) -> object:
            patterns[pattern, int(flags)] = text, int(all_flags), [int(word) for word in code], *groups
            return engine(text, all_flags, code, *groups)

        compiler._sre.compile = record
        return usual(pattern, flags)

    compiler.compile = recorded
    return patterns
