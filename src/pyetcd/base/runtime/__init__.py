"""What the code runs on: the event loop, the compiler, and the versions that it reports.

Start at `loop`, `compiler_hints` or `version`, respectively.
"""
