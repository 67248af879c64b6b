"""Keeps the names of all releases working, so that no other module needs to mention them.

* `modules.py` lists the modules that have moved.
* `names.py` lists the functions, classes, constants and attributes that were renamed or have moved.
* `retired/` has the code that only programs of former releases still call.
* `tuples.py` lets a released named tuple gain fields.

Using a former name emits a DeprecationWarning with the present one. Looking it up on a class does not,
because `inspect` and `mock` do that with every attribute.

An import ends by making the module an attribute of its package. `_Package` gives the module its former names
at that moment. An import hook could not, because compiled modules import each other without asking one.
Every program loads this file and `names.py`, so they import nothing else until a former name is used.
"""

from __future__ import annotations

import sys
from types import FunctionType, ModuleType
from typing import TYPE_CHECKING, Any

from pyetcd.former_names.names import NAMES

if TYPE_CHECKING:
    from importlib.machinery import ModuleSpec


def install(root: ModuleType) -> None:
    """Serve the former names in the package `root`, before it has imported any other module."""
    root.__class__ = _Package
    _add_former_names(sys.modules[__name__])
    sys.meta_path.append(_MovedModules())


class _MovedModules:
    """Finds moved modules by their former names. Python asks it only after every other finder."""

    def find_spec(self, name: str, path: object, target: object = None) -> ModuleSpec | None:
        if not name.startswith("pyetcd."):
            return None
        from pyetcd.former_names.modules import find_spec

        return find_spec(name)


class _Package(ModuleType):
    """A package that adds the former names to each of its modules, once that is imported."""

    def __setattr__(self, name: str, value: object) -> None:
        if isinstance(value, ModuleType) and value.__name__ == f"{self.__name__}.{name}":
            _add_former_names(value)
            if "__path__" in vars(value):
                _adopt(value)
        super().__setattr__(name, value)

    def __reduce__(self) -> tuple[object, ...]:
        """Pickle by name, as cloudpickle does with a plain module."""
        from importlib import import_module

        return import_module, (self.__name__,)


def _adopt(package: ModuleType) -> None:
    """Make `package` a `_Package`, and catch up on the modules that its `__init__.py` has imported."""
    package.__class__ = _Package
    for name, value in list(vars(package).items()):
        if isinstance(value, ModuleType):
            setattr(package, name, value)


def _add_former_names(module: ModuleType) -> None:
    of_module: dict[str, str] = {}
    for former, present in NAMES.get(module.__name__, {}).items():
        class_name, _, name = former.rpartition(".")
        if not class_name:
            of_module[name] = present
        elif hasattr(module, class_name):  # a test's stand-in for the module may lack the class
            _add_former_attribute(getattr(module, class_name), name, present)
    if of_module:
        vars(module)["__getattr__"] = _FormerGlobals(module, of_module)


def _add_former_attribute(owner: type, name: str, present: str) -> None:
    former = f"{owner.__name__}.{name}"
    if ":" in present:
        setattr(owner, name, _FormerAttribute(former, present))
    elif isinstance(vars(owner).get(present), FunctionType):  # not compiled, so a subclass can override it
        setattr(owner, name, _RenamedMethod(owner, name, present))
        _follow_overrides(owner)
    else:
        setattr(owner, name, _RenamedAttribute(former, present))


def _follow_overrides(base: Any) -> None:
    """Let a subclass that overrides a method under its former name override the present one too."""

    def init_subclass(subclass: type, /, **options: object) -> None:
        super(base, subclass).__init_subclass__(**options)
        for name, method in vars(base).items():
            if isinstance(method, _RenamedMethod):
                nearest = vars(_nearest_with(subclass, name, method.present))
                if method.present not in nearest:
                    setattr(subclass, method.present, nearest[name])

    base.__init_subclass__ = classmethod(init_subclass)


def _nearest_with(owner: type, *names: str) -> type:
    """Return the first class in the method resolution order that defines one of `names`."""
    return next(each for each in owner.__mro__ if vars(each).keys() & names)


class _FormerGlobals:
    """The `__getattr__` of a module, given the present name for each former one."""

    def __init__(self, module: ModuleType, present: dict[str, str]) -> None:
        self._module = module
        self._present = present
        self._own_getattr = vars(module).get("__getattr__")

    def __call__(self, name: str) -> object:
        if name in self._present:
            _warn(name, self._present[name])
            return _resolve(self._present[name], self._module)
        if self._own_getattr is not None:
            return self._own_getattr(name)
        if name == "__all__":  # `import *` asks for it
            return [each for each in (*vars(self._module), *self._present) if not each.startswith("_")]
        raise AttributeError(f"module {self._module.__name__!r} has no attribute {name!r}")


class _FormerAttribute:
    """A descriptor that serves a former attribute or method of a class. An instance may shadow it."""

    def __init__(self, former: str, present: str) -> None:
        self.former = former
        self.present = present

    def __get__(self, instance: object, owner: type) -> object:
        if ":" in self.present:  # a function or property outside the class
            found = _resolve(self.present, None).__get__(instance, owner)
        elif instance is not None:
            found = _resolve(self.present, instance)
        else:
            found = getattr(owner, self.present, self)
        if instance is not None:
            _warn(self.former, self.present)
        return found


class _RenamedAttribute(_FormerAttribute):
    """Also forwards assignment and deletion to the present name. `mock.patch.object` needs both."""

    def __set__(self, instance: object, value: object) -> None:
        _warn(self.former, self.present)
        holder, name = self._target(instance)
        setattr(holder, name, value)

    def __delete__(self, instance: object) -> None:
        holder, name = self._target(instance)
        delattr(holder, name)

    def _target(self, instance: object) -> tuple[object, str]:
        path, _, name = self.present.rpartition(".")
        holder = _resolve(path, instance) if path else instance
        return holder, name


class _RenamedMethod(_RenamedAttribute):
    """Also gives an override the method of `base` when it calls `super()` with the former name."""

    def __init__(self, base: type, name: str, present: str) -> None:
        super().__init__(f"{base.__name__}.{name}", present)
        self._base = base
        self._name = name

    def __get__(self, instance: object, owner: type) -> object:
        if instance is not None:
            _warn(self.former, self.present)
        if _nearest_with(owner, self._name) is not self._base:
            return vars(self._base)[self.present].__get__(instance, owner)
        return getattr(owner if instance is None else instance, self.present)


def _resolve(path: str, start: object) -> Any:
    """Follow `a.b` from `start`, or `module:a.b` from that module."""
    from importlib import import_module
    from operator import attrgetter

    module, _, attributes = path.rpartition(":")
    if module:
        start = import_module(module)
    return attrgetter(attributes)(start)


def _warn(former: str, present: str) -> None:
    import warnings

    warnings.warn(f"{former} is now {present}", DeprecationWarning, stacklevel=3)
