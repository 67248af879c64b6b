"""Files and child processes work in the forms that Go's `os` and `os/exec` accept."""

import errno
import os
import stat
import subprocess
import threading
from contextlib import closing

import pytest

from pyetcd.base.logs.files import File, Rotation
from pyetcd.cli.etcdctl import programs
from pyetcd.client.snapshots import SnapshotFile
from pyetcd.store.cluster.datadir import make_directory
from pyetcd.store.storage.files import OsFiles
from tests.clusters.cluster import Cluster, until
from tests.clusters.members import Member
from tests.clusters.programs import OUR_ETCD, OURS
from tests.interop.tls_servers import context, knock
from tests.support.certificates import Authority
from tests.support.ports import free_port
from tests.surroundings.balancers import listens


def pipe(path, data):
    os.mkfifo(path)
    threading.Thread(target=path.write_bytes, args=(data,), daemon=True).start()
    return path


def test_a_member_reads_its_configuration_and_its_keys_from_pipes(tmp_path):
    authority = Authority(tmp_path)
    cert, key = authority.issue("member", ["127.0.0.1"])
    member = Member("m1", OURS, tmp_path, {})
    config = f"""
        # {"longer than a pipe's buffer " * 5000}
        listen-client-urls: https://127.0.0.1:{member.port}
        advertise-client-urls: https://127.0.0.1:{member.port}
        listen-peer-urls: {member.peer_url}
        auth-token: jwt,sign-method=ES256,priv-key={pipe(tmp_path / "jwt", key.read_bytes())}
        client-transport-security:
            cert-file: {cert}
            key-file: {key}
            trusted-ca-file: {pipe(tmp_path / "ca", authority.ca.read_bytes())}
    """
    member.flags["config-file"] = pipe(tmp_path / "config", config.encode())
    member.begin("", "new")
    try:
        member.wait_ready()
        authority.issue("member", ["127.0.0.1"])
        assert member.output.wait("certificates were loaded again")
        assert knock(member.port, context(authority, "member"))
    finally:
        member.discard()


def test_a_file_that_tells_no_size_is_read_to_its_end_unless_it_has_none():
    assert OsFiles().read("/proc/self/status").startswith(b"Name:")
    with pytest.raises(OSError, match="File too large"):
        OsFiles().read("/dev/zero")


@pytest.mark.parametrize("path", ["a//b", "a/./b", "a/c/../b", "a/b/."])
def test_a_new_directory_may_be_spelt_in_any_way(tmp_path, path):
    make_directory(OsFiles(), f"{tmp_path}/{path}")
    assert (tmp_path / "a" / "b").is_dir()


def test_a_rotated_log_creates_its_folder_and_returns_after_that_is_removed(tmp_path):
    path = tmp_path / "new" / "folder" / "etcd.log"
    log = File(str(path), Rotation(max_megabytes=1), makes_folder=True)
    assert log.write_all(bytes(1 << 20))
    path.unlink()
    path.parent.rmdir()
    assert log.write_all(b"line\n")
    log.close()
    assert path.read_bytes() == b"line\n"


def test_a_snapshot_is_saved_where_directories_cannot_be_synced_but_not_on_a_failing_disk(
    tmp_path, monkeypatch
):
    def save(code):
        def fsync(fd):
            if stat.S_ISDIR(os.fstat(fd).st_mode):
                raise OSError(code, os.strerror(code))

        monkeypatch.setattr(os, "fsync", fsync)
        with closing(SnapshotFile(tmp_path / "backup")) as snapshot:
            snapshot.commit()

    save(errno.EINVAL)
    assert (tmp_path / "backup").exists()
    with pytest.raises(OSError, match="Input/output error"):
        save(errno.EIO)


def test_a_child_inherits_the_descriptors_that_the_caller_left_open(tmp_path):
    with (tmp_path / "out").open("w") as out:
        os.set_inheritable(out.fileno(), True)
        programs.run(["bash", "-c", f"echo hi >&{out.fileno()}"], os.environ)
    assert (tmp_path / "out").read_text() == "hi\n"


def test_a_file_in_the_path_that_is_not_executable_is_not_found(tmp_path, monkeypatch):
    (tmp_path / "plain").touch()
    monkeypatch.setenv("PATH", str(tmp_path))
    with pytest.raises(programs.Failed, match=r'^exec: "plain": executable file not found in'):
        programs.run(["plain"], os.environ)


@pytest.fixture(scope="module")
def member(tmp_path_factory):
    """A member whose socket and log have a blank in their names, which their URLs escape."""
    directory = tmp_path_factory.mktemp("urls")
    cluster = Cluster(directory, [OURS], log_outputs=f"stderr,file://localhost{directory}/a%20log")
    [member] = cluster.members
    member.flags["listen-client-urls"] = f"{member.client_url},unix://{directory}/a%20socket"
    with cluster:
        yield member


def etcdctl(endpoint, *words):
    return [OUR_ETCD.with_name("etcdctl"), f"--endpoints={endpoint}", *words]


@pytest.mark.parametrize("name", ["a socket", "a%20socket"])
def test_the_path_in_a_url_is_unescaped(member, name):
    assert (member.directory / "a log").is_file()
    assert subprocess.check_output(etcdctl(f"unix://{member.directory}/{name}", "put", "k", "v")) == b"OK\n"


def test_a_childs_failure_is_seen_although_the_caller_ignores_sigchld(member):
    command = etcdctl(member.client_url, "lock", "name", "--", "sh", "-c", "exit 7")
    assert subprocess.call(["bash", "-c", 'trap "" CHLD; exec "$@"', "bash", *command]) == 7


def test_the_grpc_proxy_ignores_the_path_of_its_metrics_url(member):
    port = free_port()
    flags = [f"--listen-addr=127.0.0.1:{free_port()}", f"--metrics-addr=http://127.0.0.1:{port}/metrics"]
    flags += [f"--endpoints={member.client_url}", "--advertise-client-url="]
    with subprocess.Popen([OUR_ETCD, "grpc-proxy", "start", *flags]) as proxy:
        try:
            until(lambda: listens(port), "the metrics port listens")
        finally:
            proxy.kill()
