"""The client port. Start at `server`, which lists services and interceptors, and `routes`."""
