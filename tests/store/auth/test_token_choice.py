"""`--auth-token` chooses the kind of token."""

from __future__ import annotations

import random

import pytest

from pyetcd.base import logs
from pyetcd.proto import errors
from pyetcd.store.auth.provider import make_tokens
from pyetcd.store.auth.signing import signer
from pyetcd.store.auth.token_form import encoded
from pyetcd.store.auth.tokens import INVALID_OPTIONS, BadTokenOptions, Tokens

SIGNED = "jwt,sign-method=HS256,priv-key=secret"


def made(text: str) -> Tokens:
    tokens = make_tokens(text, 300, lambda: 0.0, lambda: 1e9, random.Random(1), str.encode)
    tokens.enable()
    return tokens


@pytest.mark.parametrize(("text", "outlives_its_member"), [("simple", False), (SIGNED, True)])
def test_only_a_signed_token_outlives_the_member_that_issued_it(text: str, outlives_its_member: bool) -> None:
    tokens = made(text)
    token = tokens.assign("alice", 1, tokens.prefix(), 7, True)
    assert tokens.caller(token, 1) is not None
    assert (made(text).caller(token, 1) is not None) == outlives_its_member


@pytest.mark.parametrize(("option", "flag", "seconds"), [("", 3, 3), ("", 0, 300), (",ttl=1m", 3, 60)])
def test_a_signed_token_lasts_as_long_as_its_option_or_else_the_flag_says(
    option: str, flag: int, seconds: int
) -> None:
    now = 1e9
    tokens = make_tokens(SIGNED + option, flag, lambda: 0.0, lambda: now, random.Random(1), str.encode)
    token = tokens.assign("alice", 1, "", 7, True)
    now += seconds - 1
    assert tokens.caller(token, 1) is not None
    now += 2
    assert tokens.caller(token, 1) is None


def test_without_a_kind_no_token_is_issued() -> None:
    with pytest.raises(errors.AUTH_FAILED):
        made("").assign("alice", 1, "", 7, True)


@pytest.mark.parametrize(
    ("text", "why"),
    [
        (SIGNED.replace("jwt", "other"), INVALID_OPTIONS),
        ("simple,a", INVALID_OPTIONS),
        ("simple,a=1=2", INVALID_OPTIONS),
        ("simple,a=1,a=2", INVALID_OPTIONS),
        ("jwt,sign-method=none", "unsupported signing method"),
    ],
)
def test_an_unknown_kind_a_malformed_option_or_no_signature_is_refused(text: str, why: str) -> None:
    with pytest.raises(BadTokenOptions, match=why):
        made(text)


def test_only_the_options_that_are_unknown_draw_a_warning(capfd: pytest.CaptureFixture[str]) -> None:
    made(f"{SIGNED},tll=5m")
    logs.flush()
    assert '"keys":["tll"]' in capfd.readouterr().err


def test_a_time_of_zero_in_a_signed_token_counts_as_none() -> None:
    token = encoded("HS256", {"username": "alice", "revision": 1, "exp": 0}, signer("HS256", b"secret", b""))
    assert made(SIGNED).caller(token, 1) is not None
