"""Generates the reference pages from the code: flags, commands, the API, errors, metrics and the client.

Each build of the site generates them again. They are not committed, so they cannot go stale.
"""

from __future__ import annotations

from reference import api_pages, client_page, command_pages, server_pages, support_page


def pages() -> dict[str, str]:
    """Return the Markdown of each page by its path below `docs/`."""
    return {
        "reference/etcd.md": server_pages.flags(),
        "reference/etcdctl.md": command_pages.etcdctl(),
        "reference/etcdutl.md": command_pages.etcdutl(),
        "reference/proxies.md": command_pages.proxy_commands(),
        "reference/api.md": api_pages.services(),
        "reference/messages.md": api_pages.messages(),
        "reference/errors.md": api_pages.errors(),
        "reference/metrics.md": server_pages.metrics(),
        "reference/python.md": client_page.client(),
        "reference/support.md": support_page.support(),
    }
