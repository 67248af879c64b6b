//! Name constraints, which limit the names that a certificate authority may sign for (RFC 5280, 4.2.1.10).
//!
//! As in Go, any constraint rejects a name that cannot be compared, such as a URI without a host.

use std::net::IpAddr;

use super::der::{Reader, DNS_NAME, EMAIL_NAME, IP_ADDRESS, SEQUENCE, URI_NAME};

const PERMITTED: u8 = 0xa0;
const EXCLUDED: u8 = 0xa1;

#[derive(Clone, Debug, Default)]
pub struct Constraints {
    permitted: Subtrees,
    excluded: Subtrees,
    /// Whether we implement every kind of constraint that is present.
    pub are_understood: bool,
}

#[derive(Clone, Debug, Default)]
struct Subtrees {
    hosts: Vec<String>,
    /// Pairs of address and mask.
    networks: Vec<(Vec<u8>, Vec<u8>)>,
    emails: Vec<String>,
    uri_hosts: Vec<String>,
}

/// The alternative names of a certificate, by kind.
pub struct Names<'a> {
    pub addresses: &'a [IpAddr],
    pub dns_names: &'a [String],
    pub uris: &'a [String],
    pub emails: &'a [String],
}

impl Constraints {
    /// NameConstraints ::= SEQUENCE { [0] permitted?, [1] excluded? }; None: malformed.
    pub fn read(mut value: Reader<'_>) -> Option<Self> {
        let mut lists = value.inner(SEQUENCE)?;
        let permitted = lists.optional(PERMITTED)?.unwrap_or_default();
        let excluded = lists.optional(EXCLUDED)?.unwrap_or_default();
        if !lists.is_empty() || permitted.is_empty() && excluded.is_empty() {
            return None;
        }
        let mut found = Self { are_understood: true, ..Self::default() };
        found.permitted = Subtrees::read(Reader(permitted), &mut found.are_understood)?;
        found.excluded = Subtrees::read(Reader(excluded), &mut found.are_understood)?;
        Some(found)
    }

    /// Return Go's error text for the first name that is not permitted.
    pub fn check(&self, names: &Names<'_>) -> Result<(), String> {
        for address in names.addresses {
            let within = |subtrees: &Subtrees| subtrees.networks.iter().any(|network| contains(network, *address));
            self.judge("IP address", &address.to_string(), |subtrees| subtrees.networks.is_empty(), within)?;
        }
        for name in names.dns_names {
            let host = checked(name).ok_or_else(|| format!("x509: cannot parse dnsName {name:?}"))?;
            self.judge_host("DNS name", name, host, |subtrees| &subtrees.hosts)?;
        }
        for uri in names.uris {
            let host = uri_host(uri).and_then(checked);
            let host = host.ok_or_else(|| format!("URI {uri:?} cannot be matched against constraints"))?;
            self.judge_host("URI", uri, host, |subtrees| &subtrees.uri_hosts)?;
        }
        for email in names.emails {
            let unread = || format!("cannot parse rfc822Name {email:?}");
            let host = email.rsplit_once('@').and_then(|(_, host)| checked(host)).ok_or_else(unread)?;
            let within = |subtrees: &Subtrees| {
                subtrees.emails.iter().any(|constraint| match constraint.rsplit_once('@') {
                    Some((name, at)) => {
                        name.len() + 1 + at.len() == email.len()
                            && email.starts_with(name)
                            && host.eq_ignore_ascii_case(at)
                    }
                    None => is_below(constraint, host),
                })
            };
            self.judge("email address", email, |subtrees| subtrees.emails.is_empty(), within)?;
        }
        Ok(())
    }

    fn judge_host(&self, kind: &str, name: &str, host: &str, of: fn(&Subtrees) -> &Vec<String>) -> Result<(), String> {
        if of(&self.excluded).iter().any(|constraint| is_parent(constraint, host)) {
            return Err(format!("{kind} {name:?} is excluded by a constraint"));
        }
        let within = |subtrees: &Subtrees| of(subtrees).iter().any(|constraint| is_below(constraint, host));
        self.judge(kind, name, |subtrees| of(subtrees).is_empty(), within)
    }

    /// `is_free` tells whether a list has no constraint of this kind, and `within` whether one matches the name.
    fn judge(
        &self,
        kind: &str,
        name: &str,
        is_free: impl Fn(&Subtrees) -> bool,
        within: impl Fn(&Subtrees) -> bool,
    ) -> Result<(), String> {
        if !is_free(&self.permitted) && !within(&self.permitted) {
            return Err(format!("{kind} {name:?} is not permitted by any constraint"));
        }
        if within(&self.excluded) {
            return Err(format!("{kind} {name:?} is excluded by a constraint"));
        }
        Ok(())
    }
}

