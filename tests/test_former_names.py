"""Programs that use the names of earlier releases keep working, and get a warning."""

import importlib
import inspect
import pickle
import subprocess
import sys
import warnings
from pathlib import Path
from pkgutil import resolve_name
from types import ModuleType
from unittest import mock

import pytest

import pyetcd
from pyetcd.api.interceptors import permissions
from pyetcd.cli.fast_start import write_cache
from pyetcd.cluster.identity import Identity
from pyetcd.former_names.modules import MODULES
from pyetcd.former_names.names import NAMES
from pyetcd.lease.lease import Lease
from pyetcd.logs.sinks import DescriptorSink, Outlet
from tests.member import virtual_time
from tests.member.member_seams import UnsyncedFiles
from tests.member.whole_members import configured, serving


@pytest.mark.parametrize("former", MODULES)
def test_a_renamed_module_imports_by_its_former_name(former: str) -> None:
    successor, renamed = MODULES[former]
    sys.modules.pop(former, None)
    with pytest.warns(DeprecationWarning, match=successor):
        old = importlib.import_module(former)
    del sys.modules[former]
    new = importlib.import_module(successor)
    kept = {name: name for name in vars(new) if not name.startswith("_")}
    for before, now in {**kept, **renamed}.items():
        assert getattr(old, before) is resolve_name(now if ":" in now else f"{successor}:{now}")


def test_a_method_that_is_overridden_under_its_former_name_is_still_called() -> None:
    calls = []

    class Observed(Outlet):
        def come_back(self, timeout_seconds: float) -> None:
            calls.append("before")
            super().come_back(timeout_seconds)
            calls.append("after")

    with pytest.warns(DeprecationWarning, match="stop_thread"):
        Observed(DescriptorSink(2), bytes).stop_thread(1.0)
    assert calls == ["before", "after"]


def test_a_mixin_may_override_a_method_under_its_former_name() -> None:
    calls = []

    class Observing:
        def come_back(self, timeout_seconds: float) -> None:
            super().come_back(timeout_seconds)
            calls.append(timeout_seconds)

    class Observed(Observing, Outlet):
        pass

    with pytest.warns(DeprecationWarning, match="stop_thread"):
        Observed(DescriptorSink(2), bytes).stop_thread(1.0)
    assert calls == [1.0]


def test_a_setting_changed_through_a_former_name_takes_effect(monkeypatch: pytest.MonkeyPatch) -> None:
    sys.modules.pop("pyetcd.cluster.dns", None)
    with pytest.warns(DeprecationWarning, match="pyetcd.net.dns"):
        old = importlib.import_module("pyetcd.cluster.dns")
    del sys.modules["pyetcd.cluster.dns"]
    monkeypatch.setattr(old, "ATTEMPTS", 7)
    assert importlib.import_module("pyetcd.net.dns").ATTEMPTS == 7


def test_bytecode_can_still_be_written_ahead_of_time(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(sys, "pycache_prefix", str(tmp_path))
    write_cache()
    assert any(tmp_path.rglob("fast_start.*.pyc"))


def test_a_module_that_never_existed_is_not_found() -> None:
    with pytest.raises(ModuleNotFoundError):
        importlib.import_module("pyetcd.member.nothing")


def test_a_renamed_class_is_found_in_its_module() -> None:
    with pytest.warns(DeprecationWarning, match="PermissionInterceptor"):
        assert permissions.Doors is permissions.PermissionInterceptor


def test_a_method_that_has_moved_into_a_part_of_the_member_still_works(tmp_path: Path) -> None:
    async def scenario() -> None:
        async with serving(configured(tmp_path), UnsyncedFiles()) as member:
            with pytest.warns(DeprecationWarning, match="quota.is_nearly_full"):
                assert member.is_nearly_full() is False
            for former in NAMES["pyetcd.member.member"]:
                if former.startswith("Member."):
                    with pytest.warns(DeprecationWarning, match=f"{former} is now"):
                        getattr(member, former.removeprefix("Member."))
            assert not hasattr(member, "nothing")

    virtual_time.run(scenario())


@pytest.mark.parametrize("module", NAMES)
def test_each_former_name_is_found_and_warns_unless_a_class_is_inspected(module: str) -> None:
    for former in NAMES[module]:
        class_name, _, name = former.rpartition(".")
        if class_name:
            with warnings.catch_warnings(action="error"):
                assert name in dict(inspect.getmembers(resolve_name(f"{module}:{class_name}")))
                resolve_name(f"{module}:{former}")
        else:
            with pytest.warns(DeprecationWarning, match=f"{former} is now"):
                resolve_name(f"{module}:{former}")


def test_the_warning_names_the_line_that_uses_a_former_attribute() -> None:
    lease = Lease(1, 60)
    with pytest.warns(DeprecationWarning, match="ttl_seconds") as caught:
        lease.ttl += 1
    assert lease.ttl_seconds == 61
    assert {warning.filename for warning in caught} == {__file__}


def test_importing_all_names_includes_the_former_ones() -> None:
    names: dict[str, object] = {}
    with pytest.warns(DeprecationWarning, match="Doors"):
        exec("from pyetcd.api.interceptors.permissions import *", names)
    assert names["Doors"] is names["PermissionInterceptor"]


def test_a_package_can_be_sent_to_another_process() -> None:
    assert pickle.loads(pickle.dumps(pyetcd)) is pyetcd


def test_a_program_loads_no_retired_code() -> None:
    program = "import sys, pyetcd.cli.etcdctl.tree, pyetcd.server.run; print(*sys.modules)"
    loaded = subprocess.check_output([sys.executable, "-c", program], text=True).split()
    assert "pyetcd.former_names.retired" not in loaded


@pytest.mark.filterwarnings("ignore::DeprecationWarning")
def test_a_former_method_can_be_patched_on_an_instance() -> None:
    sink = DescriptorSink(2)
    for instance, name in ((Outlet(sink, bytes), "go_aside"), (sink, "flush")):
        original = getattr(instance, name)
        with mock.patch.object(instance, name) as fake:
            assert getattr(instance, name) is fake
        assert getattr(instance, name) == original


def test_a_module_can_be_replaced_by_a_stand_in() -> None:
    with mock.patch("pyetcd.logs.sinks", ModuleType("pyetcd.logs.sinks")) as stand_in:
        assert pyetcd.logs.sinks is stand_in


def test_a_record_that_was_pickled_as_a_named_tuple_keeps_its_fields() -> None:
    released = b"\x80\x02cpyetcd.cluster.identity\nIdentity\n(K\x01K\x02N)t\x81."
    assert pickle.loads(released) == Identity._make((1, 2, None, ()))
    present = Identity(1, 2, log="log")
    assert pickle.loads(pickle.dumps(present)) == present
