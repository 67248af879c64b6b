"""Builds the tarball and the Debian package. `scripts/release/run` starts it with the right Python."""
