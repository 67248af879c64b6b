"""Finds each cloud's server and credentials, from a location's options and the cloud's usual variables.

Left to itself, the library tries one source of credentials after another, and ends at the machine's metadata
service. So the source is chosen here, by the same rules for every cloud:

* Keys in the environment come first. Without them, only `credentials=role` lets the platform be asked.
* An identity that is configured only in part, or in a way that the library lacks, is refused. The library
  would pass over it, and sign as the machine.
* A credential goes only to its own cloud. If the settings leave open which that is, they are refused.
* No error quotes a variable that may hold a secret.
"""

from __future__ import annotations

import base64
import json
import os
import re
from collections.abc import Callable, Mapping, Sequence
from typing import TYPE_CHECKING, Final, NamedTuple
from urllib.parse import parse_qsl, urlsplit

from obstore.store import AzureStore, GCSStore, S3Store

from pyetcd.server.archive.errors import ArchiveError
from pyetcd.server.archive.variables import set_variables, variable

if TYPE_CHECKING:
    from obstore.store import ClientConfig

Config = dict[str, str | bool]  # the library's types lack several settings that it takes

_HOST: Final = r"([\w.-]+|\[[0-9a-fA-F:]+\])(:\d{1,5})?"
_ENDPOINT: Final = re.compile(rf"https?://{_HOST}(/[\w./-]*)?", re.ASCII)
# AWS's partitions outside amazonaws.com, which the library does not know, by how their regions begin.
_AWS_DOMAINS: Final = {
    "cn-": "amazonaws.com.cn",
    "eusc-": "amazonaws.eu",
    "eu-isoe-": "cloud.adc-e.uk",
    "us-iso-": "c2s.ic.gov",
    "us-isob-": "sc2s.sgov.gov",
    "us-isof-": "csp.hci.ic.gov",
}
_AZURE_AUTHORITIES: Final = ("", "login.microsoftonline.com", "login.windows.net")  # of the public cloud
_AZURE_SOVEREIGN_DOMAINS: Final = (".usgovcloudapi.net", ".chinacloudapi.cn")
_GOOGLE_FILES: Final = (
    "GOOGLE_APPLICATION_CREDENTIALS",
    "GOOGLE_SERVICE_ACCOUNT",
    "GOOGLE_SERVICE_ACCOUNT_PATH",
)
_GOOGLE_SOURCES: Final = (*_GOOGLE_FILES, "GOOGLE_SERVICE_ACCOUNT_KEY", "GOOGLE_BEARER_TOKEN")


class Access(NamedTuple):
    """The library's settings for one location."""

    config: Config
    endpoint: str  # empty for the cloud's own
    fetches_tokens: bool
    authorities: bytes = b""  # in PEM, trusted besides the system's
    hidden_variables: Sequence[str] = ()  # the library would prefer them to `config`

    def client_options(self) -> ClientConfig:
        is_plain = self.endpoint.startswith("http:")
        options: ClientConfig = {"allow_http": is_plain}
        if is_plain and not self.fetches_tokens:
            # No request uses TLS, but otherwise the library insists on the system's root certificates.
            options["allow_invalid_certificates"] = True
        if self.authorities:
            options["root_certificate"] = self.authorities
        return options


def _options(query: str, cloud: str, **forms: str) -> dict[str, str]:
    """Parse a location's query. `forms` has the cloud's options beside `endpoint` and `credentials`."""
    forms = {"endpoint": "URL", **forms}
    options = dict(parse_qsl(query, keep_blank_values=True))
    if options.keys() - {*forms, "credentials"} or options.get("credentials", "") not in ("", "role"):
        listed = ", ".join(f"{name}={form}" for name, form in forms.items())
        raise ArchiveError(f"the options of a location in {cloud} are {listed} and credentials=role")
    return options


def _checked_url(url: str, what: str) -> str:
    if url and not _ENDPOINT.fullmatch(url):
        raise ArchiveError(f"{what} must have the form https://HOST[:PORT] or http://HOST[:PORT]")
    return url.rstrip("/")


def _require(*names: str) -> None:
    """Raise ArchiveError unless all these variables are set. The first is known to be."""
    absent = [name for name in names if not variable(name)]
    if absent:
        raise ArchiveError(f"{names[0]} is set, but the archive also needs {' and '.join(absent)}")


def _refuse(*names: str) -> None:
    """Raise ArchiveError if one of these variables is set."""
    for name in set_variables(*names):
        raise ArchiveError(f"the archive cannot use {name}, and will not sign as the machine instead")


def _refuse_if_disabled(name: str) -> None:
    if variable(name).lower() == "true":
        raise ArchiveError(f"credentials=role finds only the machine's identity, which {name} forbids")


