"""`top`: its layout at any screen size, its counting, and its behaviour in a terminal.

The display was also inspected in tmux, from 50x200 down to 1x3, while resized, stopped and continued. That
used an etcd 3.7.4 cluster under load, with a killed leader and with authentication.
"""

from __future__ import annotations

import os
import pty
import random
import re
import select
import signal
import struct
import subprocess
import sys
import termios
import time
from collections import Counter
from collections.abc import Iterator
from dataclasses import replace
from fcntl import ioctl
from pathlib import Path
from typing import Any

import pytest

import pyetcd
from pyetcd.cli.etcdctl.extensions.hot_prefixes import CAPACITY, HALF_LIFE_SECONDS, HotPrefixes, prefix_of
from pyetcd.cli.etcdctl.extensions.top_view import ClusterView
from pyetcd.cli.table import columns_of
from pyetcd.client.admin_results import Member, Status
from pyetcd.explore.metrics import FSYNC_SECONDS, FSYNCS, PUTS, READS, Scrape
from pyetcd.explore.observing.facts import Observed, Sample, Seen
from tests.cli.etcdctl.ctl_runner import RUN_ETCDCTL, Etcdctl
from tests.interop.servers import Etcd

ONE, TWO, THREE = 0xA1, 0xA2, 0xA3
MEMBERS = {
    id: Member(id, name, [], [f"http://{name}:2379"], False)
    for id, name in ((ONE, "one"), (TWO, "two"), (THREE, "three"))
}
STATUS = Status(0, 0xC1, 0, "3.7.4", ONE, 50_000_000, 25_000_000, 2_000_000_000, 4, 0, 0, False, [], "")
FULL = (200, 100)


def sample(at: float, member: int, revision: int, metrics: str, **more: Any) -> Sample:
    status = STATUS._replace(member_id=member, revision=revision, **more)
    return Sample(status, Scrape.parse(metrics, 0.0), at=at, read_seconds=0.0012 if status.leader else None)


def seen(member: int, name: str, leader: int = ONE, **more: Any) -> Seen:
    old = f"{PUTS} 100\n{READS} 1000\n{FSYNC_SECONDS} 1\n{FSYNCS} 10"
    new = f"{PUTS} 300\n{READS} 1020\n{FSYNC_SECONDS} 1.1\n{FSYNCS} 60"
    more |= {"leader": leader}
    samples = sample(10.0, member, 500, old, **more), sample(12.0, member, 700, new, **more)
    return Seen(MEMBERS[member], f"{name}:2379", *samples)


def view_of(asked: list[Seen], *more: Any, others: tuple[Seen, ...] = (), note: str = "") -> ClusterView:
    return ClusterView(
        Observed(0.0, (*asked, *others), endpoints=tuple(asked)), *more, note=note, of_all=False
    )


CLUSTER = [
    seen(ONE, "one"),
    seen(TWO, "two"),
    Seen(MEMBERS[THREE], "three:2379", last=Sample(error="context deadline exceeded")),
]
HOTTEST = ([(b"/registry/pods/", 75.0), (b"a\nb/", 25.0)], 100.0)


def texts(view: ClusterView, size: tuple[int, int] = FULL) -> list[str]:
    return [text.rstrip() for _, text in view.lines(*size)]


def test_a_view_shows_the_cluster_its_members_and_what_changes_most() -> None:
    assert texts(view_of(CLUSTER, HOTTEST, "12:00:00")) == [
        "etcdctl top  12:00:00  leader one  2 of 3 endpoints answer  term 4  cluster c1",
        "revision 700  100 revisions/s  100 puts/s  20.0 reads/s",
        "The cluster works with 2 of 3 voters. One more failure stops it.",
        "critical: 1 problem found. The hashes were not compared.",
        "",
        "NAME   ENDPOINT    ROLE       READ  PUTS/S  READS/S  FSYNC     DB  IN USE  QUOTA  BEHIND  VERSION",
        "one    one:2379    leader    1.2ms     100     10.0  2.0ms  50 MB     50%     2%       0    3.7.4",
        "two    two:2379    follower  1.2ms     100     10.0  2.0ms  50 MB     50%     2%       0    3.7.4",
        "three  three:2379  no status: context deadline exceeded",
        "",
        "HOTTEST PREFIXES  CHANGES/S  SHARE",
        "/registry/pods/        75.0    75%",
        '"a\\nb/"                25.0    25%',
    ]


