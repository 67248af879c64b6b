"""Tells a limit of the host on threads from a bug."""


def is_refused_thread(error: BaseException) -> bool:
    """Return whether Python has raised this error because it could not start a thread."""
    return isinstance(error, RuntimeError) and str(error) == "can't start new thread"
