"""The defaults that the image's entry point chooses. proof_image.py runs the image itself."""

from __future__ import annotations

import shlex
import subprocess
import sys
from pathlib import Path

import pytest

TOOLS = Path(__file__).parents[2] / "packaging/container/tools/run"
ADVERTISE = "--advertise-client-urls"
CERTIFICATE = "--cert-file c --key-file k"


def choose(volume: Path, flags: str, **variables: str) -> subprocess.CompletedProcess[str]:
    variables["PATH"] = str(Path(sys.executable).parent)
    command = [TOOLS, "defaults", volume, "etcd", *shlex.split(flags)]
    return subprocess.run(command, cwd=volume, env=variables, capture_output=True, text=True)


def defaults(volume: Path, flags: str = "", **variables: str) -> dict[str, str]:
    done = choose(volume, flags, **variables)
    assert done.returncode == 0, done.stderr
    return dict(word.split("=", 1) for word in shlex.split(done.stdout) if word != "export")


@pytest.mark.parametrize(
    ("flags", "expected"),
    [
        ("", None),
        (f"{ADVERTISE} http://a:1 -listen-client-urls=http://127.0.0.1:1", None),
        (f"{ADVERTISE} http://a:1,http://[fd00::1]:1,http://a:2", "http://0.0.0.0:1,http://0.0.0.0:2"),
        (f"{ADVERTISE} http://a:1 --client-cert-auth=false --cert-file=", "http://0.0.0.0:1"),
        (f"{ADVERTISE} http://a:1 {ADVERTISE}=https://a:2 {CERTIFICATE}", "https://0.0.0.0:2"),
        (f"{ADVERTISE} http://a:1,https://a:2 --auto-tls", "https://0.0.0.0:2"),
        (f"{ADVERTISE} https://a:1 --client-cert-auth", None),
        (f"{ADVERTISE} http://localhost:1", "http://localhost:1"),
        (f"{ADVERTISE} http://[::1]:1,http://127.0.0.2:2", "http://[::1]:1,http://127.0.0.2:2"),
        (f"{ADVERTISE} https://etcd.LocalHost.:1 {CERTIFICATE}", "https://localhost:1"),
        (
            f"{ADVERTISE} http://localhost:1,http://a:1,http://localhost:2",
            "http://0.0.0.0:1,http://localhost:2",
        ),
        (f"{ADVERTISE} http://a:1 {CERTIFICATE}", None),
        (f"{ADVERTISE} http://a:1 --client-cert-auth", None),
        (f"{ADVERTISE} http://a:1 --peer-auto-tls", None),
        (f"{ADVERTISE} http://a:1 --tls-min-version TLS1.3", None),
        (f"{ADVERTISE} http://a:1,https://proxy:443", None),
        (f"{ADVERTISE} unix://socket:1", None),
        (f"{ADVERTISE} http://a:1 --listen-client-http-urls http://127.0.0.1:1", None),
    ],
)
def test_it_opens_only_what_is_advertised(tmp_path: Path, flags: str, expected: str | None) -> None:
    assert defaults(tmp_path, flags).get("ETCD_LISTEN_CLIENT_URLS") == expected


def test_a_member_that_stays_on_localhost_names_the_remedy(tmp_path: Path) -> None:
    assert "set --listen-client-urls" in choose(tmp_path, f"{ADVERTISE} http://localhost:1").stderr
    assert choose(tmp_path, f"{ADVERTISE} http://a:1").stderr == ""


def test_variables_count_like_flags(tmp_path: Path) -> None:
    given = {"ETCD_ADVERTISE_CLIENT_URLS": "http://a:1\r", "ETCD_DATA_DIR": "d"}
    assert defaults(tmp_path, **given) == {"ETCD_LISTEN_CLIENT_URLS": "http://0.0.0.0:1"}
    assert defaults(tmp_path, **given, ETCD_TRUSTED_CA_FILE="ca") == {}


def test_a_new_volume_gets_etcds_layout(tmp_path: Path) -> None:
    assert defaults(tmp_path, ETCD_NAME="it's $a") == {"ETCD_DATA_DIR": f"{tmp_path}/it's $a.etcd"}


@pytest.mark.parametrize("entry", ["member", "member.aside-1", "seen-cluster"])
def test_a_volume_of_0_2_0_keeps_its_layout_also_while_it_heals(tmp_path: Path, entry: str) -> None:
    (tmp_path / entry).mkdir()
    assert defaults(tmp_path, "--name a") == {"ETCD_DATA_DIR": str(tmp_path)}


def test_with_both_layouts_only_a_start_that_names_neither_is_refused(tmp_path: Path) -> None:
    (tmp_path / "member").mkdir()
    (tmp_path / "default.etcd").mkdir()
    refused = choose(tmp_path, "")
    assert refused.returncode == 1
    assert f"--data-dir={tmp_path} or --data-dir={tmp_path}/default.etcd" in refused.stderr
    for flags in ("--data-dir d", "--version", "--help", "--misspelt", "grpc-proxy start"):
        assert defaults(tmp_path, flags) == {}


def test_a_configuration_file_gets_no_defaults_and_overlooks_no_data(tmp_path: Path) -> None:
    (tmp_path / "etcd.yml").write_text("advertise-client-urls: http://a:1")
    assert defaults(tmp_path, "--config-file etcd.yml") == {}
    (tmp_path / "member").mkdir()
    assert f"Add 'data-dir: {tmp_path}'" in choose(tmp_path, "", ETCD_CONFIG_FILE="etcd.yml").stderr
    (tmp_path / "etcd.yml").write_text(f"data-dir: {tmp_path}")
    assert defaults(tmp_path, "--config-file etcd.yml") == {}