def test_a_member_whose_disk_hangs_is_marked_in_its_row() -> None:
    hung = replace(CLUSTER[1], last=sample(12.0, TWO, 700, "pyetcd_log_stall_seconds 4"))
    [row] = [line for line in texts(view_of([CLUSTER[0], hung], None, "")) if "follower, disk hangs" in line]
    assert row.startswith("two ")


def test_what_is_not_known_yet_is_a_dash() -> None:
    once = replace(sample(1.0, ONE, 5, ""), read_seconds=None)
    only = [Seen(MEMBERS[ONE]._replace(name=""), "one:2379", once, once)]
    only.append(Seen(Member(0, "two:2379", [], [], False), "two:2379"))
    shown = texts(view_of(only, ([], 0.0), "12:00:00"))
    assert shown[1] == "revision 5  - revisions/s  - puts/s  - reads/s"
    assert shown[6].split() == ["a1", "one:2379", "leader", *"----", "50", "MB", "50%", "2%", "0", "3.7.4"]
    assert shown[7] == "-     two:2379  waiting for an answer"


def test_alarms_and_a_missing_leader_stand_out() -> None:
    alarm = "memberID:161 alarm:NOSPACE "
    in_go = alarm.replace(" ", "  ")  # some builds print two spaces
    shown = view_of([seen(ONE, "one", 0, errors=[alarm]), seen(TWO, "two", 0, errors=[in_go])], None, "t")
    lines = shown.lines(*FULL)
    assert lines[0][1].startswith("etcdctl top  t  no leader  ")
    assert [text for style, text in lines if style == "bad"] == [
        "alarm: memberID:161 alarm:NOSPACE",
        "The cluster has no quorum, so it serves no writes.",
    ]


def test_members_that_are_not_asked_are_named_and_learners_are_called_so() -> None:
    others = Seen(MEMBERS[ONE]), Seen(MEMBERS[THREE])
    shown = texts(view_of([seen(TWO, "two", is_learner=True)], None, "t", others=others))
    assert shown[-3].split()[2] == "learner"
    assert shown[-2:] == [f"{name} is not asked; --cluster asks all members" for name in ("one", "three")]


def test_a_member_that_is_behind_shows_by_how_much_and_a_restart_makes_no_rate() -> None:
    behind = replace(CLUSTER[1], last=sample(12.0, TWO, 650, f"{PUTS} 5"))
    row = texts(view_of([CLUSTER[0], behind], None, "t"))[-1].split()
    assert row[4] == "-"
    assert row[-2] == "50"


def test_the_reason_why_there_are_no_prefixes_is_shown() -> None:
    assert texts(view_of(CLUSTER, None, "t", note="permission denied"))[-2:] == [
        "HOTTEST PREFIXES",
        "permission denied",
    ]


def reporting(member: int, name: str, before: str, last: str) -> Seen:
    """Return an endpoint with these metrics, two seconds apart, at the Unix time 0."""
    return Seen(
        MEMBERS[member], f"{name}:2379", sample(10, member, 700, before), sample(12, member, 700, last)
    )


def connection(address: str, **figures: int) -> str:
    figures = {"received_bytes_total": 0, "sent_bytes_total": 0} | figures
    return "".join(f'pyetcd_connection_{name}{{address="{address}"}} {n}\n' for name, n in figures.items())


