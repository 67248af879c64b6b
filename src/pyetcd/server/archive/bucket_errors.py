"""Reads the errors of obstore, which has their cause only in the debug part of their text.

The text is never passed on whole: a server's answer may quote the access key, the query of a request for a
role holds a token, and members publish their last error.
"""

from __future__ import annotations

import re
from typing import Final

_STATUS: Final = re.compile(r"(?:non-2xx status code: |\(code: )(\d{3})")  # the second is of Azure's batches
_CODE: Final = re.compile(r"<Code>([\w.]+)</Code>")
_TIMEOUT: Final = r"kind: Timeout|TimedOut"
_UNREACHABLE: Final = r"dns error|kind: (ConnectionRefused|HostUnreachable|NetworkUnreachable)"
_WRONG_PROTOCOL: Final = r"InvalidCertificate|InvalidContentType|AlertReceived|Parse\(|kind: Builder"
_MALFORMED_JSON: Final = r"at line \d+ column \d+"
_OF_CREDENTIALS: Final = r"Token(Request|ResponseBody)|FederatedTokenFile|/latest/(api|meta-data)/"
_VALUES: Final = r"""\?\S+| ".*"| '.*'|:? \[\d+, .*"""  # a query, a quotation, or a list of bytes
_PASSING_STATUSES: Final = frozenset({408, 429, *range(500, 600)}) - {501, 505, 507}  # 507 is a full disk
_PASSING_CODES: Final = (
    *("ConditionalRequestConflict", "IncompleteBody", "OperationAborted", "RequestTimeout"),
    # AWS's services for roles and for a bucket's encryption send these with the status 400.
    *("IDPCommunicationError", "KMS.ThrottlingException", "Throttling", "ThrottlingException"),
)
_UPDATING: Final = 410  # from Azure's metadata service, for up to 70 seconds
_COLD_CODES: Final = ("InvalidObjectState", "BlobArchived", "BlobBeingRehydrated")
_BAD_NAME: Final = r'(?s)(?:EmptySegment|BadSegment) \{\s*path: ("(?:[^"\\]|\\.)*")'

_NAME_THE_AUTHORITY: Final = "name the authority's certificate with {variable}"
# The first pattern that matches gives the cause.
_CAUSES: Final = {
    _BAD_NAME: r"the name \1 cannot be listed; remove or rename what it stands for",
    _CODE.pattern: r"\1",
    r"\b(AADSTS\d+)": r"\1",
    r"(?:non-2xx status code: |\(code: )(\d+[\w ]*)": r"the server answered \1",
    r"BareRedirect": "the bucket is in another region; set the option region",
    r"No CA certificates": f"this system has no root certificates; install them, or {_NAME_THE_AUTHORITY}",
    r"UnknownIssuer": f"the server's certificate is from an unknown authority; {_NAME_THE_AUTHORITY}",
    r"NotValidForName": "the server's certificate is for another name",
    r"InvalidCertificate\(\s*(?:Other\(\s*OtherError\(\s*)?(\w+?)(?:Context)?\b": (
        r"the server's certificate is invalid (\1)"
    ),
    r"InvalidContentType": "the server does not speak TLS; try an endpoint with http://",
    r"AlertReceived\(\s*(\w+)": r"the server refused the TLS handshake (\1)",
    r"dns error": "the server's name cannot be resolved",
    _TIMEOUT: "the server did not answer in time",
    r"Parse\(": "the server did not answer in HTTP; it may need an endpoint with https://",
    r"(?s)http://.*(?:ConnectionReset|IncompleteMessage)": (
        "the server closed the connection; if it always does, it may need an endpoint with https://"
    ),
    r'message: "([^"]+)"': r"\1",  # the system's text, such as "Connection refused"
    r"IncompleteMessage|IncompleteBody|UnexpectedEof": "the server closed the connection",
    # The library would quote the value in these.
    r"Error reading pem file": "the private key is not in PEM; check its line breaks",
    r"Failed to read (EKS )?token file": "cannot read the file of the role's token",
    r"DecodeCredentials": "the credentials lack a field, or one has the wrong type",
    _MALFORMED_JSON: "the answer of the service for credentials holds no token",
}


def cause_of(error: Exception, authority_variable: str = "AWS_CA_BUNDLE") -> str:
    """Return a short cause of the error that is safe to publish."""
    text = str(error)
    start = "cannot get credentials: " if re.search(_OF_CREDENTIALS, text) else ""
    for pattern, cause in _CAUSES.items():
        match = re.search(pattern, text)
        if match:
            return start + match.expand(cause.format(variable=authority_variable))
    return start + re.sub(_VALUES, "", text.partition("\n")[0])


def status_of(error: Exception) -> int:
    """Return the HTTP status of the server's answer, or 0 if there was none."""
    match = _STATUS.search(str(error))
    return int(match[1]) if match else 0


def _code_of(error: Exception) -> str:
    match = _CODE.search(str(error))
    return match[1] if match else ""


def is_missing(error: Exception) -> bool:
    """Return whether the store says that an object is absent.

    Any other 404 is about the bucket, or comes from a proxy that has lost its server.
    """
    if not isinstance(error, FileNotFoundError):
        return False
    return _code_of(error) in ("NoSuchKey", "BlobNotFound") or "DeleteFailed" in str(error)


def is_cold(error: Exception) -> bool:
    """Return whether an object is in a storage class from which it must be fetched back before a read."""
    return _code_of(error) in _COLD_CODES


def is_denied(error: Exception) -> bool:
    """Return whether S3 has denied access, which some servers also say of an absent object."""
    return _code_of(error) == "AccessDenied" and not re.search(_OF_CREDENTIALS, str(error))


def is_protected(error: Exception) -> bool:
    """Return whether the refusal of a removal may concern only its object. Each server has its own codes."""
    is_refusal = status_of(error) in (400, 403, 409, 412) and not may_pass(error)
    return is_refusal and not re.search(_OF_CREDENTIALS, str(error))


def is_bad_name(error: Exception) -> bool:
    """Return whether a listing has failed at a name that the library does not accept, such as `a//b`."""
    return bool(re.search(_BAD_NAME, str(error)))


def is_identity_lagging(error: Exception) -> bool:
    """Return whether a service for credentials gave an answer that its cloud asks clients to retry briefly.

    The same answers come for good if an identity is wrong, so they do not count for `may_pass`.
    """
    is_from_azure = "MicrosoftAzure" in str(error) and bool(re.search(_OF_CREDENTIALS, str(error)))
    return (is_from_azure and status_of(error) == 404) or _code_of(error) == "InvalidIdentityToken"


def is_timeout(error: Exception) -> bool:
    return not status_of(error) and bool(re.search(_TIMEOUT, str(error)))


def is_unreachable(error: Exception) -> bool:
    """Return whether the server's name does not resolve, or nothing listens there."""
    return bool(re.search(_UNREACHABLE, str(error)))


def may_pass(error: Exception) -> bool:
    """Return whether the same request may succeed later, though nobody changes a setting."""
    status = status_of(error)
    if status == _UPDATING:
        return bool(re.search(_OF_CREDENTIALS, str(error)))
    if status:
        return status in _PASSING_STATUSES or _code_of(error) in _PASSING_CODES
    return "HttpError" in str(error) and not re.search(f"{_WRONG_PROTOCOL}|{_MALFORMED_JSON}", str(error))
