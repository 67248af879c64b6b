"""The container image, as far as it can be tried without an engine: what the Dockerfile says is taken from it
and run here."""

from __future__ import annotations

import json
import os
import subprocess
import sys
from pathlib import Path

import pytest

from tests.packaging.dockerfile_steps import CONTAINER, instructions, of_the_image
from tests.support.ports import free_port

BIN = Path(sys.executable).parent
KNOWN = {
    *("FROM", "COPY", "RUN", "ENV", "USER", "WORKDIR", "VOLUME", "EXPOSE", "STOPSIGNAL", "HEALTHCHECK"),
    *("ENTRYPOINT", "CMD"),
}
DATA, ANYWHERE = "/var/lib/etcd", "http://0.0.0.0:2379"


def test_the_file_has_known_instructions_and_suits_kubeadms_manifest() -> None:
    assert {word for word, _ in instructions()} == KNOWN
    assert of_the_image("USER") == ["0:0"], "the manifest mounts keys that only root can read"
    assert "ETCD_" not in " ".join(of_the_image("ENV")), "etcd refuses a flag whose variable is set"
    assert of_the_image("VOLUME") == [DATA]
    assert of_the_image("STOPSIGNAL") == ["SIGTERM"]


def test_every_shell_step_is_shell() -> None:
    for word, rest in instructions():
        if word == "RUN":
            assert (
                subprocess.run(["sh", "-n", "-c", rest], capture_output=True, timeout=60).returncode == 0
            ), rest


@pytest.mark.parametrize(
    ("line", "expected"),
    [
        ("$0 etcd", f"{DATA},"),
        ("$0 etcd --advertise-client-urls http://a:1", f"{DATA},{ANYWHERE}"),
        ("$0 --advertise-client-urls=http://a:1 -data-dir d", f",{ANYWHERE}"),
        ("ETCD_DATA_DIR=d $0 ./etcd --advertise-client-urls a --listen-client-urls=b", "d,"),
        ("mkdir default.etcd; $0 etcd", ","),
    ],
)
def test_the_entry_point_fills_in_only_what_is_not_given(tmp_path: Path, line: str, expected: str) -> None:
    (tmp_path / "etcd").write_text('#!/bin/sh\necho "$ETCD_DATA_DIR,$ETCD_LISTEN_CLIENT_URLS"')
    (tmp_path / "etcd").chmod(0o755)
    command = ["sh", "-c", line.replace("$0", '"$0"'), CONTAINER / "with-defaults"]
    shown = subprocess.check_output(command, cwd=tmp_path, env={"PATH": f"{tmp_path}:/usr/bin:/bin"})
    assert shown.decode().strip() == expected


def test_its_command_serves_with_its_variables(tmp_path: Path) -> None:
    (command,) = (json.loads(each) for each in of_the_image("CMD"))
    check = json.loads(of_the_image("HEALTHCHECK")[0].partition("CMD ")[2])
    ports = free_port(), free_port()
    environment = {"HOME": str(tmp_path), "LANG": os.environ.get("LANG", "C.UTF-8")}
    environment |= {"ETCD_DATA_DIR": str(tmp_path / "data"), "PATH": f"{BIN}:/usr/bin:/bin"}
    environment |= {"ETCD_LISTEN_CLIENT_URLS": f"http://127.0.0.1:{ports[0]}"}
    environment |= {"ETCD_LISTEN_PEER_URLS": f"http://127.0.0.1:{ports[1]}"}
    server = subprocess.Popen(
        [CONTAINER / "with-defaults", *command], env=environment, stderr=subprocess.PIPE, text=True
    )
    try:
        assert server.stderr is not None
        assert any("ready to serve client requests" in line for line in server.stderr)
        environment["ETCDCTL_ENDPOINTS"] = f"http://127.0.0.1:{ports[0]}"
        done = subprocess.run(
            [str(BIN / check[0]), *check[1:]], env=environment, capture_output=True, timeout=60
        )
        assert done.returncode == 0, done.stderr
        assert (tmp_path / "data/member/wal").is_dir(), "ETCD_DATA_DIR says where"
        server.terminate()
        server.communicate(timeout=60)
    finally:
        server.kill()
        server.communicate()
