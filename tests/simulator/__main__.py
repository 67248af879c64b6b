"""`make simulate`: clusters in virtual time, seed after seed, on all cores. See tests/README.md.

python -m tests.simulator SECONDS            new seeds for so long
python -m tests.simulator --seed 17          one seed again, with its story
python -m tests.simulator --seeds 1-40       these, however long they take
"""

from __future__ import annotations

import os
import sys

ENVIRONMENT = {"PYTHONHASHSEED": "0"}  # a run depends on the iteration order of sets

if __name__ == "__main__":
    if not ENVIRONMENT.items() <= os.environ.items():
        os.execve(sys.executable, sys.orig_argv, {**os.environ, **ENVIRONMENT})
    from tests.simulator.runs.many_seeds import main

    sys.exit(main(sys.argv[1:]))