impl Subtrees {
    fn read(mut subtrees: Reader<'_>, are_understood: &mut bool) -> Option<Self> {
        let mut found = Self::default();
        while !subtrees.is_empty() {
            let base = subtrees.inner(SEQUENCE)?.any()?;
            let text = || String::from_utf8(base.content.to_vec()).ok().filter(|text| text.is_ascii());
            match base.tag {
                DNS_NAME => found.hosts.push(text()?),
                URI_NAME => found.uri_hosts.push(text().filter(|host| host.parse::<IpAddr>().is_err())?),
                EMAIL_NAME => found.emails.push(text()?),
                IP_ADDRESS if matches!(base.content.len(), 8 | 32) => {
                    let (network, mask) = base.content.split_at(base.content.len() / 2);
                    let ones = mask.iter().map(|byte| byte.leading_ones()).sum::<u32>();
                    if ones != mask.iter().map(|byte| byte.count_ones()).sum::<u32>() || has_gap(mask) {
                        return None;
                    }
                    found.networks.push((network.to_vec(), mask.to_vec()));
                }
                IP_ADDRESS => return None,
                _ => *are_understood = false,
            }
        }
        Some(found)
    }
}

/// Whether a mask has ones after a zero, byte by byte.
fn has_gap(mask: &[u8]) -> bool {
    mask.windows(2).any(|pair| pair[0] != 0xff && pair[1] != 0)
}

fn contains((network, mask): &(Vec<u8>, Vec<u8>), address: IpAddr) -> bool {
    let bytes = match address {
        IpAddr::V4(address) => address.octets().to_vec(),
        IpAddr::V6(address) => address.octets().to_vec(),
    };
    // A constraint matches only addresses of its own family.
    let same_family = bytes.len() == network.len();
    same_family && bytes.iter().zip(network).zip(mask).all(|((byte, base), mask)| byte & mask == base & mask)
}

/// Whether `host` equals the constraint or is a subdomain of it. A leading dot matches subdomains only. An empty
/// constraint matches every host.
fn is_below(constraint: &str, host: &str) -> bool {
    let (constraint, host) = (constraint.to_ascii_lowercase(), host.to_ascii_lowercase());
    match host.strip_suffix(constraint.as_str()) {
        None => false,
        Some(rest) => rest.is_empty() || constraint.is_empty() || constraint.starts_with('.') || rest.ends_with('.'),
    }
}

/// Whether `host` is a wildcard that covers the constraint's host.
fn is_parent(constraint: &str, host: &str) -> bool {
    let parent = constraint.split_once('.').map(|(_, parent)| parent);
    host.strip_prefix("*.").is_some_and(|domain| parent.is_some_and(|parent| parent.eq_ignore_ascii_case(domain)))
}

/// Return `host` if all its labels are printable and none is empty.
fn checked(host: &str) -> Option<&str> {
    let fits = |label: &str| !label.is_empty() && label.bytes().all(|byte| byte.is_ascii_graphic());
    host.split('.').all(fits).then_some(host)
}

fn uri_host(uri: &str) -> Option<&str> {
    let (_, rest) = uri.split_once("://")?;
    let place = rest.split(['/', '?', '#']).next()?;
    let place = place.rsplit_once('@').map_or(place, |(_, place)| place);
    let host = place.split_once(':').map_or(place, |(host, _)| host);
    (!place.starts_with('[') && host.parse::<IpAddr>().is_err()).then_some(host)
}

#[cfg(test)]
mod tests {
    use super::{is_below, is_parent, uri_host};

    #[test]
    fn a_host_is_below_its_domain_and_not_beside_it() {
        for (constraint, host, fits) in [
            ("example.com", "example.com", true),
            ("example.com", "a.B.Example.com", true),
            ("example.com", "badexample.com", false),
            (".example.com", "a.example.com", true),
            (".example.com", "example.com", false),
            ("a.example.com", "example.com", false),
            ("", "anything", true),
        ] {
            assert_eq!(is_below(constraint, host), fits, "{constraint} {host}");
        }
        assert!(is_parent("secret.example.com", "*.example.com"));
        assert!(!is_parent("example.com", "*.other.com"));
    }

    #[test]
    fn the_host_of_a_uri_is_no_address() {
        assert_eq!(uri_host("spiffe://cluster.local/ns/a"), Some("cluster.local"));
        assert_eq!(uri_host("https://me@host.name:1?x"), Some("host.name"));
        assert_eq!(uri_host("urn:uuid:1"), None);
        assert_eq!(uri_host("https://10.0.0.1/"), None);
        assert_eq!(uri_host("https://[::1]/"), None);
    }
}
