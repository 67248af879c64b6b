"""The archive's errors. Each text is a complete message for the operator."""


class ArchiveError(Exception):
    """The archive cannot do what was asked."""


class Damaged(ArchiveError):
    """An object is incomplete, or has changed since it was written."""


class Missing(Damaged):
    """An object does not exist."""


class Unreadable(ArchiveError):
    """A sound object needs another key, or a later release."""


class Taken(ArchiveError):
    """An object was not written, because its name exists."""


class Unavailable(ArchiveError):
    """The store throttles, fails or does not answer, and that may pass. A write may have taken effect."""
