"""The archive's errors. Each text is a complete message for the operator."""


class ArchiveError(Exception):
    """The archive cannot do what was asked."""


class Unusable(ArchiveError):
    """One object cannot be read. Work that does not need it goes on without it."""


class Cold(Unusable):
    """An object is in a storage class that cannot be read, such as Glacier. It may well be sound."""


class Damaged(Unusable):
    """An object is incomplete, or has changed since it was written."""


class Missing(Damaged):
    """An object does not exist."""


class Unreadable(ArchiveError):
    """A sound object needs another key, or a later release."""


class Unlistable(ArchiveError):
    """The library for buckets has rejected a listing, because of a foreign name in it."""


class Taken(ArchiveError):
    """An object was not written, because its name exists."""


class Protected(ArchiveError):
    """The store refuses to remove an object, as under a lock or a hold. It may still remove others."""


class Unavailable(ArchiveError):
    """The store throttles, fails or does not answer, and that may pass. A write may have taken effect."""
