"""Chooses the image's defaults, and checks its health. Both read the settings with the server's parsers."""

import sys
from pathlib import Path

from pyetcd.base import logs

logs.set_level("fatal")  # the member itself logs what is to be said about its settings

match sys.argv[1:]:
    case ["defaults", volume, _, *arguments]:
        from defaults import print_exports

        print_exports(Path(volume), arguments)
    case ["health"]:
        from health import check

        check()
    case _:
        sys.exit("usage: run defaults VOLUME etcd [FLAG...] | run health")
