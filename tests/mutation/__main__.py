"""`make mutate`: which small changes do the tests and the simulator let pass? See docs/testing.md.

python tests/mutation                                   50 mutants of each package
python tests/mutation --count 80 --sample 7 lease       80 of this one, from another sample
python tests/mutation lease/lessor.py:Lessor.grant      of this module, class or function
python tests/mutation lease/lessor.py:120               of this line
python tests/mutation lease/lessor.py:Lessor.grant:3fa9c1       this one again
"""

from __future__ import annotations

import sys
from pathlib import Path

if __name__ == "__main__":
    sys.path[0] = str(Path(__file__).parents[1])
    from mutation.drive import main

    sys.exit(main(sys.argv[1:]))
