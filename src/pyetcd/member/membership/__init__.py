"""Changes the member list and the cluster's version. Start at `reconfigure`."""
