"""The advice that follows the refusal of a snapshot. etcd's message alone suggests `--skip-hash-check`."""

from typing import Final

ADVICE: Final = (
    " (if the file is empty, cut off, packed, or was sent through a terminal or PowerShell, get the original)"
)
