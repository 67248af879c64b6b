"""Users, certificates, environment variables and DNS discovery."""

import asyncio
import os
import pickle
from contextlib import closing, suppress
from importlib import import_module
from unittest.mock import Mock

import pytest

import pyetcd
from pyetcd.client.policy import HAS_QUORUM
from pyetcd.client.txn import missing, put, when
from pyetcd.net import dns
from pyetcd.testing import Server
from tests.client.client_harness import (
    PATIENCE,
    FaultyEndpoint,
    backed_up,
    only_pyetcd,
    until_unavailable_says,
)
from tests.interop.servers import Etcd, RealEtcd
from tests.support.certificates import Form, issue
from tests.support.ports import free_port
from tests.support.waiting import until


@pytest.fixture(autouse=True)
def no_variables(monkeypatch):
    for name in [name for name in os.environ if name.startswith("ETCDCTL_")]:
        monkeypatch.delenv(name)


@pytest.fixture
def root(server, other, connect):
    """A client that was connected before authentication was enabled. The user `app` may use `app/`."""
    client = connect(server.client_url, user="root:se:cret")
    auth = client.auth
    assert not auth.enabled()
    for name, password in (("root", "se:cret"), ("app", "pw")):
        auth.add_user(name, password)
        auth.add_role(name)
        auth.grant_role(name, name)
    auth.grant_permission("app", "readwrite", "app/", prefix=True)
    auth.enable()
    yield client
    auth.disable()
    for name in ("root", "app"):
        auth.delete_user(name)
        auth.delete_role(name)


def test_users_and_roles_are_administered(root, other):
    auth = root.auth
    assert auth.users() == auth.roles() == ["app", "root"]
    assert (auth.enabled(), other.auth.enabled(), auth.roles_of("app")) == (True, True, ["app"])
    (permission,) = auth.permissions("app")
    assert permission == ("readwrite", b"app/", b"app0")
    assert [permission.covers(key) for key in ("app", "app/x", "app0")] == [False, True, False]
    auth.revoke_permission("app", permission.key, end=permission.end)
    auth.revoke_role("app", "app")
    assert auth.permissions("app") == auth.roles_of("app") == []
    assert b"".join(root.maintenance.snapshot())


@only_pyetcd
def test_a_user_without_a_password_is_refused_one(root, connect, server):
    root.auth.add_user("certified", None)
    with pytest.raises(pyetcd.PermissionDenied):
        connect(server.client_url, user="app:pw").auth.change_password("certified", "new")
    with pytest.raises(pyetcd.EtcdError, match="password was given for no password user"):
        root.auth.change_password("certified", "new")
    root.auth.delete_user("certified")


def test_calls_and_watches_renew_their_token(root, connect, relay):
    app = connect(relay.url, user="app", password="pw")
    watch = app.watch("app/k")
    root.auth.change_password("app", "pw")  # invalidates the user's tokens
    relay.cut()
    root.put("app/k", "1")
    assert next(watch).text == "1"
    root.auth.change_password("app", "pw")
    app.put("app/k", "2")
    with app.lock("app/lock", ttl=600):
        assert app.get("app/k").version == 2


def end_tokens(root):
    """Unlike a new password, this ends no stream."""
    root.auth.disable()
    root.auth.enable()


def test_mirrors_and_registrations_outlast_a_lost_permission(root, connect, relay, caplog, monkeypatch):
    for kind in ("aio", "blocking"):
        monkeypatch.setattr(f"pyetcd.client.{kind}.feed.REFUSED_PAUSE_SECONDS", 0.05)
    app = connect(relay.url, user="app:pw")
    for start in (app.mirror, lambda key: app.register(key, "v")):
        with pytest.raises(pyetcd.PermissionDenied):
            start("secret")
    with app.mirror("app/") as mirror, app.register("app/k", "v", ttl=600):
        root.auth.revoke_role("app", "app")
        relay.cut()  # Go etcd checks only new watches
        until(lambda: caplog.text.count("keeps trying: etcdserver: permission denied") == 2)
        assert not mirror.connected
        revision = root.delete("app/k").revision
        root.auth.grant_role("app", "app")
        assert mirror.wait_revision(revision + 1, PATIENCE)
        assert mirror.get_text("app/k") == "v"
        assert mirror.wait_revision(root.put("secret", "v").revision, PATIENCE)


