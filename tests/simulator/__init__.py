"""Simulates whole clusters of the production member code in one process, in virtual time, from one seed.

A member's environment is simulated: its clock (`world`), loop (`loop`), disk (`disk`), threads (`threads`)
and network (`network`, `wire`). The member itself is real: `server.run` assembles it as in production
(`machine`, `surroundings`, `patches`). `scripts/compile.py` lists the modules that run compiled.
"""
