"""Makes the modules of scripts/release available to tests."""

import sys
from pathlib import Path

sys.path.append(str(Path(__file__).parents[2] / "scripts"))

from release import deb, elf, launcher, project, tarball

__all__ = ["deb", "elf", "launcher", "project", "tarball"]
