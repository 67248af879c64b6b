"""A member's settings: the flags, the variables and the file that give them, and their checks."""
