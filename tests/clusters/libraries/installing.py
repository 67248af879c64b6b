"""Installs the locked libraries in a folder. Each function returns the command that runs its program."""

from __future__ import annotations

import hashlib
import shutil
import subprocess
from pathlib import Path

from tests.support.missing import need_program

HERE = Path(__file__).parent
COPY_JARS = "org.apache.maven.plugins:maven-dependency-plugin:3.8.1:copy-dependencies"


def install_etcd3(folder: Path) -> list[str | Path]:
    need_program("npm", "npm")
    for name in ("package.json", "package-lock.json", "etcd3.js"):
        shutil.copy(HERE / name, folder)
    subprocess.run(["npm", "ci", "--ignore-scripts", "--no-audit", "--no-fund"], cwd=folder, check=True)
    return ["node", folder / "etcd3.js"]


def install_jetcd(folder: Path) -> list[str | Path]:
    """Maven has no lock file, so jars.sha256 has the output of `sha256sum *.jar`."""
    need_program("mvn", "maven")
    need_program("javac", "default-jdk-headless")
    shutil.copy(HERE / "pom.xml", folder)
    subprocess.run(
        ["mvn", "--batch-mode", "--quiet", COPY_JARS, "-DoutputDirectory=."], cwd=folder, check=True
    )
    sums = {f"{hashlib.sha256(jar.read_bytes()).hexdigest()}  {jar.name}" for jar in folder.glob("*.jar")}
    differing = sums.symmetric_difference((HERE / "jars.sha256").read_text().splitlines())
    assert not differing, f"the jars are not those of jars.sha256: {sorted(differing)}"
    subprocess.run(["javac", "-cp", f"{folder}/*", "-d", folder, HERE / "Jetcd.java"], check=True)
    return ["java", "-XX:TieredStopAtLevel=1", "-cp", f"{folder}:{folder}/*", "Jetcd"]