def test_the_heaviest_connections_are_named_and_all_that_wait() -> None:
    idle = connection("idle:1", received_bytes_total=10**12)
    writer = connection("writer:1", received_bytes_total=6_000_000, request_bytes=8_000_000)
    readers = "".join(connection(f"reader:{n}", response_bytes=n * 100_000) for n in range(1, 7))
    waiter = connection("waiter:1", waiting_requests=12, queued_write_bytes=300)
    one = reporting(ONE, "one", idle + connection("writer:1"), idle + waiter + writer)
    view = view_of([one, reporting(TWO, "two", "", readers)], HOTTEST, "t")
    assert texts(view)[9:18] == [
        "HEAVIEST CONNECTIONS  MEMBER    IN/S  OUT/S  REQUESTS  RESPONSES  WAITING  QUEUED",
        "writer:1              one     3.0 MB    0 B    8.0 MB        0 B        0     0 B",
        *(
            f"reader:{n}              two          -      -       0 B     {n}00 kB        0     0 B"
            for n in "6543"
        ),
        "waiter:1              one          -      -       0 B        0 B       12   300 B",
        "",
        "HOTTEST PREFIXES  CHANGES/S  SHARE",
    ]
    assert texts(view, (40, 24))[9] == "HEAVIEST CONNECTIONS  REQUESTS  WAITING"


def test_a_connection_shows_its_user_and_the_prefix_of_its_heavier_direction() -> None:
    def named(address: str, user: str, **figures: int) -> str:
        labels = f'address="{address}",read_prefix="r/",user="{user}",watch_prefix="w/",write_prefix="\x1b/"'
        return connection(address, **figures) + f"pyetcd_connection_info{{{labels}}} 1\n"

    last = named("in:1", 'a\\"b', request_bytes=300_000) + named("out:1", "", response_bytes=200_000)
    view = view_of(
        [reporting(ONE, "one", "", last + connection("queued:1", queued_write_bytes=9))], None, "t"
    )
    assert texts(view, (72, 24))[-4:] == [
        "HEAVIEST CONNECTIONS  USER  PREFIX   REQUESTS  RESPONSES  WAITING",
        'in:1                  a"b   "\\x1b/"    300 kB        0 B        0',
        "out:1                 -     r/ w/         0 B     200 kB        0",
        "queued:1              -     -             0 B        0 B        0",
    ]


def test_certificates_near_expiry_stand_out() -> None:
    def ends(**days: float) -> str:
        series = 'pyetcd_certificate_expiry_timestamp_seconds{{of="{}"}} {}\n'
        return "".join(series.format(of.replace("_", "-"), 86400 * left) for of, left in days.items())

    one = reporting(ONE, "one", "", ends(cert_file=31, trusted_ca_file=20.5, clients=-1))
    two = reporting(TWO, "two", "", ends(cert_file=-3, trusted_ca_file=20.5))
    lines = view_of([one, two], None, "t").lines(*FULL)
    assert [text for style, text in lines if style == "bad"] == [
        "a certificate in --trusted-ca-file of one, two expires in 20 days",
        "a certificate of clients connected to one has expired",
        "a certificate in --cert-file of two has expired",
        "A cluster of 2 voters survives no failure.",
    ]
    assert [text.split()[-1] for _, text in lines[-3:]] == ["CERT", "20d", "0d"]


@pytest.mark.parametrize("columns", [1, 2, 5, 10, 20, 40, 60, 79, 80, 100, 132, 500])
@pytest.mark.parametrize("rows", [1, 2, 3, 5, 8, 10, 24, 60])
def test_a_view_fits_screens_of_every_size(columns: int, rows: int) -> None:
    hottest = ([("キー/".encode() * 20, 1.0), *((b"%d/" % at, 1.0) for at in range(90))], 91.0)
    lines = view_of(CLUSTER, hottest, "12:00:00").lines(columns, rows)
    assert 0 < len(lines) <= rows
    assert max(columns_of(text) for _, text in lines) <= columns


def test_of_a_small_screen_the_most_important_is_left() -> None:
    assert texts(view_of(CLUSTER, HOTTEST, "12:00:00"), (30, 8)) == [
        "etcdctl top  12:00:00  leader",
        "revision 700  100 revisions/s",
        "The cluster works with 2 of 3",
        "critical: 1 problem found. The",
        "NAME   ROLE       READ     DB",
        "one    leader    1.2ms  50 MB",
        "two    follower  1.2ms  50 MB",
        "three  no status: context dead",
    ]
    assert texts(view_of(CLUSTER, HOTTEST, "12:00:00"), (30, 4))[-1] == "… 5 more lines"


