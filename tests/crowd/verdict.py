"""Compares two runs: pyetcd must complete each call that Go etcd completes, with the same result."""

from __future__ import annotations

from collections import Counter

from tests.crowd.running import Run


class Verdict:
    def __init__(self, go: Run, ours: Run) -> None:
        self._go, self._ours = go, ours
        self.wrong: Counter[str] = Counter()
        self.excused: Counter[str] = Counter()
        self.failed_on_go: Counter[str] = Counter()
        if not go.is_clean:
            self.wrong["Go etcd did not serve this crowd, so its results are no reference"] += 1
        for name in go.calls:
            self._compare(name)

    def _compare(self, name: str) -> None:
        wanted, found = self._go.calls[name], self._ours.calls.get(name)
        series = name.partition(" #")[0]
        if wanted.error:
            self.failed_on_go[f"{series}: {wanted.error}"] += 1
        if found is None:
            self.wrong["a call that was never begun"] += 1
        elif found.is_excused:
            self.excused[f"{series}: {found.error}"] += 1
        elif found.error:
            self.wrong[f"{series}: {found.error}"] += 1
        elif not wanted.error and found.result != wanted.result:
            self.wrong[f"{series}: {found.result}; Go has {wanted.result}"] += 1

    def __str__(self) -> str:
        go, ours = self._go, self._ours
        lines = [
            f"roles: {' '.join(dict.fromkeys(go.roles))}",
            f"{len(go.calls)} calls in {ours.seconds:.1f} s (Go {go.seconds:.1f} s), "
            f"peak RssAnon {ours.peaks_mib} MiB (Go {go.peaks_mib})",
        ]
        groups = {"failed on Go": self.failed_on_go, "excused": self.excused, "WRONG": self.wrong}
        for title, counts in groups.items():
            lines += [f"{title}: {count} × {text}" for text, count in counts.items()]
        return "\n".join(f"  {line}" for line in lines)
