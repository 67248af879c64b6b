"""A member's settings: the flags, the variables and the file that give them, and their checks.

Start at `flag_table`, which lists the flags. `assemble` turns their values into a `ServerConfig`.
"""
