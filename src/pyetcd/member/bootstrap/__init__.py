"""How a member starts: it finds its cluster, and opens or creates its data directory.

Start at `opening`. Before a first start, `joining` asks the peers about the cluster.
"""