def _read_file(path: str, what: str) -> bytes:
    try:
        with open(path, "rb") as file:
            return file.read()
    except OSError as error:
        raise ArchiveError(f"cannot read {what}: {error.strerror}") from None


# S3


def _aws_access(query: str) -> Access:
    options = _options(query, "S3", region="NAME")
    # Buckets with Object Lock require a checksum. Not all servers can delete in bulk.
    config: Config = {"checksum_algorithm": "SHA256", "disable_bulk_delete": True}
    endpoint = options.get("endpoint", variable("AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL"))
    endpoint = _checked_url(endpoint, "the S3 endpoint")
    if endpoint:  # the library prefers the second setting, and would take it from the environment
        config |= {"endpoint": endpoint, "aws_endpoint_url_s3": endpoint}
    region = options.get("region") or variable("AWS_REGION", "AWS_DEFAULT_REGION")
    if region:
        if not re.fullmatch(r"[\w.-]+", region, re.ASCII):
            raise ArchiveError("an S3 region is a name such as eu-west-1")
        config = {**_aws_partition(region), **config, "region": region}
    keys = _aws_keys()
    if not keys and not options.get("credentials"):
        raise ArchiveError(
            "an archive in S3 needs AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, "
            "or the option credentials=role"
        )
    if not keys and not region and variable("AWS_ROLE_ARN").startswith("arn:aws-"):
        raise ArchiveError("AWS_ROLE_ARN is outside AWS's public cloud, so the archive needs AWS_REGION")
    config |= keys or _aws_role()
    authorities = b"" if keys and endpoint.startswith("http:") else _aws_authorities()
    return Access(config, str(config.get("endpoint", "")), fetches_tokens=not keys, authorities=authorities)


def _aws_partition(region: str) -> Config:
    """Return the addresses of S3 and STS in a region of another partition, unless the user names them."""
    config: Config = {}
    for start, domain in _AWS_DOMAINS.items():
        if region.startswith(start):
            if not variable("AWS_ENDPOINT"):  # the library reads that name too
                config["endpoint"] = f"https://s3.{region}.{domain}"
            if not variable("AWS_ENDPOINT_URL_STS"):
                config["endpoint_url_sts"] = f"https://sts.{region}.{domain}"
    return config


def _aws_keys() -> Config:
    key = variable("AWS_ACCESS_KEY_ID")
    secret = variable("AWS_SECRET_ACCESS_KEY")
    if not (key and secret):
        return {}
    config: Config = {"access_key_id": key, "secret_access_key": secret}
    if token := variable("AWS_SESSION_TOKEN"):
        config["session_token"] = token
    return config


def _aws_role() -> Config:
    """Check that the library will find the configured role. It tries these sources in this order."""
    if variable("AWS_WEB_IDENTITY_TOKEN_FILE"):
        _require("AWS_WEB_IDENTITY_TOKEN_FILE", "AWS_ROLE_ARN")
    elif variable("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI"):
        pass
    elif variable("AWS_CONTAINER_CREDENTIALS_FULL_URI"):
        _require("AWS_CONTAINER_CREDENTIALS_FULL_URI", "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE")
    elif variable("AWS_ROLE_ARN"):
        _require("AWS_ROLE_ARN", "AWS_WEB_IDENTITY_TOKEN_FILE")
    else:
        _refuse("AWS_PROFILE", "AWS_SHARED_CREDENTIALS_FILE")
        if variable("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE"):
            _require("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", "AWS_CONTAINER_CREDENTIALS_FULL_URI")
        _refuse_if_disabled("AWS_EC2_METADATA_DISABLED")
        name = "AWS_EC2_METADATA_SERVICE_ENDPOINT"
        if service := _checked_url(variable(name), name):
            return {"metadata_endpoint": service}
    return {}


def _aws_authorities() -> bytes:
    path = variable("AWS_CA_BUNDLE")
    if not path:
        return b""
    bundle = _read_file(path, f"AWS_CA_BUNDLE {path}")
    if b"-----BEGIN CERTIFICATE-----" not in bundle:
        raise ArchiveError(f"AWS_CA_BUNDLE {path} holds no certificate in PEM")
    return bundle


# Azure


