"""Chooses the source address for peer connections under the feature gate SetMemberLocalAddr.

It is the first IP literal in `--initial-advertise-peer-urls` that is not a loopback, unspecified or zoned
address. This matters on a host with several addresses: peers that check the source address against the
certificate then see the advertised one.
"""

from __future__ import annotations

from ipaddress import ip_address

from pyetcd.base import logs
from pyetcd.config.server_config import ServerConfig

_log = logs.get("embed")


def local_address(config: ServerConfig) -> str | None:
    """Return the address, or None to let the system choose if the gate is off or no address qualifies."""
    if not config.feature("SetMemberLocalAddr"):
        return None
    advertised = {"advertise-peer-urls": [url.text for url in config.initial_advertise_peer_urls]}
    _log.info("searching for a suitable member local address in AdvertisePeerURLs", advertised)
    for url in config.initial_advertise_peer_urls:
        try:
            address = ip_address(url.hostname.strip("[]"))
        except ValueError:
            continue  # a name
        if "%" not in str(address) and not address.is_loopback and not address.is_unspecified:
            _log.info("setting member local address", {"LocalAddr": str(address)})
            return str(address)
    _log.warn("unable to set a member local address due to lack of suitable local addresses", advertised)
    return None
