"""A reader of the manual's pages for three machines: a workstation, and the machines on its network."""

from __future__ import annotations

import re
import shutil
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path

from release import project
from release.tarball import TARBALL

from tests.docs.console import Shell, Step, blocks, steps
from tests.packaging.machines import Machine, booted, debian_server
from tests.support.pages import FUNCTIONS
from tests.support.waiting import until

HOME = "/home/reader"
# All machines are copies of one, so they share a host key. They lack the PAM module that would tell a user's
# systemd where its files are.
TEMPLATE = """
apt-get install --yes openssh-server openssl
useradd --create-home --uid 1000 reader
su reader -c 'ssh-keygen -q -t ed25519 -N "" -f ~/.ssh/id_ed25519'
install -D /home/reader/.ssh/id_ed25519.pub /root/.ssh/authorized_keys
echo "* $(cat /etc/ssh/ssh_host_ed25519_key.pub)" >/etc/ssh/ssh_known_hosts
cd /etc/systemd/system; mkdir user@.service.d
printf '[Service]\\nEnvironment=XDG_RUNTIME_DIR=/run/user/%%i\\n' >user@.service.d/folder.conf
"""
LOGIN = (
    *("runuser", "--user=reader", "--", "env", f"--chdir={HOME}", "LC_ALL=C.UTF-8"),
    "XDG_RUNTIME_DIR=/run/user/1000",
    "ETCDCTL_COMMAND_TIMEOUT=10s",  # the doctor waits this long for each read at a hung member
)
# systemd runs the writer whenever the member runs: it stops it before the member, and starts it after.
WRITER_UNIT = """
[Unit]
BindsTo=etcd.service
After=etcd.service
[Service]
ExecStart=sh -c 'exec /usr/local/lib/pyetcd/{version}-*/bin/python3 -u /srv/writer.py {address}'
StandardOutput=append:/srv/writes
[Install]
WantedBy=etcd.service
"""
WRITER = """
import sys, time, uuid, pyetcd
tls = {"cacert": "/srv/ca.crt", "cert": "/srv/app.crt", "key": "/srv/app.key"}
client = pyetcd.connect(f"https://{sys.argv[1]}:2379", timeout=60, **tls)
while True:
    key = f"/app/written/{uuid.uuid4()}"
    try:
        client.put(key, "")
        sys.stdout.write(f"{key}\\n")
    except pyetcd.EtcdError as error:
        sys.stdout.write(f"{time.ctime()}: {error!r}\\n")
    time.sleep(0.1)
"""


def section(page: Path, heading: str) -> str:
    """Return the text from a heading to the next one of any level."""
    _, text = page.read_text().split(f"## {heading}\n")
    return re.split(r"^##+ ", text, flags=re.MULTILINE)[0]


class Reader:
    """Has a workstation, whose bridge connects the machines, and one shell there."""

    def __init__(self, folder: Path, stack: ExitStack) -> None:
        self._folder = folder
        self._stack = stack
        self._template = debian_server(folder / "root", TEMPLATE)
        stack.callback(shutil.rmtree, self._template)
        self._running: dict[str, ExitStack] = {}
        self._booted = 0
        self.machines: dict[str, Machine] = {}
        self.workstation = self._boot(stack)
        self.workstation.ip("link add lan up type bridge")
        self.workstation.ip("address add 10.0.0.1/24 dev lan")
        self.workstation.sh("loginctl enable-linger reader; systemctl start user@1000")
        self.home = self.workstation.root / HOME.lstrip("/")
        shutil.copy(TARBALL, self.home)
        shutil.copy(FUNCTIONS, self.home)
        self._shell = self._log_in()

    def _boot(self, stack: ExitStack, *options: str) -> Machine:
        self._booted += 1
        root = self._folder / f"machine{self._booted}" / "root"
        root.parent.mkdir()
        project.run("cp", "-a", self._template, root)
        stack.callback(shutil.rmtree, root)
        return stack.enter_context(booted(root, *options))

    def _log_in(self) -> Shell:
        return self._stack.enter_context(closing(Shell(self.workstation.command(*LOGIN), seconds=300)))

    def provide(self, address: str, *options: str) -> None:
        """Boot an empty machine."""
        self._running[address] = stack = self._stack.enter_context(ExitStack())
        self.machines[address] = machine = self._boot(stack, *options)
        link = f"port{self._booted}"
        self.workstation.ip(f"link add {link} up master lan type veth peer eth0 netns {machine.network}")
        mac = f"02:00:00:00:00:{address.rpartition('.')[2]}"  # so that no neighbour remembers a wrong one
        machine.ip(f"address add {address}/24 dev eth0")
        machine.ip(f"link set eth0 address {mac} up")

    def lose(self, address: str) -> None:
        """Cut a machine's power, and destroy its files."""
        del self.machines[address]
        self._running.pop(address).close()

    def come_back(self) -> None:
        """Go on in a new shell, as days later."""
        self._shell.close()
        self._shell = self._log_in()

    def follow(self, text: str) -> None:
        """Run the commands of a text, and compare their output with it. A `bash` block must print nothing."""
        pasted = [Step(number, "\n".join(lines)) for number, lines in blocks(text, "bash")]
        assert pasted or steps(text)
        for step in sorted([*pasted, *steps(text)], key=lambda step: step.line):
            self._shell.run(step)

    def type(self, command: str, *expected: str) -> None:
        """Run a command that no page shows in this form."""
        self._shell.run(Step(0, command, list(expected)))

    def ask(self, command: str) -> str:
        """Return the output of a command that must succeed, from a shell of its own."""
        return self.workstation.run(*LOGIN, "bash", "-o", "pipefail", "-c", f"source cluster.env; {command}")

    @contextmanager
    def writing(self, *addresses: str) -> Iterator[None]:
        """Write as `app` at these members whenever they run. No write may fail or be lost."""
        machines = [self.machines[address] for address in addresses]
        for address, machine in zip(addresses, machines, strict=True):
            for name in ("ca.crt", "app.crt", "app.key"):
                shutil.copy(self.home / name, machine.root / "srv")
            (machine.root / "srv/writer.py").write_text(WRITER)
            (machine.root / "srv/writes").write_text("")
            unit = WRITER_UNIT.format(version=project.VERSION, address=address)
            (machine.root / "etc/systemd/system/writer.service").write_text(unit)
            machine.sh("systemctl enable --now writer")
        logs = [machine.root / "srv/writes" for machine in machines]
        _await_writes(logs)
        yield
        _await_writes(logs)
        for machine in machines:
            machine.sh("systemctl disable --now writer")
        stored = set(self.ask("etcdctl get /app/written/ --prefix --keys-only").split())
        for address, log in zip(addresses, logs, strict=True):
            missing = [line for line in log.read_text().splitlines() if line not in stored]
            assert not missing, f"these writes at {address} have failed or are lost: {missing}"


def _await_writes(logs: list[Path]) -> None:
    sizes = {log: log.stat().st_size for log in logs}
    until(lambda: all(log.stat().st_size > size for log, size in sizes.items()), "each writer writes")