def _azure_access(query: str) -> Access:
    options = _options(query, "Azure", account="NAME")
    connection = _azure_connection()
    account = options.get("account") or connection.get("accountname")
    account = account or variable("AZURE_STORAGE_ACCOUNT", "AZURE_STORAGE_ACCOUNT_NAME")
    if not re.fullmatch(r"[a-z0-9]+", account):
        raise ArchiveError(
            "an archive in Azure needs the storage account's name, of small letters and digits, "
            "in the option account or in AZURE_STORAGE_ACCOUNT"
        )
    if connection.get("accountname", account) != account:
        raise ArchiveError(f"AZURE_STORAGE_CONNECTION_STRING is for another account than {account}")
    endpoint = options.get("endpoint") or connection.get("blobendpoint")
    endpoint = endpoint or variable("AZURE_STORAGE_SERVICE_ENDPOINT", "AZURE_STORAGE_ENDPOINT")
    authority = urlsplit(variable("AZURE_AUTHORITY_HOST")).hostname or ""
    if not endpoint and not connection and authority not in _AZURE_AUTHORITIES:
        raise ArchiveError(
            "AZURE_AUTHORITY_HOST is outside Azure's public cloud, so the archive needs the option endpoint"
        )
    endpoint = endpoint or f"https://{account}.blob.{connection.get('endpointsuffix', 'core.windows.net')}"
    endpoint = _checked_url(endpoint, "the Azure endpoint")
    keys = _azure_keys(connection)
    config = keys or _azure_identity(may_use_role=bool(options.get("credentials")))
    is_sovereign = (urlsplit(endpoint).hostname or "").endswith(_AZURE_SOVEREIGN_DOMAINS)
    if is_sovereign and not authority and config["credential_type"] in ("client_secret", "workload_identity"):
        raise ArchiveError("the endpoint is outside Azure's public cloud, so set AZURE_AUTHORITY_HOST")
    config |= {"account_name": account, "endpoint": endpoint, "use_emulator": False, "skip_signature": False}
    hidden = ["IDENTITY_ENDPOINT"]  # `config` has it, unless it is empty
    if variable("AZURE_CLIENT_ID"):
        hidden += ["AZURE_OBJECT_ID", "AZURE_MSI_RESOURCE_ID"]
    return Access(config, endpoint, fetches_tokens=not keys, hidden_variables=hidden)


def _azure_connection() -> dict[str, str]:
    """Return the fields of the connection string, by their names in lower case."""
    text = variable("AZURE_STORAGE_CONNECTION_STRING")
    pairs = (field.partition("=") for field in text.split(";"))
    fields = {name.strip().lower(): value.strip() for name, _, value in pairs if value.strip()}
    if text and not fields.keys() & {"accountkey", "sharedaccesssignature"}:
        raise ArchiveError("AZURE_STORAGE_CONNECTION_STRING has no AccountKey and no SharedAccessSignature")
    if "accountname" not in fields and "blobendpoint" in fields:  # as the portal gives it with a signature
        url = urlsplit(_checked_url(fields["blobendpoint"], "the Azure endpoint"))
        fields["accountname"] = url.path.strip("/") or url.netloc.partition(".")[0]
    return fields


def _azure_keys(connection: Mapping[str, str]) -> Config:
    """Return the settings for an account key or a shared access signature, if there is one."""
    if connection:
        key = connection.get("accountkey", "")
        signature = connection.get("sharedaccesssignature", "")
    else:
        key = variable("AZURE_STORAGE_KEY", "AZURE_STORAGE_ACCOUNT_KEY", "AZURE_STORAGE_ACCESS_KEY")
        signature = variable("AZURE_STORAGE_SAS_TOKEN", "AZURE_STORAGE_SAS_KEY")
    if key:
        try:
            base64.b64decode(key, validate=True)
        except ValueError:
            raise ArchiveError("the Azure account key is not in base64") from None
        return {"credential_type": "access_key", "account_key": key}
    if signature:
        return {"credential_type": "sas_token", "sas_key": signature}
    return {}


def _azure_identity(*, may_use_role: bool) -> Config:
    """Return the settings for a service principal, a workload identity or a managed identity."""
    config: Config = {}
    for name in set_variables("AZURE_CLIENT_ID", "AZURE_TENANT_ID", "AZURE_CLIENT_SECRET"):
        config[name.lower()] = variable(name)
    if not re.fullmatch(r"[\w.-]*", variable("AZURE_TENANT_ID"), re.ASCII):
        raise ArchiveError("AZURE_TENANT_ID must be a tenant's ID or domain")
    if authority := _checked_url(variable("AZURE_AUTHORITY_HOST"), "AZURE_AUTHORITY_HOST"):
        config["authority_host"] = authority
    if variable("AZURE_CLIENT_SECRET"):
        _require("AZURE_CLIENT_SECRET", "AZURE_CLIENT_ID", "AZURE_TENANT_ID")
        return config | {"credential_type": "client_secret"}
    if not may_use_role:
        raise ArchiveError(
            "an archive in Azure needs AZURE_STORAGE_KEY, AZURE_STORAGE_SAS_TOKEN, "
            "AZURE_STORAGE_CONNECTION_STRING or AZURE_CLIENT_SECRET, or the option credentials=role"
        )
    if variable("AZURE_FEDERATED_TOKEN_FILE"):
        _require("AZURE_FEDERATED_TOKEN_FILE", "AZURE_CLIENT_ID", "AZURE_TENANT_ID")
        return config | {"credential_type": "workload_identity"}
    _refuse("AZURE_CLIENT_CERTIFICATE_PATH", "AZURE_USERNAME", "AZURE_POD_IDENTITY_AUTHORITY_HOST")
    _refuse("AZURE_STORAGE_TOKEN", "AZURE_STORAGE_MASTER_KEY", "AZURE_STORAGE_CLIENT_SECRET")
    if service := _checked_url(variable("IDENTITY_ENDPOINT"), "IDENTITY_ENDPOINT"):
        config["msi_endpoint"] = service
    else:
        _refuse("MSI_ENDPOINT")
    return config | {"credential_type": "managed_identity"}