def test_a_token_from_before_a_restore_is_replaced(root, connect, server, tmp_path):
    root.put("app/color", "saved")
    restore = backed_up(server, tmp_path)
    root.get("k")
    for _ in range(50):  # a simple token names the log index of its login
        root.put("app/color", "lost")
    reader, hasty, follower, member = (
        connect(server.client_url, user="app:pw", timeout=10 * PATIENCE, failover_timeout=0.2)
        for _ in range(4)
    )
    assert reader.get_text("app/color") == hasty.get_text("app/color") == "lost"
    mirror, _ = follower.mirror("app/"), member.register("app/k", "v", ttl=600)
    restore()
    assert reader.get_text("app/color", timeout=PATIENCE) == "saved"
    until(lambda: (mirror.get_text("app/color"), mirror.get_text("app/k")) == ("saved", "v"))

    def reads_in_haste():
        with suppress(pyetcd.Unavailable):
            return hasty.get("app/k", timeout=0.1)

    until(reads_in_haste)


@only_pyetcd
def test_a_silent_member_costs_no_login(root, connect, relay):
    password = Mock(return_value="pw")
    app = connect(relay.url, user="app", password=lambda: password(), failover_timeout=0.05)
    app.get("app/k")
    relay.silent = True
    with pytest.raises(pyetcd.Unavailable):
        app.get("app/k", timeout=0.3)
    relay.silent = False
    relay.cut()
    app.get("app/k")
    assert password.call_count == 1


def test_a_stream_whose_token_has_expired_still_learns_its_progress(root, connect, server, monkeypatch):
    for kind in ("aio", "blocking"):
        monkeypatch.setattr(f"pyetcd.client.{kind}.watch_stream.PROGRESS_SECONDS", 10 * PATIENCE)
    mirror = connect(server.client_url, user="app:pw").mirror("app/")
    end_tokens(root)
    assert mirror.wait_revision(root.put("other", "v").revision, PATIENCE)
    is_recent = not root.maintenance.status().version.startswith("3.5.")
    assert mirror._updater._feed._subscription.stream._progress_is_safe is is_recent


def test_a_password_function_is_asked_at_each_login_and_may_fail(root, connect, relay):
    password = Mock(side_effect=["pw", OSError("the vault is away"), "new"])
    watch = connect(relay.url, user="app", password=lambda: password()).watch("app/k")
    root.auth.change_password("app", "new")
    relay.cut()
    root.put("app/k", "1")
    assert next(watch).text == "1"
    assert password.call_count == 3
    with pytest.raises(pyetcd.AuthenticationFailed, match="must return a str, not bytes"):
        connect(relay.url, user="app", password=lambda: b"new").get("app/k")


@only_pyetcd
def test_a_password_may_be_a_coroutine_function_only_with_asyncio(root, server):
    async def password():
        return "pw"

    client = pyetcd.connect_async(server.client_url, user="app", password=password, timeout=PATIENCE)
    assert asyncio.run(client.count("app/")) == 0
    with pytest.raises(TypeError, match="only with asyncio"):
        pyetcd.connect(server.client_url, user="app", password=password)


@only_pyetcd
def test_a_pickled_client_logs_in_by_itself(root, server):
    with pyetcd.connect(server.client_url, user="app:pw", tls=True, timeout=PATIENCE) as client:
        pickled = pickle.dumps(client)
        for resource in (client.lease(600), client.watch("app/k")):
            with pytest.raises(TypeError, match="cannot pickle a"):
                pickle.dumps(resource)
    with pickle.loads(pickled) as copy:
        assert copy.count("app/") == 0


def test_missing_rights_and_wrong_credentials_raise(root, connect, server):
    app = connect(server.client_url, user="app:pw")
    for call in (app.get, app.delete, app.watch):
        with pytest.raises(pyetcd.PermissionDenied, match=r"user 'app' lacks .* on 'secret'") as raised:
            call("secret")
        assert raised.value.message == "etcdserver: permission denied"
    with pytest.raises(pyetcd.PermissionDenied, match=r"Txn on \['a', 'b'\), 'app/k', 'nested'"):
        app.txn(when(missing("a", prefix=True)).then(put("app/k", "v"), when().then(put("nested", "v"))))
    for options, words in [
        ({}, "user name is empty.*pass user and password"),
        ({"user": "app:pw\r"}, "ends with a line break"),
        ({"token": "stale.1"}, "invalid auth token"),
    ]:
        with pytest.raises(pyetcd.AuthenticationFailed, match=words):
            connect(server.client_url, **options).put("app/k", "v")


class SecureEtcd(Etcd):
    @property
    def client_url(self):
        return f"https://127.0.0.1:{self.port}"


class SecureRealEtcd(SecureEtcd, RealEtcd):
    pass


@pytest.fixture
def ca():
    return issue(Form("ca", authority=True))


@pytest.fixture
def secure(server, ca, tmp_path):
    """A server that demands client certificates."""
    own = issue(Form(hosts=["127.0.0.1"]), ca)
    flags = {"client_cert_auth": "true", **server.flags}
    for flag, pem in {"cert_file": own.pem, "key_file": own.key_pem, "trusted_ca_file": ca.pem}.items():
        flags[flag] = tmp_path / flag
        flags[flag].write_bytes(pem)
    if isinstance(server, RealEtcd):
        secure = SecureRealEtcd(server.executable, tmp_path, **flags)
    else:
        secure = SecureEtcd(tmp_path, **flags)
    with closing(secure):
        yield secure


