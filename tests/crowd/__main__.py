"""`make crowd`: does pyetcd serve all the random clients that Go etcd serves? See tests/README.md."""

import sys

from tests.crowd.drive import main

if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
