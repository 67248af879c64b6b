"""`etcdctl member replace` removes only a stopped member, and continues after an interruption at any step."""

from __future__ import annotations

import shutil
import subprocess
from pathlib import Path

from tests.clusters.cluster import Cluster
from tests.clusters.conftest import Start
from tests.clusters.examining import BIN, environment, found, shell
from tests.clusters.programs import GO, OURS
from tests.support.ports import free_port


def interrupted(cluster: Cluster, at: str, *arguments: str) -> str:
    """Replace m2, kill the command once it has printed `at`, and return its output."""
    command = [str(BIN / "etcdctl"), "member", "replace", "m2", *arguments]
    with subprocess.Popen(command, env=environment(cluster), stdout=subprocess.PIPE, text=True) as process:
        assert process.stdout is not None
        output = ""
        while at not in output and (line := process.stdout.readline()):
            output += line
        process.kill()
    assert at in output
    return output


def refusal(cluster: Cluster, arguments: str, seconds: int = 20) -> str:
    done = shell(cluster, f"ETCDCTL_COMMAND_TIMEOUT={seconds}s etcdctl member replace {arguments}")
    assert done.returncode == 1
    return done.stderr


def test_a_member_is_replaced_through_refusals_and_interruptions(start: Start) -> None:
    cluster = start([GO, GO, GO], 3, unsafe_no_fsync=True)
    one, victim, three = cluster.members
    one.client.put(b"greeting", b"hello")
    ids = {each.ID for each in one.client.members().members}
    assert "m2 is running" in refusal(cluster, "m2")
    assert "no member is named m9, only m1, m2, m3" in refusal(cluster, "m9")
    victim.kill()
    cluster.leader()
    repeated = f"m2 --peer-urls {three.peer_url} --peer-urls {victim.peer_url}"
    assert "belongs to the member m3" in refusal(cluster, repeated)
    assert "a running member uses" in refusal(cluster, f"m2 --data-dir {three.data}")
    assert "there is no directory" in refusal(cluster, f"m2 --data-dir {victim.data}x")
    assert "Correct --wal-dir" in refusal(cluster, f"m2 --data-dir {victim.data} --wal-dir {victim.data}")
    assert "holds other files" in refusal(cluster, f"m2 --data-dir {victim.data}/member")
    copy = shutil.copytree(three.data, cluster.directory / "copy", ignore=shutil.ignore_patterns("*.tmp"))
    assert "belongs to the member m3" in refusal(cluster, f"m2 --data-dir {copy}")
    steps = shell(cluster, f"etcdctl member replace m2 --dry-run --data-dir {victim.data}").stdout
    assert [line[:3] for line in steps.splitlines()[1:]] == ["1/5", "2/5", "3/5", "4/5", "5/5"]
    assert (victim.data / "member").exists()
    assert {each.ID for each in one.client.members().members} == ids

    interrupted(cluster, "2/5", "--data-dir", str(victim.data))
    [kept] = victim.data.iterdir()
    assert (kept / "snap" / "db").exists()
    flags = interrupted(cluster, "--initial-cluster ").splitlines()[-1].split()
    assert flags == ["--initial-cluster-state", "existing", "--initial-cluster", cluster.initial()]
    victim.kind = OURS
    cluster.join(victim)

    done = shell(cluster, f"etcdctl member replace m2 --data-dir {victim.data}")
    assert (done.returncode, done.stdout.splitlines()[-1]) == (
        0,
        "5/5 It has caught up, and m2 is a voter again.",
    )
    assert "learners" not in found(cluster)
    assert victim.client.get(b"greeting") == b"hello"
    assert cluster.id_of(victim) not in ids
    assert not list((cluster.directory / ".local/state/pyetcd").iterdir())

    victim.kill()
    three.kill()
    assert "nothing was changed" in refusal(cluster, f"m2 --data-dir {victim.data}", seconds=2)
    assert (victim.data / "member").exists()


def test_a_learner_stays_one_and_its_log_is_moved_aside_too(start: Start, tmp_path: Path) -> None:
    cluster = start([GO], 1, unsafe_no_fsync=True)
    voter, learner, log = cluster.members[0], cluster.announce(GO, learner=True), tmp_path / "log"
    learner.flags["wal-dir"] = str(log)
    cluster.join(learner)
    old_id = cluster.id_of(learner)
    learner.kill()
    [segment] = log.glob("*.wal")
    old_log = segment.read_bytes()
    found(cluster, "learners")
    assert "needs --data-dir" in shell(cluster, f"etcdctl member replace m2 --wal-dir {log}").stderr
    wrong = voter.data / "member/wal"
    assert f"a running member uses {wrong}" in refusal(
        cluster, f"m2 --data-dir {learner.data} --wal-dir {wrong}"
    )

    interrupted(cluster, "2/5", "--data-dir", str(learner.data), "--wal-dir", str(log))
    interrupted(cluster, "--initial-cluster ")
    learner.kind = OURS
    cluster.join(learner)
    assert shell(cluster, "etcdctl member replace m2").stdout.splitlines()[-1] == "5/5 m2 stays a learner."
    [new] = [each for each in voter.client.members().members if each.name == "m2"]
    assert (new.isLearner, old_id == new.ID) == (True, False)
    assert [kept.read_bytes() == old_log for kept in log.glob("*.wal.aside-*")] == [True]


def test_nobody_is_removed_unless_the_learner_can_be_added(start: Start) -> None:
    cluster = start([GO], 3, unsafe_no_fsync=True, max_learners=2, strict_reconfig_check=False)
    one, victim, _ = cluster.members
    cluster.move_leader(one)
    victim.kill()
    one.client.member_add(f"http://127.0.0.1:{free_port()}", learner=True)
    assert shell(cluster, "etcdctl member replace m2 --dry-run").returncode == 0
    one.client.member_add(f"http://127.0.0.1:{free_port()}", learner=True)
    assert "no room for a learner" in refusal(cluster, "m2")
    assert "adds no member without m2" in refusal(cluster, f"m9 --peer-urls http://127.0.0.1:{free_port()}")
    assert len(one.client.members().members) == 5
