"""A page in a real browser reaches a member's keys only if `--cors` allows its origin."""

from contextlib import closing

import pytest

import pyetcd
from tests.interop.servers import Etcd

# Each way writes the key "a". None needs a preflight request.
WAYS = {
    "post": "(url, body) => fetch(url, {method: 'POST', mode: 'no-cors', body}).catch(() => 0)",
    "websocket": """(url, body) => new Promise((done) => {
        const socket = new WebSocket(url.replace('http', 'ws') + '?method=POST');
        socket.onopen = () => socket.send(body);
        socket.onmessage = socket.onclose = () => done(0);
    })""",
}


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    """Any page of another origin will do."""
    with closing(Etcd(tmp_path_factory.mktemp("site"))) as other:
        yield other.client_url


@pytest.mark.parametrize(
    ("cors", "is_served"),
    [(None, False), ("http://other:80", False), ("{site}", True), ("*", True)],
)
def test_only_an_allowed_page_writes(browser, site, tmp_path, cors, is_served):
    flags = {"cors": cors.format(site=site)} if cors else {}
    with (
        closing(Etcd(tmp_path, **flags)) as member,
        pyetcd.connect(member.client_url) as client,
        browser.new_context() as profile,
    ):
        page, written = profile.new_page(), set()
        page.goto(f"{site}/version")
        for name, way in WAYS.items():
            page.evaluate(f"({way})('{member.client_url}/v3/kv/put', JSON.stringify({{key: 'YQ=='}}))")
            if client.delete("a"):
                written.add(name)
    assert written == (set(WAYS) if is_served else set())
