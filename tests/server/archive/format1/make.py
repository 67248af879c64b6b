"""Made the archives in this folder with the programs of commit 1eedfd3: `python make.py FOLDER_OF_PROGRAMS`.

Never run it with a later release. The archives are here to show that those still read what that one wrote.
"""

from __future__ import annotations

import json
import subprocess
import sys
import time
from pathlib import Path
from tempfile import TemporaryDirectory

from tests.support.ports import free_port

HERE = Path(__file__).parent


STEPS = (
    "user add root:secret",
    "put /app/colour blue",
    "put /app/size large",
    "lease grant 3600",
    "put /app/leader one --lease={lease}",
    "auth enable",
    "put /app/colour green",
    "del --prefix /app/",
    "compaction 3",
    "put /other last",
)


def make(programs: Path, name: str, data: str, *flags: str) -> dict[str, object]:
    """Return the HashKV and the time of each revision."""
    client, peer = (f"http://127.0.0.1:{free_port()}" for _ in range(2))
    urls = [f"--{kind}-client-urls={client}" for kind in ("listen", "advertise")]
    settings = [f"--archive={HERE / name}", "--archive-interval=4s", "--bcrypt-cost=4", *flags]
    member = subprocess.Popen(
        [programs / "etcd", f"--data-dir={data}", f"--listen-peer-urls={peer}", *urls, *settings]
    )

    def ctl(line: str) -> str:
        command = [programs / "etcdctl", f"--endpoints={client}", "--user=root:secret", *line.split()]
        return subprocess.run(command, capture_output=True, text=True, check=False).stdout

    try:
        while "archiving" not in ctl("archive status"):
            time.sleep(0.2)
        states, lease = {}, ""
        for step in STEPS:
            said = ctl(step.format(lease=lease))
            assert said, step
            lease = said.split()[1] if step.startswith("lease") else lease
            [state] = json.loads(ctl("endpoint hashkv -w json"))
            found = {"hash": state["HashKV"]["hash"], "time": f"@{time.time():.3f}"}
            states.setdefault(state["HashKV"]["header"]["revision"], found)
    finally:
        member.terminate()
        member.wait()
    return states


if __name__ == "__main__":
    made = {}
    for kind, more in (("plain", []), ("encrypted", [f"--archive-key-file={HERE / 'key.txt'}"])):
        with TemporaryDirectory() as directory:
            made[kind] = make(Path(sys.argv[1]), kind, directory, *more)
    (HERE / "states.json").write_text(json.dumps(made, indent=2) + "\n")
