"""Checks `examples/cluster.bash` without machines. tests/packaging/proof_manual.py runs it on real ones."""

from __future__ import annotations

import subprocess
import tarfile
from pathlib import Path

from pyetcd.config.flag_table import FLAGS
from tests.docs.console import blocks
from tests.support.missing import need_program
from tests.support.pages import FUNCTIONS, SETUP

FAKE_SSH = 'ssh() { echo "$1"; cat >sent.tar; }'


def test_configure_sends_a_member_known_settings_and_no_key_but_its_own(tmp_path: Path) -> None:
    need_program("openssl", "openssl")
    (tmp_path / FUNCTIONS.name).write_bytes(FUNCTIONS.read_bytes())
    pasted = ["\n".join(lines) for _, lines in blocks(SETUP.read_text(), "bash")]
    naming, authorities, certificates = pasted[:3]
    script = "\n".join([naming, authorities, certificates, FAKE_SSH, "configure etcd2"])

    assert subprocess.check_output(["bash", "-ec", script], cwd=tmp_path, text=True) == "root@10.0.0.12\n"

    with tarfile.open(tmp_path / "sent.tar") as archive:
        sent = set(archive.getnames())
    settings = dict(line.split("=", 1) for line in (tmp_path / "etcd.env").read_text().split() if "=" in line)
    assert {name for name in sent if name.endswith(".key")} == {"etcd2.key", "etcd2-peer.key"}
    assert {Path(path).name for name, path in settings.items() if name.endswith("_FILE")} == sent - {
        "etcd.env"
    }
    assert set(settings) <= {flag.variable for flag in FLAGS}
