"""Names the cause of a failed S3 request, which obstore has only in the debug part of its error's text.

The text is never passed on whole: a server's answer may quote the access key, the query of a request for a
role holds a token, and members publish their last error.
"""

from __future__ import annotations

import re
from typing import Final

_NAME_THE_AUTHORITY: Final = "name the authority's certificate with AWS_CA_BUNDLE"
# The first pattern that matches gives the cause.
_CAUSES: Final = {
    r"<Code>(\w+)</Code>": r"\1",
    r"non-2xx status code: (\d+[\w ]*)": r"the server answered \1",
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
    r"kind: Timeout|TimedOut": "the server did not answer in time",
    r"(?s)http://.*(?:ConnectionReset|IncompleteMessage|Parse\()": (
        "the server did not answer in HTTP; it may need an endpoint with https://"
    ),
    r'message: "([^"]+)"': r"\1",  # the system's text, such as "Connection refused"
    r"IncompleteMessage|UnexpectedEof": "the server closed the connection",
}


def cause_of(error: Exception) -> str:
    """Return a short cause of the error that is safe to publish."""
    text = str(error)
    for pattern, cause in _CAUSES.items():
        match = re.search(pattern, text)
        if match:
            return match.expand(cause)
    return re.sub(r"\?\S+", "", text.partition("\n")[0])
