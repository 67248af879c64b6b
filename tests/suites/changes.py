"""Every change that we make to our copies of the suites. None may touch an assertion."""

from __future__ import annotations

import re
from dataclasses import dataclass
from pathlib import Path

from tests.suites.catalog import ETCD, KUBERNETES

OWN_ADDRESS = "10.77.0.1"  # each test's namespace has it


class Outdated(Exception):
    """A change no longer fits the suite."""


@dataclass(frozen=True, slots=True)
class Edit:
    """Replaces the regular expression `old`, which the files of the glob `files` have in `places` places."""

    files: str
    old: str
    new: str
    places: int = 1

    def apply(self, source: Path) -> None:
        found = 0
        for file in source.glob(self.files):
            text, count = re.subn(self.old, self.new, file.read_text())
            file.write_text(text)
            found += count
        if found != self.places:
            raise Outdated(f"{self.files} has {self.old} in {found} places instead of {self.places}")


@dataclass(frozen=True, slots=True)
class Addition:
    """Adds a file of ours."""

    file: str
    text: str

    def apply(self, source: Path) -> None:
        target = source / self.file
        if target.exists() or not target.parent.is_dir():
            raise Outdated(f"{self.file} exists already, or its folder is gone")
        target.write_text(self.text)


_DEADLINE = r"(WithTimeout\(t\.Context\(\), )(\d\d\*)"
_SIX_TIMES = r"\g<1>6*\2"
_TEST_SERVER = "pkg/storage/etcd3/testserver"

CHANGES = {
    ETCD: (
        # Two tests name outside addresses. They get addresses of their own namespace.
        Edit("e2e/utils.go", r"8\.8\.8\.8", OWN_ADDRESS),
        Edit("e2e/ctl_v3_member_test.go", r"10\.0\.0\.12", "127.0.0.12"),
        # A whole test may take six times as long. Tests run side by side, and some start hundreds of
        # processes, which takes Python longer than Go.
        Edit("common/*_test.go", _DEADLINE, _SIX_TIMES, places=69),
        Edit("common/member_test.go", r"ctxTimeout := ", r"\g<0>6 * "),
        Edit("e2e/ctl_v3_member_no_proxy_test.go", _DEADLINE, _SIX_TIMES, places=2),
        Edit("e2e/ctl_v3_snapshot_test.go", _DEADLINE, _SIX_TIMES),
        Edit("e2e/etcd_config_test.go", _DEADLINE, _SIX_TIMES, places=2),
        Edit("e2e/graceful_shutdown_test.go", _DEADLINE, _SIX_TIMES),
        Edit("e2e/http_health_check_test.go", _DEADLINE, _SIX_TIMES, places=2),
        Edit("e2e/leader_snapshot_no_proxy_test.go", _DEADLINE, _SIX_TIMES),
        Edit("e2e/metrics_test.go", _DEADLINE, _SIX_TIMES),
        Edit("e2e/runtime_reconfiguration_test.go", _DEADLINE, _SIX_TIMES, places=3),
        Edit("e2e/ctl_v3_auth_no_proxy_test.go", r"(time\.After\()(40 )", _SIX_TIMES),
        Edit("e2e/ctl_v3_test.go", r"(timeout := )(cx\.getTestTimeout)", _SIX_TIMES),
        # A test skips itself unless the harness's earlier goroutines end within 10 ms. Wait for them first.
        Edit("framework/e2e/testing.go", r"testutil\.BeforeTest\(", r"testutil.CheckAfterTest(5e9); \g<0>"),
        # The proxy between peers blocks after 16 failed dials, unless somebody reads its errors.
        Edit(
            "framework/e2e/etcd_process.go",
            r"<-ep\.proxy\.Ready\(\):",
            r"\g<0> go func(p proxy.Server) {"
            r" for { select { case <-p.Error(): case <-p.Done(): return } } }(ep.proxy)",
        ),
        # gofail's failpoints exist only in a special build of Go etcd. Instead of being skipped, a random
        # scenario draws one of the other faults, and a scenario that names a failpoint kills a member.
        Edit("robustness/scenarios/scenarios.go", r"(WithGoFailEnabled)\(true\)", r"\1(false)", places=7),
        Edit(
            "robustness/main_test.go",
            r"clientReports := ",
            r"if failpoint.Validate(c, s.Failpoint, s.Profile) != nil {"
            r" s.Failpoint = failpoint.KillFailpoint }; \g<0>",
        ),
        # Two of those scenarios are about compaction, and only their failpoint would have caused one.
        Edit(
            "robustness/scenarios/scenarios.go",
            r'Name: "Issue(17780|19179)",\s+Profile: traffic\.Profile\{',
            r"\g<0> Compaction: &traffic.CompactionDefault,",
            places=2,
        ),
        # A run that misses its fault is cancelled, and would compare no hashes. Let it settle, and compare.
        Edit(
            "robustness/main_test.go",
            r"err = client\.CheckEndOfTestHashKV\(",
            r"if ctx.Err() != nil { time.Sleep(5 * time.Second); ctx = t.Context() }; \g<0>",
        ),
    ),
    KUBERNETES: (
        # Wherever a test would embed a new etcd, it starts a new process with the same settings.
        Addition(
            f"{_TEST_SERVER}/member.go", (Path(__file__).parent / "go/kubernetes/member.go").read_text()
        ),
        Edit(f"{_TEST_SERVER}/test_server.go", r"embed\.StartEtcd\(", "startMember("),
        Edit(f"{_TEST_SERVER}/test_server.go", r"\*embed\.Etcd\b", "*member"),
        Edit(f"{_TEST_SERVER}/test_server.go", r"\be\.Server(\.Cluster\(\))?", "e", places=3),
    ),
}
