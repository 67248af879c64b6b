//! Tunnels connections through the HTTP proxy that the environment names, by Go's rules.
//!
//! * `HTTPS_PROXY` names the proxy and `NO_PROXY` the exceptions, in upper or lower case. Loopback is never proxied.
//! * CONNECT carries the host's name, because a client behind a proxy cannot always resolve it.

use std::env;
use std::net::IpAddr;

use base64ct::{Base64, Encoding};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::Target;
use crate::error_text::words;
use crate::grpc::percent_decode;
use crate::socket::Socket;

const HEAD_BYTES_MAX: usize = 16 << 10;

/// A proxy's address and credentials.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Proxy {
    pub address: String,
    authorization: Option<String>,
}

/// An entry of `NO_PROXY`. Without a port it matches every port.
#[derive(Debug)]
enum Exception {
    All,
    Network(IpAddr, u32),
    Address(IpAddr, Option<u16>),
    /// A domain with its leading dot, and whether the host of that name is meant as well.
    Domain(String, bool, Option<u16>),
}

#[derive(Debug, Default)]
pub struct Proxies {
    proxy: Option<Proxy>,
    exceptions: Vec<Exception>,
}

impl Proxies {
    pub fn from_environment() -> Self {
        let named =
            |names: [&str; 2]| names.iter().find_map(|name| env::var(name).ok().filter(|text| !text.is_empty()));
        Self::new(
            &named(["HTTPS_PROXY", "https_proxy"]).unwrap_or_default(),
            &named(["NO_PROXY", "no_proxy"]).unwrap_or_default(),
        )
    }

    fn new(proxy: &str, exceptions: &str) -> Self {
        Self { proxy: Proxy::parse(proxy), exceptions: exceptions.split(',').filter_map(Exception::parse).collect() }
    }

    /// The proxy by which a target is reached, if any.
    pub fn toward(&self, target: &Target) -> Option<Proxy> {
        let Target::Tcp { host, port } = target else { return None };
        let host = host.to_ascii_lowercase();
        let address = host.parse::<IpAddr>().ok();
        let is_here = host == "localhost" || address.is_some_and(|address| address.to_canonical().is_loopback());
        if is_here || self.exceptions.iter().any(|exception| exception.covers(&host, address, *port)) {
            return None;
        }
        self.proxy.clone()
    }
}

impl Proxy {
    /// Parse `http://user:password@host:port`. Only the host is required.
    fn parse(text: &str) -> Option<Self> {
        let rest = text.split_once("://").map_or(text, |(_, rest)| rest);
        let place = rest.split(['/', '?', '#']).next().filter(|place| !place.is_empty())?;
        let (user, place) = place.rsplit_once('@').map_or((None, place), |(user, place)| (Some(user), place));
        let authorization = user.map(|user| {
            let (name, password) = user.split_once(':').unwrap_or((user, ""));
            let [name, password] = [name, password].map(|part| percent_decode(part.as_bytes()));
            format!("Basic {}", Base64::encode_string(format!("{name}:{password}").as_bytes()))
        });
        let has_port = place.rsplit_once(':').is_some_and(|(_, port)| port.parse::<u16>().is_ok());
        let address = if has_port { place.to_owned() } else { format!("{place}:80") };
        Some(Self { address, authorization })
    }

    /// Ask the proxy at the other end of `socket` for a tunnel to `authority`.
    pub async fn tunnel(&self, socket: &mut Socket, authority: &str) -> Result<(), String> {
        let mut request = format!("CONNECT {authority} HTTP/1.1\r\nHost: {authority}\r\nUser-Agent: pyetcd\r\n");
        if let Some(authorization) = &self.authorization {
            request.push_str(&format!("Proxy-Authorization: {authorization}\r\n"));
        }
        request.push_str("\r\n");
        socket.write_all(request.as_bytes()).await.map_err(|error| words(&error))?;
        let mut head = Vec::new();
        // Read byte by byte, because everything after the head belongs to the tunnel.
        while !head.ends_with(b"\r\n\r\n") {
            if head.len() == HEAD_BYTES_MAX {
                return Err("its answer has no end".to_owned());
            }
            head.push(socket.read_u8().await.map_err(|error| words(&error))?);
        }
        let head = String::from_utf8_lossy(&head);
        let (_, status) = head.lines().next().and_then(|line| line.split_once(' ')).unwrap_or_default();
        if status.starts_with("200") {
            return Ok(());
        }
        Err(format!("it answers {status:?}"))
    }
}