# Google's cloud


def _google_access(query: str) -> Access:
    options = _options(query, "Google's cloud")
    endpoint = options.get("endpoint") or variable("STORAGE_EMULATOR_HOST", "GOOGLE_BASE_URL")
    endpoint = _checked_url(endpoint, "the Google endpoint")
    hidden = ["SERVICE_ACCOUNT", *_GOOGLE_SOURCES]
    match set_variables(*_GOOGLE_SOURCES):
        case [first, second, *_]:
            raise ArchiveError(f"both {first} and {second} are set; the archive needs one identity")
        case [source]:
            config = _google_keys(source)
        case _ if options.get("credentials"):
            config = {}
            _prepare_google_metadata()
            hidden.append("HOME")  # the library would prefer a person's login with gcloud
        case _:
            raise ArchiveError(
                "an archive in Google's cloud needs GOOGLE_APPLICATION_CREDENTIALS "
                "or GOOGLE_SERVICE_ACCOUNT_KEY, or the option credentials=role"
            )
    fetches_tokens = not config or "application_credentials" in config
    config |= {"base_url": endpoint or _google_storage(config), "skip_signature": False}
    return Access(config, endpoint, fetches_tokens, hidden_variables=hidden)


def _google_storage(config: Config) -> str:
    """Return the endpoint in the cloud to which the credentials belong, which Google calls their universe."""
    key = json.loads(str(config.get("service_account_key", "{}")))
    universe = key.get("universe_domain") or variable("GOOGLE_CLOUD_UNIVERSE_DOMAIN") or "googleapis.com"
    if universe != "googleapis.com" and "application_credentials" in config:
        raise ArchiveError("the archive renews a user's login only in Google's public cloud; use a key")
    return _checked_url(f"https://storage.{universe}", "the storage of Google's universe domain")


def _google_keys(source: str) -> Config:
    """Return the settings for the token, the key or the key file in the variable `source`."""
    if source == "GOOGLE_BEARER_TOKEN":
        return {"bearer_token": variable(source)}
    value = os.environ[source].strip()
    text = _read_file(value, f"the file that {source} names") if source in _GOOGLE_FILES else value
    try:
        key = {**json.loads(text)}
    except ValueError, TypeError:
        raise ArchiveError(f"the credentials of {source} are not a JSON object") from None
    if "private_key" in key:
        return {"service_account_key": json.dumps(key)}
    if key.get("type") == "authorized_user" and source in _GOOGLE_FILES:
        return {"application_credentials": value}
    raise ArchiveError(
        f"the credentials of {source} are neither a service account's key nor the file of a user's login; "
        "for another kind, put its access token into GOOGLE_BEARER_TOKEN instead"
    )


def _prepare_google_metadata() -> None:
    """Check the metadata service's address, and keep the library from turning to the machine's.

    It does that whenever the named host fails. It reads these variables for each token, so the change stays.
    """
    _refuse_if_disabled("NO_GCE_CHECK")
    for name in ("GCE_METADATA_HOST", "GCE_METADATA_ROOT", "GCE_METADATA_IP"):
        if name in os.environ:
            if not re.fullmatch(_HOST, os.environ[name], re.ASCII):
                raise ArchiveError(f"{name} must have the form HOST[:PORT], or be unset")
            os.environ.setdefault("GCE_METADATA_IP", os.environ[name])


class Cloud(NamedTuple):
    """What differs between the kinds of bucket."""

    client: Callable[..., S3Store | AzureStore | GCSStore]
    access: Callable[[str], Access]  # from a location's query; raises ArchiveError
    variable_prefix: str
    authority_variable: str  # names a file of certificates
    condition: str  # the header of a conditional write


CLOUDS: Final = {
    "s3": Cloud(S3Store, _aws_access, "AWS_", "AWS_CA_BUNDLE", "If-None-Match"),
    "az": Cloud(AzureStore, _azure_access, "AZURE_", "SSL_CERT_FILE", "If-None-Match"),
    "gs": Cloud(GCSStore, _google_access, "GOOGLE_", "SSL_CERT_FILE", "x-goog-if-generation-match"),
}