@pytest.mark.parametrize(
    ("key", "depth", "prefix"),
    [
        (b"/registry/pods/default/web", 2, b"/registry/pods/"),
        (b"/registry/pods/default/web", 1, b"/registry/"),
        (b"/registry/pods/default/web", 9, b"/registry/pods/default/"),
        (b"users/ann", 2, b"users/"),
        (b"plain", 2, b"plain"),
        (b"/plain", 2, b"/plain"),
        (b"/", 2, b"/"),
        (b"", 2, b""),
        (b"//a", 1, b"//"),
        (b"x" * 1000, 2, b"x" * 128),
    ],
)
def test_a_prefix_is_the_first_parts_of_a_key(key: bytes, depth: int, prefix: bytes) -> None:
    assert prefix_of(key, depth) == prefix


def test_the_hottest_prefixes_are_found_in_bounded_memory() -> None:
    """A stream in which most keys are seen once, and some make up more than 1/CAPACITY of it."""
    chance = random.Random(3)
    hot = HotPrefixes(1, 0.0)
    true: Counter[bytes] = Counter()
    for _ in range(40_000):
        key = chance.choice([b"a/", b"a/", b"b/", b"%d/" % chance.randrange(10**9)])
        true[key] += 1
        hot.count([key])
    found, total = hot.hottest(10_000, 1e-9)
    assert len(found) == CAPACITY
    assert [prefix for prefix, _ in found[:2]] == [b"a/", b"b/"]
    rates = dict(found)
    for prefix in (b"a/", b"b/"):
        assert true[prefix] / 40_000 <= rates[prefix] / total * 1.0001 <= true[prefix] / 40_000 + 2 / CAPACITY


def test_rates_are_current_and_decay() -> None:
    hot = HotPrefixes(1, 0.0)
    for tick in range(100):  # ten a second
        hot.count([b"a/"])
        if tick % 10 == 0:
            ((prefix, rate),), total = hot.hottest(5, tick / 10 + 0.1)
    assert prefix == b"a/"
    assert rate == pytest.approx(10, rel=0.2)
    assert total == pytest.approx(rate)
    ((_, later),), _ = hot.hottest(5, 9.1 + HALF_LIFE_SECONDS)
    assert later < rate * 0.6
    assert hot.hottest(5, 9.1 + 40 * HALF_LIFE_SECONDS)[0] == []


@pytest.fixture(scope="module")
def own(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Etcd]:
    member = Etcd(tmp_path_factory.mktemp("member"))
    yield member
    member.close()


@pytest.fixture(params=["real", "ours"])
def server(request: pytest.FixtureRequest) -> Etcdctl:
    if request.param == "real":
        found: Etcdctl = request.getfixturevalue("ctl")
        return found
    return Etcdctl(f"127.0.0.1:{request.getfixturevalue('own').port}")


def test_one_view_goes_into_a_pipe(server: Etcdctl) -> None:
    process = server.open("top", "--once", "--interval=2s", "--depth=1")
    deadline = time.monotonic() + 10
    while process.poll() is None and time.monotonic() < deadline:
        server("put", "hot/key", "x")
    out, err = process.communicate(timeout=30)
    assert (process.returncode, err) == (0, b"")
    (head, rates, *_), (titles, row), *_, (hot, first, *_) = map(str.splitlines, out.decode().split("\n\n"))
    assert "1 of 1 endpoints answer" in head
    assert re.fullmatch(r"revision \d+  [0-9.]+ revisions/s  [0-9.]+ puts/s  [0-9.]+ reads/s", rates)
    assert titles.split()[:4] == ["NAME", "ENDPOINT", "ROLE", "READ"]
    assert row.split()[2] == "leader"
    assert hot.split() == ["HOTTEST", "PREFIXES", "CHANGES/S", "SHARE"]
    assert first.split()[0] == "hot/"


