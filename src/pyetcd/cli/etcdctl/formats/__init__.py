"""The output formats of `--write-out`."""
