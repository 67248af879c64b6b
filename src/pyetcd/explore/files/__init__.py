"""Reads and writes the files of `import` and `export`. Start at `importing` and `exporting`."""