def test_a_busy_client_of_a_real_member_is_named(own: Etcd) -> None:
    asker = Etcdctl(f"127.0.0.1:{own.port}")
    with pyetcd.connect(own.client_url) as client:
        client.put("large/key", b"x" * 1_000_000)
        process = asker.open("top", "--once", "--interval=1s", "--prefixes=false", "--command-timeout=30s")
        while process.poll() is None:
            client.get("large/key")
    titles, row = process.communicate()[0].decode().split("\n\n")[2].splitlines()[:2]
    assert titles.startswith("HEAVIEST CONNECTIONS")
    assert re.match(r"127\.0\.0\.1:\d+ +large/ +default +[0-9.]+ k?B +[0-9.]+ [kMG]B ", row)


def test_endpoints_that_do_not_answer_are_shown_beside_the_others(server: Etcdctl) -> None:
    both = Etcdctl(f"{server.endpoint},127.0.0.1:1")
    ran = both("top", "--once", "--interval=100ms", "--command-timeout=1s", "--prefixes=false")
    assert (ran.code, ran.err) == (0, b"")
    assert "1 of 2 endpoints answer" in ran.text
    assert "no status: 127.0.0.1:1: connection refused" in ran.text
    assert "Clients cannot write through 127.0.0.1:1." in ran.text
    assert "HOTTEST" not in ran.text
    ran = Etcdctl("127.0.0.1:1")("top", "--once", "--interval=100ms", "--command-timeout=1s")
    assert ran.code == 1
    assert "0 of 1 endpoints answer" in ran.text


@pytest.mark.parametrize(
    ("arguments", "code", "error"),
    [
        ([], 4, "standard input and output are not a terminal; `--once` prints one view"),
        (["-w", "json"], 4, "json not supported as output format"),
        (["a"], 128, "top command accepts no arguments"),
        (["--interval=1ms"], 128, "--interval must not be shorter than 100ms"),
        (["--depth=0"], 128, "--depth must not be less than 1"),
    ],
)
def test_mistakes_are_reported(arguments: list[str], code: int, error: str) -> None:
    ran = Etcdctl("127.0.0.1:1")("top", *arguments)
    assert (ran.code, ran.err.decode()) == (code, f"Error: {error}\n")


# Keys and sizes become signals for the session whose terminal it is. Not in a `preexec_fn`: gRPC, which is
# in this process, may hang in a fork.
TAKE_TERMINAL = "import fcntl, termios; fcntl.ioctl(0, termios.TIOCSCTTY, 0); "


class Terminal:
    """A terminal with `top` running in it."""

    def __init__(self, server: Etcdctl, term: str, *flags: str) -> None:
        self._ours, self._theirs = pty.openpty()
        self.resize(24, 80)
        self.before = termios.tcgetattr(self._theirs)
        self.drawn = b""
        self.process = subprocess.Popen(
            [sys.executable, "-c", TAKE_TERMINAL + RUN_ETCDCTL, "top", "--interval=200ms", *flags],
            stdin=self._theirs,
            stdout=self._theirs,
            stderr=self._theirs,
            env={**server.variables(), "TERM": term, "COLUMNS": "70", "LINES": "20"},
            start_new_session=True,
        )

    def resize(self, rows: int, columns: int) -> None:
        ioctl(self._theirs, termios.TIOCSWINSZ, struct.pack("HHHH", rows, columns, 0, 0))

    def wait_for(self, text: bytes, seconds: float = 30) -> None:
        deadline = time.monotonic() + seconds
        while text not in self.drawn:
            assert time.monotonic() < deadline, self.drawn
            self._read()
        self.drawn = self.drawn.partition(text)[2]

    def _read(self) -> bool:
        """Read what is drawn, which comes in parts. Whether there was any."""
        if not select.select([self._ours], [], [], 0.2)[0]:
            return False
        self.drawn += os.read(self._ours, 65536)
        return True

    def type(self, keys: bytes) -> None:
        os.write(self._ours, keys)

    def end(self) -> int:
        """The exit code, once all that was drawn is read."""
        while self.process.poll() is None:
            self._read()
        while self._read():
            pass
        return self.process.returncode

    def is_as_before(self) -> bool:
        return termios.tcgetattr(self._theirs) == self.before

    def close(self) -> None:
        self.process.kill()
        self.process.wait()
        os.close(self._ours)
        os.close(self._theirs)


