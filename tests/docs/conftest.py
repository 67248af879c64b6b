"""Makes the helpers of tests/interop and tests/clusters, and the generator of the reference, importable."""

from __future__ import annotations

import sys
from pathlib import Path

for room in ("interop", "clusters"):
    sys.path.append(str(Path(__file__).parents[1] / room))
sys.path.append(str(Path(__file__).parents[2] / "scripts"))
