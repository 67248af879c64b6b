"""The setting of Python's cycle collector in a member's own process, and in etcdctl's."""

# With Python's threshold of 700, a put in a cluster costs 2% more CPU, and loading the modules a tenth more.
COLLECTED_AFTER = 20_000
