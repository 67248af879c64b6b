"""The executables rename their process only where the system says where its command line lies."""

from __future__ import annotations

import io

import pytest

from pyetcd.cli import executables


def test_a_short_stat_file_as_under_qemu_leaves_the_memory_alone(monkeypatch: pytest.MonkeyPatch) -> None:
    opened: list[str] = []

    def fake_open(path: str, mode: str, buffering: int = -1) -> io.BytesIO:
        opened.append(path)
        return io.BytesIO(b"7 (python)" + b" 0" * 42)

    monkeypatch.setattr(executables, "open", fake_open, raising=False)
    executables.rename("etcd")
    assert opened == ["/proc/self/stat", "/proc/self/comm"]
