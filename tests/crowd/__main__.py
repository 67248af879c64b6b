"""`make crowd`: does pyetcd serve all the random clients that Go etcd serves? See docs/testing.md."""

import sys
from pathlib import Path

if __name__ == "__main__":
    sys.path[0] = str(Path(__file__).parents[1])
    from crowd.drive import main

    sys.exit(main(sys.argv[1:]))
