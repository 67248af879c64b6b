"""Clients that use all of the KV and Watch services, and one model that checks all they are told.

store, validity      the model: what etcd does with a request
chronicle            reads the order of the revisions into the model
judge, watch_judge   hold responses and events against it
causes               demands a request, or the end of a lease, for each change of our keys
drawing              random requests
loads, watching, kubernetes    the clients
modelled             chooses the clients of a run, and runs them
limits               the limits of `mvcc` and `auth` that a run should draw
"""

from simulator.modelled.modelled import Modelled

__all__ = ["Modelled"]
