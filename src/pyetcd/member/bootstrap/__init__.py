"""How a member starts: it finds its cluster, and opens or creates its data directory."""
