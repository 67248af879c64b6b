"""What a forked `etcd` of `processes.py` runs. Each start imports this module, so it imports little."""

from collections.abc import Callable

from pyetcd.cli import executables


def etcd(prepare: Callable[[], object] | None) -> int:
    if prepare is not None:
        prepare()
    return executables.etcd()
