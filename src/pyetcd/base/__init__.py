"""What every package may use: logs, metrics, Go's text forms, containers, quorums and the runtime."""
