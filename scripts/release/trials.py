"""Installs each file of a release in an empty folder outside the checkout, and uses it there."""

from __future__ import annotations

import json
import subprocess
import sys
from pathlib import Path

from release import bill, chart, deb, stages, tarball, wheels
from release.project import PROJECT, ROOT, VERSION, run


def try_tarball(place: Path) -> None:
    _serve_from(_install_tarball(place))


def try_deb(place: Path) -> None:
    """The scripts that set up the service need root; `make test-packages` runs them."""
    run("dpkg-deb", "--extract", deb.PACKAGE, place)
    _serve_from(place / "usr")


def try_wheel(version: str | None, place: Path) -> None:
    """The interpreted wheel gets the oldest Python and packages that it allows, the others the newest."""
    oldest = [requirement.replace(">=", "==") for requirement in PROJECT["dependencies"]]
    python = place / "venv" / "bin" / "python"
    run(stages.python(version or stages.PYTHONS[0]), "-m", "venv", "--without-pip", place / "venv")
    stages.pip_install(python, wheels.path_of(version), *([] if version else oldest))
    _run_script(place, python, "smoke.py", python.parent, "compiled" if version else "interpreted")
    _run_script(place, python, "client_examples.py")


def try_chart(place: Path) -> None:
    """The tarball stands in for the image. Pods with mounts and names of their own need `make test-chart`."""
    run(stages.helm(), "lint", "--strict", chart.CHART)
    rendered = place / "rendered.yaml"
    rendered.write_text(run(stages.helm(), "template", "store", chart.CHART))
    if f'image: "pyetcd:{VERSION}"' not in rendered.read_text():
        sys.exit(f"{chart.CHART} does not run the image of its version")
    prefix = _install_tarball(place)
    _run_script(place, _python_of(prefix), "smoke_chart.py", prefix / "bin", rendered)


def try_bill(place: Path) -> None:
    listed = {each["name"] for each in json.loads(bill.BILL.read_text())["components"]}
    if missing := {"python", "openssl", "protobuf", "rustls"} - listed:
        sys.exit(f"{bill.BILL} lacks {', '.join(sorted(missing))}")
    print(f"  lists {len(listed)} components", flush=True)


def _install_tarball(place: Path) -> Path:
    run("tar", "-C", place, "-xf", tarball.TARBALL)
    run(place / tarball.NAME / "install.sh", place / "prefix")
    return place / "prefix"


def _python_of(prefix: Path) -> Path:
    (python,) = prefix.glob("lib/pyetcd/[0-9]*/bin/python3")
    return python


def _serve_from(prefix: Path) -> None:
    _run_script(prefix, _python_of(prefix), "smoke.py", prefix / "bin", "compiled")


def _run_script(place: Path, python: Path, name: str, *arguments: str | Path) -> None:
    bare = {"PATH": str(python.parent), "HOME": str(place), "LANG": "C.UTF-8"}
    subprocess.run([python, "-I", ROOT / "scripts" / name, *arguments], cwd=place, env=bare, check=True)
