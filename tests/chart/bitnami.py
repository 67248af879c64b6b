"""What the tests of the ways from Bitnami's chart share. `like_bitnami` stands for that chart."""

from __future__ import annotations

import re
from pathlib import Path

import yaml
from cryptography.hazmat.primitives.asymmetric import rsa
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

from tests.chart.helm import Object
from tests.chart.holder import RESTRICTED, Holder
from tests.chart.stage import PASSWORD, ROOT, Site

THEIR_CHART = Path(__file__).with_name("like_bitnami")
MANUAL = Path(__file__).parents[2] / "docs/bitnami.md"
NAME = "store-etcd"
FIRST = f"{NAME}-0"


def section(heading: str) -> str:
    """Return the manual's text from this heading to the next."""
    return MANUAL.read_text().split(f"# {heading}\n")[1].partition("\n#")[0]


def values_under(heading: str) -> Object:
    (text,) = re.findall(r"(?s)```yaml\n(.*?)```", section(heading))
    return yaml.safe_load(text)


def their_values(image: str, replicas: int) -> Object:
    key = rsa.generate_private_key(65537, 2048)
    return {
        "image": image,
        "replicas": replicas,
        "password": PASSWORD,
        "key": key.private_bytes(Encoding.PEM, PrivateFormat.TraditionalOpenSSL, NoEncryption()).decode(),
        "securityContext": RESTRICTED | {"runAsGroup": 1001},
    }


def add_users(site: Site) -> None:
    site.ctl(FIRST, "user", "add", "root", f"--new-user-password={PASSWORD}")
    for command in (
        "user grant-role root root",
        "user add shop:secret",
        "role add shop",
        "role grant-permission shop readwrite lock/ --prefix",
        "role grant-permission shop readwrite watched/ --prefix",
        "user grant-role shop shop",
        "auth enable",
    ):
        site.ctl(FIRST, *command.split())
    site.login = ROOT


def check_that_nothing_is_lost(site: Site, holder: Holder) -> None:
    holder.await_write()
    kept = {holder.lock, *holder.said("wrote")}
    for pod in site.member_pods(NAME):
        assert kept <= set(site.ctl(pod, "get", "", "--prefix", "--keys-only").split())
    seen = holder.said("saw")
    assert len(seen) == len(set(seen))
    pause = max(map(float, re.findall(r"after ([\d.]+) s", site.log("holder"))))
    print(f"so far {len(holder.said('failed'))} writes have failed, and the longest pause took {pause} s")


def await_versions(site: Site, text: str) -> None:
    pods = site.member_pods(NAME).values()
    site.until(lambda: all(text in pod.get("client", "/version") for pod in pods), text)
