"""Runs the examples in docs/python with the pyetcd that this interpreter has installed.

The Python blocks of a page form one program, which gets a new server through `ETCDCTL_ENDPOINTS`.
"""

from __future__ import annotations

import os
import subprocess
import sys
import tempfile
from pathlib import Path

from pyetcd.testing import Server

PAGES = sorted((Path(__file__).resolve().parents[1] / "docs" / "python").glob("*.md"))
PAGE_SECONDS = 150


def extract(page: Path, directory: Path) -> Path:
    """Write a page's program into `directory`. Its line numbers are those of the page."""
    lines, inside = [], False
    for line in page.read_text().splitlines():
        inside = inside and line != "```"
        lines.append(line if inside else "")
        inside = inside or line == "```python"
    assert any(lines), f"{page} has no example"
    program = directory / f"example_{page.stem.replace('-', '_')}.py"
    program.write_text("\n".join(lines))
    return program


def run(page: Path, directory: Path) -> None:
    environment = {name: value for name, value in os.environ.items() if not name.startswith("ETCDCTL_")}
    with Server(directory / "data", bcrypt_cost=4) as server:
        environment |= {"ETCDCTL_ENDPOINTS": server.client_url, "ETCDCTL_COMMAND_TIMEOUT": "60s"}
        command = [sys.executable, "-I", "-Werror", str(extract(page, directory))]
        ran = subprocess.run(
            command, cwd=directory, env=environment, capture_output=True, text=True, timeout=PAGE_SECONDS
        )
    assert (ran.returncode, ran.stderr) == (0, ""), f"{page.name} failed:\n{ran.stderr}"


if __name__ == "__main__":
    for each in PAGES:
        with tempfile.TemporaryDirectory() as made:
            run(each, Path(made))
    print(f"the examples of {len(PAGES)} pages ran")
