"""`compact`: copies a database into a new file without its free pages, using `store.storage.packing`."""

from __future__ import annotations

import os

from pyetcd.base import gotext
from pyetcd.cli.command import ArgumentError, Invocation
from pyetcd.cli.etcdutl.bbolt.opened import size_of_source, whole
from pyetcd.cli.etcdutl.bbolt.texts import line
from pyetcd.cli.etcdutl.paths import said
from pyetcd.store.storage.files import OsFiles
from pyetcd.store.storage.packing import BucketsTooDeep, pack


def compact(call: Invocation) -> None:
    target, files = call.text("output"), OsFiles()
    if not target:
        raise ArgumentError("output file required")
    before = size_of_source(call.args[0])
    if os.path.exists(target) and os.path.samefile(call.args[0], target):
        raise ArgumentError("source and destination are the same database file")
    with whole(call) as source:
        try:
            if files.exists(target) and files.file_size(target):
                raise ArgumentError(f"output file {gotext.quote(target)} already exists")
            after = pack(files, source, target, sync=not call.on("no-sync"))
        except OSError as error:
            raise ArgumentError(said("open", target, error)) from None
        except BucketsTooDeep as error:
            raise ArgumentError(str(error)) from None
    line(f"{before} -> {after} bytes (gain={before / after:.2f}x)")
