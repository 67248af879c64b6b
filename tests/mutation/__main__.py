"""`make mutate`: which small changes do the tests and the simulator let pass? See tests/README.md.

python -m tests.mutation                                   50 mutants of each package
python -m tests.mutation --count 80 --sample 7 lease       80 of this one, from another sample
python -m tests.mutation store/lease/lessor.py:Lessor.grant      of this module, class or function
python -m tests.mutation store/lease/lessor.py:120               of this line
python -m tests.mutation store/lease/lessor.py:Lessor.grant:3fa9c1       this one again
"""

from __future__ import annotations

import sys

from tests.mutation.drive import main

if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
