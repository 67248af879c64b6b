//! Connects to the first address of a host that accepts. The attempts overlap, as in RFC 8305, so that a silent address
//! delays a connection only briefly. The error texts are Go's.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use tokio::net::{TcpSocket, TcpStream, lookup_host};
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout, timeout_at};

use crate::error_text::words;

/// How long one address may be silent before the next is tried too.
const ATTEMPT_DELAY: Duration = Duration::from_millis(250);

/// Connect to a host. With a source address `local`, only the addresses of its family are tried. `deadline` limits only
/// the lookup of its name.
pub async fn connect(host: &str, port: u16, local: Option<IpAddr>, deadline: Instant) -> Result<TcpStream, String> {
    let failure = |what: &str| format!("dial tcp: lookup {host}: {what}");
    let resolved = timeout_at(deadline, resolve(host, port)).await.map_err(|_| failure("i/o timeout"))?;
    let mut addresses = resolved.map_err(|error| failure(why_unresolved(&error)))?;
    addresses.retain(|address| local.is_none_or(|local| local.is_ipv4() == address.is_ipv4()));
    let mut untried = alternate_families(addresses).into_iter();
    let mut attempts = JoinSet::new(); // dropping it ends those that have lost
    let mut first_failure = None;
    while untried.len() > 0 || !attempts.is_empty() {
        if let Some(address) = untried.next() {
            attempts.spawn(async move { (address, attempt(address, local).await) });
        }
        let Ok(Some(ended)) = timeout(ATTEMPT_DELAY, attempts.join_next()).await else { continue };
        match ended.map_err(|error| error.to_string())? {
            (_, Ok(stream)) => return Ok(stream),
            (address, Err(error)) => {
                first_failure.get_or_insert(format!("dial tcp {address}: connect: {}", words(&error)));
            }
        }
    }
    Err(first_failure.unwrap_or_else(|| format!("dial tcp: address {host}: no suitable address found")))
}

/// A host's addresses, the preferred one first. As in Go, an empty host and `::` mean this machine in either family.
async fn resolve(host: &str, port: u16) -> io::Result<Vec<SocketAddr>> {
    if host.is_empty() || host == "::" {
        return Ok(vec![(Ipv6Addr::UNSPECIFIED, port).into(), (Ipv4Addr::UNSPECIFIED, port).into()]);
    }
    Ok(lookup_host((host, port)).await?.map(crate::socket::unmapped).collect())
}

/// Tell a name that does not exist from a name server that gave no answer. Rust has only the C library's text for that.
fn why_unresolved(error: &io::Error) -> &'static str {
    let text = error.to_string();
    if text.contains("Temporary failure") || text.contains("Try again") {
        "Temporary failure in name resolution"
    } else {
        "no such host"
    }
}

/// Reorder addresses so that IPv4 and IPv6 take turns. The first address stays first.
fn alternate_families(addresses: Vec<SocketAddr>) -> Vec<SocketAddr> {
    let prefers_ipv4 = addresses.first().is_some_and(SocketAddr::is_ipv4);
    let (preferred, others): (Vec<_>, Vec<_>) = addresses.into_iter().partition(|each| each.is_ipv4() == prefers_ipv4);
    let mut others = others.into_iter();
    let mut ordered = Vec::new();
    for address in preferred {
        ordered.push(address);
        ordered.extend(others.next());
    }
    ordered.extend(others);
    ordered
}

async fn attempt(address: SocketAddr, local: Option<IpAddr>) -> io::Result<TcpStream> {
    let socket = if address.is_ipv4() { TcpSocket::new_v4()? } else { TcpSocket::new_v6()? };
    if let Some(local) = local {
        socket.bind(SocketAddr::new(local, 0))?;
    }
    let stream = socket.connect(address).await?;
    // While nobody listens, the kernel may choose the target as the source. The socket would then hear itself, and keep
    // the server from binding its port. A reset frees that port at once.
    if stream.local_addr()? == address {
        socket2::SockRef::from(&stream).set_linger(Some(Duration::ZERO))?;
        return Err(io::Error::from_raw_os_error(libc::ECONNREFUSED));
    }
    Ok(stream)
}

#[cfg(test)]
mod tests {
    use super::{SocketAddr, alternate_families};

    fn addresses(text: &str) -> Vec<SocketAddr> {
        text.split_whitespace().map(|each| SocketAddr::new(each.parse().expect("an address"), 1)).collect()
    }

    #[test]
    fn the_other_family_is_tried_second() {
        for (given, tried) in [
            ("::1 ::2 ::3 10.0.0.1", "::1 10.0.0.1 ::2 ::3"),
            ("10.0.0.1 ::1 ::2", "10.0.0.1 ::1 ::2"),
            ("10.0.0.2 10.0.0.1", "10.0.0.2 10.0.0.1"),
            ("", ""),
        ] {
            assert_eq!(alternate_families(addresses(given)), addresses(tried));
        }
    }
}
