"""The decisions of `incarnation_guard`: from the log, from peers' requests, and from their member lists."""
