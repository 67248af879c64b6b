"""Finds the passwords in URLs, to hide or refuse them."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

_WITHOUT_SCHEME: Final = r"(?<![^,])(?![^,:]*(?:://|\bunixs?:))"  # where such an item of a list begins
_PASSWORD: Final = rf"(?:(?<=://)|{_WITHOUT_SCHEME})[^/?#,:]*:[^,]*@"  # with its user


def without_passwords(text: str) -> str:
    """Replace the user and the password of each URL in a text by stars. An endpoint may lack its scheme."""
    if "@" not in text:
        return text
    import re  # importing it slows the start of etcdctl

    return re.sub(_PASSWORD, "***@", text)


def password_refusal(name: str, urls: Iterable[str]) -> str:
    """Return why the URLs of the setting `name` are refused if one has a password, or else "".

    Logs, errors and the member list show URLs.
    """
    if any(without_passwords(url) != url for url in urls):
        return (
            f"{name} has a password, which would be shown and never used: remove what stands before the host"
        )
    return ""
