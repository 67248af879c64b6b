"""`make simulate`: clusters in virtual time, seed after seed, on all cores. See docs/testing.md.

python tests/simulator SECONDS            new seeds for so long
python tests/simulator --seed 17          one seed again, with its story
python tests/simulator --seeds 1-40       these, however long they take
"""

from __future__ import annotations

import os
import sys
from pathlib import Path

TESTS = Path(__file__).parents[1]
ENVIRONMENT = {"PYTHONHASHSEED": "0"}  # a run depends on the iteration order of sets

if __name__ == "__main__":
    if not ENVIRONMENT.items() <= os.environ.items():
        os.execve(sys.executable, [sys.executable, *sys.argv], {**os.environ, **ENVIRONMENT})
    sys.path[0:1] = [str(TESTS), str(TESTS / "clusters")]
    from simulator.drive import main

    sys.exit(main(sys.argv[1:]))
