"""The clients of a random run. Most also check the responses that they get.

* `keys`, `read_after_write`, `moved_watches` and `flood` read, write and watch.
* `leases`, `locks` and `users` use the other services.
* `upkeep`, `probes` and `base_requests` do what operators and their programs do.
* `modelled` uses every field of KV and Watch, and compares each response with a model.
"""
