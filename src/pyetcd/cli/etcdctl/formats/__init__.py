"""The output formats of `--write-out`.

Start at `output`, which defines their interface. `simple` is the default format.
"""
