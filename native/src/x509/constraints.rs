//! Name constraints, which limit the names that a certificate authority may sign for (RFC 5280, 4.2.1.10).
//!
//! As in Go, any constraint rejects a name that cannot be compared, such as a URI without a host.

use std::fmt::Display;
use std::net::IpAddr;

use asn1::SequenceOf;

use super::certificate::Certificate;
use super::layout::{GeneralName, Malformed, NameConstraints, Parsed, Subtree, require};
use super::names::{ascii, is_domain, mailbox, uri_host};
use super::networks::{self, Network};

#[derive(Clone, Debug)]
pub struct Constraints {
    permitted: Subtrees,
    excluded: Subtrees,
}

#[derive(Clone, Debug, Default)]
struct Subtrees {
    hosts: Vec<String>,
    networks: Vec<Network>,
    emails: Vec<String>,
    uri_hosts: Vec<String>,
    has_other_kinds: bool,
}

/// Whether a constraint matches a host.
type Matches = fn(&str, &str) -> bool;

impl Constraints {
    pub fn read(NameConstraints { permitted, excluded }: NameConstraints<'_>) -> Parsed<Self> {
        require(permitted.iter().chain(&excluded).any(|subtrees| !subtrees.is_empty()))?;
        let (mut permitted, excluded) = (Subtrees::read(permitted)?, Subtrees::read(excluded)?);
        networks::arrange(&mut permitted.networks);
        Ok(Self { permitted, excluded })
    }

    /// Whether we implement every kind of constraint that is present.
    pub fn are_understood(&self) -> bool {
        !self.permitted.has_other_kinds && !self.excluded.has_other_kinds
    }

    /// Return Go's error text for the first of the certificate's alternative names that is not permitted.
    pub fn check(&self, certificate: &Certificate) -> Result<(), String> {
        let Self { permitted, excluded } = self;
        for address in &certificate.addresses {
            let is_permitted = permitted.networks.is_empty() || networks::permit(&permitted.networks, *address);
            let excluding = excluded.networks.iter().find(|network| network.contains(*address));
            judge("IP address", &address.to_canonical().to_string(), is_permitted, excluding)?;
        }
        for name in &certificate.dns_names {
            if !is_domain(name) {
                return Err(format!("x509: cannot parse dnsName {name:?}"));
            }
            self.judge_text("DNS name", name, |lists| &lists.hosts, |constraint, matches| matches(constraint, name))?;
        }
        for uri in &certificate.uris {
            let host = uri_domain(uri).ok_or_else(|| format!("URI {uri:?} cannot be matched against constraints"))?;
            self.judge_text("URI", uri, |lists| &lists.uri_hosts, |constraint, matches| matches(constraint, host))?;
        }
        for email in &certificate.emails {
            let (local, host) = mailbox(email).ok_or_else(|| format!("cannot parse rfc822Name {email:?}"))?;
            let fits = |constraint: &str, matches: Matches| match mailbox(constraint) {
                Some((name, domain)) => name == local && domain.eq_ignore_ascii_case(host),
                None => matches(constraint, host),
            };
            self.judge_text("email address", email, |lists| &lists.emails, fits)?;
        }
        Ok(())
    }

    /// Judge a name by the constraints that `of` selects. `fits` compares it with one of them.
    fn judge_text(
        &self,
        kind: &str,
        name: &str,
        of: fn(&Subtrees) -> &Vec<String>,
        fits: impl Fn(&str, Matches) -> bool,
    ) -> Result<(), String> {
        let permitted = of(&self.permitted);
        let is_permitted = permitted.is_empty() || permitted.iter().any(|constraint| fits(constraint, is_below));
        judge(kind, name, is_permitted, of(&self.excluded).iter().find(|constraint| fits(constraint, overlaps)))
    }
}

fn judge(kind: &str, name: &str, is_permitted: bool, excluding: Option<impl Display>) -> Result<(), String> {
    if !is_permitted {
        return Err(format!("{kind} {name:?} is not permitted by any constraint"));
    }
    excluding.map_or(Ok(()), |constraint| Err(format!("{kind} {name:?} is excluded by constraint \"{constraint}\"")))
}

impl Subtrees {
    fn read<'a>(subtrees: Option<SequenceOf<'a, Subtree<'a>>>) -> Parsed<Self> {
        let checked = |bytes, fits: fn(&str) -> bool| ascii(bytes).and_then(|text| require(fits(&text)).map(|()| text));
        let is_uri_host = |text: &str| is_domain_constraint(text) && text.parse::<IpAddr>().is_err();
        let is_email = |text: &str| mailbox(text).is_some() || !text.contains('@') && is_domain_constraint(text);
        let mut found = Self::default();
        for subtree in subtrees.into_iter().flatten() {
            match subtree.base {
                GeneralName::Dns(host) => found.hosts.push(checked(host, is_domain_constraint)?),
                GeneralName::Uri(host) => found.uri_hosts.push(checked(host, is_uri_host)?),
                GeneralName::Email(email) => found.emails.push(checked(email, is_email)?),
                GeneralName::Address(bytes) => found.networks.push(Network::read(bytes).ok_or(Malformed)?),
                GeneralName::Other(_) => found.has_other_kinds = true,
            }
        }
        Ok(found)
    }
}

fn is_domain_constraint(text: &str) -> bool {
    text != "." && is_domain(text.strip_prefix('.').unwrap_or(text))
}

/// Whether `host` equals the constraint or is a subdomain of it. A leading dot matches subdomains only. An empty
/// constraint matches every host.
fn is_below(constraint: &str, host: &str) -> bool {
    let Some(at) = host.len().checked_sub(constraint.len()) else { return false };
    let (rest, end) = host.split_at(at);
    let is_whole_label = rest.is_empty() || constraint.is_empty() || constraint.starts_with('.') || rest.ends_with('.');
    is_whole_label && end.eq_ignore_ascii_case(constraint)
}

/// Whether `host` is below the constraint, or is a wildcard that covers it.
fn overlaps(constraint: &str, host: &str) -> bool {
    let parents = constraint.split_once('.').zip(host.split_once('.'));
    let are_siblings = parents.is_some_and(|((_, one), (_, other))| one.eq_ignore_ascii_case(other));
    is_below(constraint, host) || host.starts_with('*') && are_siblings
}

/// The host of a URI without its port, if that is a domain name.
fn uri_domain(uri: &str) -> Option<&str> {
    let place = uri_host(uri).filter(|place| !place.is_empty())?;
    let host = place.rsplit_once(':').map_or(place, |(host, _)| host);
    (!host.contains([':', '[']) && host.parse::<IpAddr>().is_err() && is_domain(host)).then_some(host)
}

#[cfg(test)]
mod tests {
    use super::{is_below, overlaps, uri_domain};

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
        assert!(overlaps("secret.example.com", "*.example.com"));
        assert!(!overlaps("example.com", "*.other.com"));
    }

    #[test]
    fn the_host_of_a_uri_is_no_address() {
        assert_eq!(uri_domain("spiffe://cluster.local/ns/a"), Some("cluster.local"));
        assert_eq!(uri_domain("https://me@host.name:1?x"), Some("host.name"));
        assert_eq!(uri_domain("urn:uuid:1"), None);
        assert_eq!(uri_domain("https://10.0.0.1/"), None);
        assert_eq!(uri_domain("https://[::1]/"), None);
    }
}
