"""Checks a new password, and finds the passwords in URLs to hide or refuse them."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

_WITHOUT_SCHEME: Final = r"(?<![^,])(?![^,:]*(?:://|\bunixs?:))"  # where such an item of a list begins
_PASSWORD: Final = rf"(?:(?<=://)|{_WITHOUT_SCHEME})[^/?#,:]*:[^,]*@"  # with its user


def flaw_of(password: str) -> str:
    """Return why a new password is refused, as a sentence without its subject, or else "".

    A password must work wherever one is given, and a prompt reads one line without the blanks around it.
    """
    if not password:
        return "is empty"
    if "\n" in password or "\r" in password:
        return "has a line break"
    if password != password.strip():
        return "begins or ends with a blank, which a prompt would drop"
    return ""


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