impl Exception {
    /// Returns None for an empty or invalid entry.
    fn parse(text: &str) -> Option<Self> {
        let text = text.trim().to_ascii_lowercase();
        if text == "*" {
            return Some(Self::All);
        }
        if let Some((network, length)) = text.split_once('/')
            && let (Ok(network), Ok(length)) = (network.parse(), length.parse())
        {
            return Some(Self::Network(network, length));
        }
        if let Ok(address) = text.parse() {
            return Some(Self::Address(address, None));
        }
        let (host, port) = match text.rsplit_once(':') {
            Some((host, port)) => (host, Some(port.parse().ok()?)),
            None => (text.as_str(), None),
        };
        if let Ok(address) = host.trim_start_matches('[').trim_end_matches(']').parse() {
            return Some(Self::Address(address, port));
        }
        let host = host.strip_prefix('*').filter(|rest| rest.starts_with('.')).unwrap_or(host);
        match host.strip_prefix('.') {
            _ if host.is_empty() => None,
            Some(_) => Some(Self::Domain(host.to_owned(), false, port)),
            None => Some(Self::Domain(format!(".{host}"), true, port)),
        }
    }

    fn covers(&self, host: &str, address: Option<IpAddr>, port: u16) -> bool {
        let fits = |named: &Option<u16>| named.is_none_or(|named| named == port);
        match self {
            Self::All => true,
            Self::Network(network, length) => address.is_some_and(|address| is_within(address, *network, *length)),
            Self::Address(named, of) => address == Some(*named) && fits(of),
            Self::Domain(domain, itself, of) => {
                address.is_none() && fits(of) && (host.ends_with(domain) || *itself && host == &domain[1..])
            }
        }
    }
}

fn is_within(address: IpAddr, network: IpAddr, length: u32) -> bool {
    let bits = |address: IpAddr| match address {
        IpAddr::V4(address) => (u128::from(address.to_bits()) << 96, 32),
        IpAddr::V6(address) => (address.to_bits(), 128),
    };
    let ((address, size), (network, same)) = (bits(address), bits(network));
    size == same && length <= size && (length == 0 || (address ^ network) >> (128 - length) == 0)
}

#[cfg(test)]
mod tests {
    use super::{Proxies, Proxy, Target};

    fn goes_through(exceptions: &str, target: &str) -> bool {
        let target = Target::parse(target).expect("a host and its port");
        Proxies::new("proxy:3128", exceptions).toward(&target).is_some()
    }

    #[test]
    fn this_machine_and_exceptions_are_reached_directly() {
        for (exceptions, target, through) in [
            ("", "etcd.example:2379", true),
            ("", "localhost:2379", false),
            ("", "127.0.0.9:2379", false),
            ("", "[::1]:2379", false),
            ("", "unix:/run/etcd.sock", false),
            ("*", "etcd.example:2379", false),
            ("other, Example", "etcd.example:2379", false),
            ("example", "example:2379", false),
            (".example", "example:2379", true),
            ("*.example", "etcd.example:2379", false),
            ("ample", "etcd.example:2379", true),
            ("etcd.example:2380", "etcd.example:2379", true),
            ("etcd.example:2379", "etcd.example:2379", false),
            ("10.0.0.0/8", "10.1.2.3:2379", false),
            ("10.0.0.0/8", "11.1.2.3:2379", true),
            ("10.1.2.3", "10.1.2.3:2379", false),
            ("fd00::/8", "[fd12::1]:2379", false),
            ("[fd12::1]:1", "[fd12::1]:2379", true),
            ("0.0.0.0/0", "10.1.2.3:2379", false),
        ] {
            assert_eq!(goes_through(exceptions, target), through, "{exceptions:?} {target}");
        }
    }

    #[test]
    fn a_proxy_is_named_in_many_ways() {
        let address = |text: &str| Proxy::parse(text).map(|proxy| proxy.address);
        assert_eq!(address("http://proxy:3128/").as_deref(), Some("proxy:3128"));
        assert_eq!(address("proxy:3128").as_deref(), Some("proxy:3128"));
        assert_eq!(address("http://proxy").as_deref(), Some("proxy:80"));
        assert_eq!(address(""), None);
        let known = Proxy::parse("http://me:p%40ss@proxy").expect("it names a host");
        assert_eq!(known.authorization.as_deref(), Some("Basic bWU6cEBzcw=="));
    }
}
