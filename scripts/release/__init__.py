"""Builds the files of a release. `scripts/release/run` starts it with the right Python."""
