"""Builds the tarball in dist/, on request the Debian package too, and writes their checksums."""

import argparse
import hashlib
import shutil
import subprocess
import sys

from release import deb, tarball
from release.project import DIST, ROOT


def main() -> None:
    parser = argparse.ArgumentParser(prog="scripts/release/run", description=__doc__)
    parser.add_argument("--deb", action="store_true", help="also build the Debian package")
    wants_deb = parser.parse_args().deb
    if wants_deb and not shutil.which("dpkg-deb"):
        sys.exit("The Debian package needs dpkg-deb: please install dpkg.")
    try:
        built = [tarball.build(), *([deb.build()] if wants_deb else [])]
    except subprocess.CalledProcessError as error:
        sys.exit(f"{error.output}failed: {' '.join(map(str, error.cmd))}")
    with (DIST / "SHA256SUMS").open("w") as sums:
        for path in built:
            print(f"{hashlib.sha256(path.read_bytes()).hexdigest()}  {path.name}", file=sums)
            print(f"{path.relative_to(ROOT)} ({path.stat().st_size / 1e6:.1f} MB)")


main()
