"""The commands and options that Go's etcdctl lacks.

Start at the module that is named after the command, such as `keys` or `top`.
"""
