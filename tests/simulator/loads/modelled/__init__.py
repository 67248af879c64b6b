"""Clients that use all of the KV and Watch services, and one model that checks all they are told.

* `store` and `validity` are the model: what etcd does with a request.
* `chronicle` reads the order of the revisions into it, and `causes` demands a reason for each.
* `judge` and `watch_judge` hold responses and events against it. `calls` tells them which member responded.
* `loads`, `kubernetes` and `watching` are the clients, with random requests from `drawing`.
* `leasing`, `hashes` and `rights` are clients with checks of their own. `accounts` is the model of rights.
* `eviction` takes the database out of a member's memory.
* `modelled` chooses the clients of a run, and `limits` lists what a run should draw for them.
"""

from tests.simulator.loads.modelled.modelled import Modelled

__all__ = ["Modelled"]