@pytest.fixture
def client_of(secure, ca, connect):
    def with_certificate(name, endpoints=secure.client_url, **options):
        issued = issue(Form(name), ca)
        return connect(endpoints, cacert=ca.pem, cert=issued.pem, key=issued.key_pem, **options)

    return with_certificate


def test_a_client_with_a_certificate_acts_as_its_user_once_authentication_is_on(client_of):
    root, weak, strong = (
        client_of("root"),
        client_of("nobody", user="app:pw"),
        client_of("root", user="app:pw"),
    )
    for client in (weak, strong):
        with client.lock("job", ttl=600), client.watch("k") as watch:
            assert client.put("k", "v").revision == next(watch).revision
        assert (client.auth.token(), client.auth.enabled()) == ("", False)
        assert b"".join(client.maintenance.snapshot())
    for name in ("root", "app"):
        root.auth.add_user(name, "pw")
        root.auth.add_role(name)
        root.auth.grant_role(name, name)
    root.auth.grant_permission("app", "readwrite", "app/", prefix=True)
    root.auth.enable()
    weak.put("app/k", "v")
    takes_no_early_token = root.maintenance.status().version.startswith(("3.4.", "3.5."))
    for client in [weak] if takes_no_early_token else [weak, strong]:
        with pytest.raises(pyetcd.PermissionDenied, match="user 'app' lacks"):
            client.put("secret", "v")


def test_the_probes_of_a_client_with_a_certificate_and_a_user_log_no_error(secure, client_of, monkeypatch):
    def password():
        logins.append(None)
        return "pw"

    def note(probe):
        return lambda endpoint, kind, deadline: probes.append(kind) or probe(endpoint, kind, deadline)

    root, logins, probes = client_of("root"), [], []
    for name in ("root", "app"):
        root.auth.add_user(name, "pw")
        root.auth.add_role(name)
        root.auth.grant_role(name, name)
    root.auth.grant_permission("app", "readwrite", "app/", prefix=True)
    root.auth.enable()
    for kind in ("aio", "blocking"):
        endpoint = import_module(f"pyetcd.client.{kind}.balancer").Endpoint
        monkeypatch.setattr(endpoint, "probe", note(endpoint.probe))
        monkeypatch.setattr(f"pyetcd.client.{kind}.connection.QUIET_SECONDS", 0)  # a probe before each write
        monkeypatch.setattr(f"pyetcd.client.{kind}.watch_stream.PROGRESS_SECONDS", 3600)  # it would log in
    with closing(FaultyEndpoint(secure.port)) as relay:
        endpoints = [secure.client_url, f"https://{relay.url}"]
        with client_of("nobody", endpoints, user="app", password=password) as app, app.watch("app/k"):
            app.put("app/k", "v")
            until(lambda: probes.count(HAS_QUORUM) > 2)
            logins.clear()
            end_tokens(root)
            until(lambda: logins)
            app.put("app/k", "v")
    assert "cannot find a user" not in secure.printed.text()


def test_certificates_are_verified_and_read_again(connect, tmp_path):
    def save(name, issued, encoding="utf-8"):
        files = tmp_path / f"{name}.pem", tmp_path / f"{name}.key"
        for file, pem in zip(files, (issued.pem, issued.key_pem), strict=True):
            file.write_text(pem.decode(), encoding, newline="\r\n")
        return files

    ca, stranger = (issue(Form(name, authority=True)) for name in ("ca", "stranger"))
    cert, key = save("server", issue(Form(hosts=["127.0.0.1"]), ca))
    flags = {"cert_file": cert, "key_file": key, "trusted_ca_file": save("ca", ca)[0]}
    with closing(SecureEtcd(tmp_path, client_cert_auth="true", unsafe_no_fsync="true", **flags)) as server:
        with pytest.raises(pyetcd.Unavailable, match="unknown authority"):
            connect(server.client_url, cacert=stranger.pem, timeout=PATIENCE * 10).put("k", "v")
        plain = connect(f"127.0.0.1:{server.port}", timeout=0.2)
        until_unavailable_says("may expect TLS", plain.get)
        cert, key = save("client", issue(Form(), stranger))
        client = connect(f"127.0.0.1:{server.port}", cacert=ca.pem, cert=cert, key=key)
        with pytest.raises(pyetcd.Unavailable):
            client.put("k", "v", timeout=1)
        save("client", issue(Form(), ca), "utf-16")
        client.put("k", "v")


