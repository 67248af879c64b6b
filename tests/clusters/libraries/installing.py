"""Installs the locked libraries in a folder. Each function returns the command that runs its program."""

from __future__ import annotations

import hashlib
import shutil
import subprocess
from pathlib import Path

from tests.support.missing import missing

HERE = Path(__file__).parent
COPY_JARS = "org.apache.maven.plugins:maven-dependency-plugin:3.11.0:copy-dependencies"


def install_etcd3(folder: Path) -> list[str | Path]:
    _need("npm", "Node.js 26")
    for name in ("package.json", "package-lock.json", "etcd3.js"):
        shutil.copy(HERE / name, folder)
    subprocess.run(["npm", "ci", "--ignore-scripts", "--no-audit", "--no-fund"], cwd=folder, check=True)
    return ["node", folder / "etcd3.js"]


def install_jetcd(folder: Path) -> list[str | Path]:
    """Maven has no lock file, so jars.sha256 has the output of `sha256sum *.jar`."""
    _need("mvn", "Maven")
    _need("javac", "a JDK for Java 25")
    shutil.copy(HERE / "pom.xml", folder)
    subprocess.run(
        ["mvn", "--batch-mode", "--quiet", COPY_JARS, "-DoutputDirectory=."], cwd=folder, check=True
    )
    sums = {f"{hashlib.sha256(jar.read_bytes()).hexdigest()}  {jar.name}" for jar in folder.glob("*.jar")}
    differing = sums.symmetric_difference((HERE / "jars.sha256").read_text().splitlines())
    assert not differing, f"the jars are not those of jars.sha256: {sorted(differing)}"
    javac = ["javac", "--release=25", "-cp", f"{folder}/*", "-d", folder]
    subprocess.run([*javac, HERE / "Jetcd.java"], check=True)
    return ["java", "-XX:TieredStopAtLevel=1", "-cp", f"{folder}:{folder}/*", "Jetcd"]


def _need(program: str, product: str) -> None:
    if shutil.which(program) is None:
        missing(program, f"{program} is missing: install {product}")
