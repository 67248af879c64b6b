"""Runs a crowd of random clients against Go etcd and pyetcd, and compares. See docs/testing.md."""

import sys
from pathlib import Path

sys.path.append(str(Path(__file__).parents[1] / "clusters"))  # the harness for processes
