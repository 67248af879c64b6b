"""The clients' retry rules, checked against every error that the server can return."""

from pyetcd.base.runtime import version
from pyetcd.proto import errors, retries

KNOWN = errors.KnownError.__subclasses__()


def resent(*, reads: bool, skip_learners: bool = False) -> set[type[errors.KnownError]]:
    return {
        error
        for error in KNOWN
        if retries.may_resend(
            error.code, error.message, reads=reads, unsent=False, skip_learners=skip_learners
        )
    }


def test_a_write_that_has_left_is_resent_only_after_a_learner_refused_it() -> None:
    assert not resent(reads=False)
    (refusal,) = resent(reads=False, skip_learners=True)
    assert refusal.message == "etcdserver: rpc not supported for learner"


def test_only_the_wire_can_say_that_a_write_has_not_left() -> None:
    text = 'connection error: desc = "transport: Error while dialing"'
    assert retries.may_resend(errors.UNAVAILABLE, text, reads=False, unsent=True)
    assert not retries.may_resend(errors.UNAVAILABLE, text, reads=False, unsent=False)


def test_a_read_is_resent_while_the_server_is_unavailable() -> None:
    assert resent(reads=True) == {error for error in KNOWN if error.code == errors.UNAVAILABLE}


def test_credentials_are_stale_after_the_errors_that_say_so() -> None:
    stale = {error for error in KNOWN if retries.credentials_are_stale(error.message)}
    assert stale == {errors.INVALID_AUTH_TOKEN, errors.AUTH_OLD_REVISION}
    assert retries.credentials_are_stale(errors.USER_EMPTY.message, can_log_in=True)


def test_constants_that_are_repeated_to_save_imports_agree_with_their_sources() -> None:
    assert (retries.INTERNAL, retries.UNAVAILABLE) == (errors.INTERNAL, errors.UNAVAILABLE)
    assert errors.AUTH_NOT_ENABLED.message == retries.AUTH_NOT_ENABLED
    assert retries.API_VERSION == version.API_VERSION