def test_the_environment_counts_only_without_endpoints(monkeypatch):
    monkeypatch.setenv("ETCDCTL_ENDPOINTS", "a.test:1, b.test:2\r")
    monkeypatch.setenv("ETCDCTL_USER", "app")
    monkeypatch.setenv("ETCDCTL_PASSWORD", "pw ")
    monkeypatch.setenv("ETCDCTL_COMMAND_TIMEOUT", "1m30s\r")
    client = pyetcd.connect()  # it does not dial yet
    assert client.endpoints == ["a.test:1", "b.test:2"]
    assert (client.config.password, client.at("c.test:3").config.timeout) == ("pw ", 90)
    assert pyetcd.connect(user="me:mine").config.password == "mine"
    assert client.at("c.test:3", user="me:mine").config.password == "mine"
    assert pyetcd.connect("c.test:3").config.user == ""
    monkeypatch.setenv("ETCDCTL_DIAL_TIMEOUT", "5")
    with pytest.raises(ValueError, match=r"ETCDCTL_DIAL_TIMEOUT: .*missing unit"):
        pyetcd.connect()


def test_srv_records_supply_the_endpoints(monkeypatch):
    def lookup(name):
        ports = {"_etcd-client-ssl._tcp.example.test": 1, "_etcd-client._tcp.example.test": 2}
        if name not in ports:
            raise dns.LookupFailed(f"lookup {name}: no such host")
        return [dns.SrvRecord(priority=0, weight=0, port=ports[name], target="a.test")]

    monkeypatch.setattr(dns, "lookup", lookup)
    assert pyetcd.connect(discovery_srv="example.test").endpoints == ["https://a.test:1", "http://a.test:2"]
    ca = issue(Form(authority=True)).pem
    secure = pyetcd.connect(discovery_srv="example.test", insecure_discovery=False, cacert=ca)
    assert (secure.endpoints, secure.config.tls.server_name) == (["https://a.test:1"], "example.test")
    with pytest.raises(pyetcd.Unavailable, match="no such host"):
        pyetcd.connect(discovery_srv="example.test", discovery_srv_name="other")


@pytest.mark.parametrize(
    ("options", "error", "words"),
    [
        ({"endpoints": "a.test"}, ValueError, "expected host:port"),
        ({"endpoints": []}, ValueError, "empty"),
        ({"endpoints": ("a.test", 1)}, TypeError, "strings"),
        ({"endpoints": "http://me:pw@a.test:1"}, ValueError, "credentials"),
        ({"host": "a.test"}, TypeError, "unknown option 'host'"),
        ({"user": "me"}, ValueError, "password"),
        ({"user": "me", "password": 1234}, TypeError, "password must be a str"),
        ({"insecure_skip_tls_verify": "false"}, TypeError, "must be a bool"),
        ({"timeout": "5s"}, TypeError, "timeout"),
        ({"cacert": "absent.pem"}, FileNotFoundError, "absent.pem"),
        ({"cacert": b"ca.pem"}, ValueError, "cacert contains no PEM"),
    ],
)
def test_bad_settings_are_refused_at_once(options, error, words):
    with pytest.raises(error, match=words):
        pyetcd.connect(**options)


def test_a_user_of_one_prefix_can_have_a_namespace_and_follow_the_members(root, connect, relay, server):
    app = connect(relay.url, user="app:pw", namespace="app/", auto_sync_interval=0.05)
    with app.lock("job", ttl=600), app.mirror() as mirror:
        assert mirror.wait_revision(app.put("k", "v").revision, PATIENCE)
        assert (mirror.get_text("k"), root.get_text("app/k")) == ("v", "v")
    until(lambda: app.endpoints == [server.client_url])
    with pytest.raises(pyetcd.PermissionDenied, match="on 'other/k'"):
        connect(server.client_url, user="app:pw", namespace="other/").get("k")


@only_pyetcd
@pytest.mark.parametrize("scheme", ["https", "http"])
def test_a_client_with_tls_follows_no_member_without(server, connect, tmp_path, caplog, scheme):
    ca = issue(Form("ca", authority=True))
    issued, cert, key = issue(Form(hosts=["127.0.0.1"]), ca), tmp_path / "cert.pem", tmp_path / "key.pem"
    cert.write_bytes(issued.pem)
    key.write_bytes(issued.key_pem)
    named, advertised = f"https://127.0.0.1:{free_port()}", f"{scheme}://127.0.0.1:{free_port()}"
    urls = {"listen_client_urls": f"{named},{advertised}", "advertise_client_urls": advertised}
    with Server(tmp_path / "data", cert_file=str(cert), key_file=str(key), **urls):
        client = connect(named, cacert=ca.pem, auto_sync_interval=0.05)
        client.get("k")
        until(lambda: client.endpoints == [advertised] or "keeps its endpoints" in caplog.text)
        assert client.endpoints == [advertised if scheme == "https" else named]
        client.close()
