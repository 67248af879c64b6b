"""Log rotation settings. etcd 3.7.4 accepts and refuses the same JSON."""

from __future__ import annotations

import pytest

from pyetcd.base.logs.files import Rotation
from pyetcd.config.checks import ConfigError
from pyetcd.config.rotation_config import rotation_of
from pyetcd.config.server_config import DEFAULT_LOG_ROTATION

DEFAULT = Rotation(max_megabytes=100, max_age_days=0, max_backups=0, local_time=False, compress=False)


@pytest.mark.parametrize("text", [DEFAULT_LOG_ROTATION, "{}", "null", '{"maxsize":null}', '{"other":[1,2]}'])
def test_what_is_not_given_has_its_default(text: str) -> None:
    assert rotation_of(text) == DEFAULT


def test_keys_may_be_in_any_case() -> None:
    given = '{"MaxSize":5,"MAXAGE":6,"maxBackups":7,"localTime":true,"compress":true}'
    expected = Rotation(max_megabytes=5, max_age_days=6, max_backups=7, local_time=True, compress=True)
    assert rotation_of(given) == expected


@pytest.mark.parametrize("text", ["", "{", '{"MaxSize":5} x', '{"maxsize":5, }', "{maxsize:5}", "'{}'"])
def test_invalid_json_is_refused(text: str) -> None:
    with pytest.raises(ConfigError, match=r"^improperly formatted log rotation config: .* column \d+"):
        rotation_of(text)


@pytest.mark.parametrize(
    ("text", "key"),
    [
        ("[]", "it"),
        ("5", "it"),
        ('{"maxsize":"x"}', "maxsize"),
        ('{"maxsize":1.5}', "maxsize"),
        ('{"maxsize":1e2}', "maxsize"),
        ('{"maxsize":NaN}', "maxsize"),
        ('{"MAXSIZE":{}}', "MAXSIZE"),
        ('{"maxbackups":true}', "maxbackups"),
        ('{"maxage":99999999999999999999}', "maxage"),
        ('{"localtime":"yes"}', "localtime"),
        ('{"compress":1}', "compress"),
        ('{"filename":5}', "filename"),
    ],
)
def test_what_does_not_fit_is_refused_with_its_key(text: str, key: str) -> None:
    with pytest.raises(ConfigError, match=f"^invalid log rotation config: {key} must be "):
        rotation_of(text)