@pytest.fixture
def terminal(server: Etcdctl) -> Iterator[Terminal]:
    made = Terminal(server, "xterm")
    yield made
    made.close()


@pytest.mark.parametrize("leave", ["q", "ctrl-c", "sigterm"])
def test_the_terminal_is_restored_on_every_kind_of_exit(terminal: Terminal, leave: str) -> None:
    terminal.wait_for(b"\x1b[?1049h")  # the other screen
    terminal.wait_for(b"endpoints answer")
    assert not terminal.is_as_before()
    if leave == "sigterm":
        terminal.process.send_signal(signal.SIGTERM)
    else:
        terminal.type(b"q" if leave == "q" else b"\x03")
    assert terminal.end() == 0
    assert b"\x1b[?1049l" in terminal.drawn, "the first screen is back"
    assert b"\x1b[?12l\x1b[?25h" in terminal.drawn, "and the cursor"
    assert terminal.is_as_before()


def test_it_follows_the_size_of_its_terminal(terminal: Terminal) -> None:
    terminal.wait_for(b"revision ")
    terminal.resize(2, 20)
    terminal.wait_for(b"more line")
    terminal.resize(40, 150)
    terminal.wait_for(b"VERSION")
    terminal.type(b"q")
    assert terminal.end() == 0


@pytest.mark.parametrize(
    ("term", "why"),
    [
        ("nonsense", b"could not find term"),  # "terminal" or "terminfo database", by the build of curses
        ("dumb", b"the terminal cannot move its cursor"),
    ],
)
def test_a_terminal_that_cannot_be_drawn_on_is_refused(term: str, why: bytes) -> None:
    made = Terminal(Etcdctl("127.0.0.1:1"), term)
    try:
        assert made.end() == 4
        assert why in made.drawn
        assert made.is_as_before()
    finally:
        made.close()


def test_it_ends_at_once_while_nobody_answers() -> None:
    made = Terminal(Etcdctl("127.0.0.1:1"), "xterm", "--command-timeout=1h")
    try:
        made.wait_for(b"0 of 1 endpoints answer")
        made.type(b"q")
        assert made.end() == 0
        assert made.is_as_before()
    finally:
        made.close()


def test_users_see_only_what_their_permissions_allow(tmp_path: Path) -> None:
    member = Etcd(tmp_path, bcrypt_cost=4)
    try:
        plain = Etcdctl(f"127.0.0.1:{member.port}")
        with pyetcd.connect(member.client_url) as client:
            client.auth.add_user("root", "r")
            client.auth.grant_role("root", "root")
            client.auth.add_user("ann", "a")
            client.auth.add_role("own")
            client.auth.grant_permission("own", "readwrite", "own/", prefix=True)
            client.auth.grant_role("ann", "own")
            client.auth.enable()
        root, ann, wrong = (plain.with_variables(ETCDCTL_USER=user) for user in ("root:r", "ann:a", "ann:x"))
        once = ["top", "--once", "--interval=300ms"]
        assert ann("put", "own/key", "1").code == 0
        shown = root(*once).text
        assert "leader default  1 of 1 endpoints answer" in shown
        assert "permission denied" not in shown
        with pyetcd.connect(member.client_url, user="ann", password="a") as client:
            client.put("own/large", bytes(500_000))
            process = root.open(*once, "--prefixes=false", "--command-timeout=30s")
            while process.poll() is None:
                client.get("own/large")
        assert process.communicate()[0].decode().split("\n\n")[2].splitlines()[1].split()[1:3] == [
            "ann",
            "own/",
        ]
        shown = ann("top", "--once", "--interval=3s").text  # time for the watch to log in and be refused
        assert "leader default  1 of 1 endpoints answer" in shown
        assert shown.endswith("permission denied\n"), "of the watch on all keys"
        ran = wrong(*once)
        assert ran.code == 1
        assert "no status: etcdserver: authentication failed" in ran.text
        assert ann("get", "own/key", "--history").text.endswith("created, version 1\n+1\n\n")
        refused = ann("get", "others/key", "--history")
        assert (refused.code, refused.err) == (1, b"Error: etcdserver: permission denied\n")
    finally:
        member.close()
