//! Matches hosts against a certificate. As in Go, only the subject alternative names count.

use std::net::IpAddr;

use super::certificate::Certificate;

impl Certificate {
    /// Whether the certificate is valid for this host or address. A wildcard matches one label.
    pub fn names(&self, host: &str) -> bool {
        let bare = host.strip_prefix('[').and_then(|host| host.strip_suffix(']')).unwrap_or(host);
        if let Ok(address) = bare.parse::<IpAddr>() {
            return self.addresses.iter().any(|named| named.to_canonical() == address.to_canonical());
        }
        self.dns_names.iter().any(|name| matches(name, host))
    }

    /// Go's text for an address the certificate does not name.
    pub fn not_named(&self, host: &str) -> String {
        if self.addresses.is_empty() {
            return format!("x509: cannot validate certificate for {host} because it doesn't contain any IP SANs");
        }
        let named: Vec<_> = self.addresses.iter().map(|address| address.to_canonical().to_string()).collect();
        format!("x509: certificate is valid for {}, not {host}", named.join(", "))
    }
}

/// Check that a certificate is valid for `host`. The error is Go's text without the `x509: ` prefix.
pub fn check_host(certificate: &Certificate, host: &str) -> Result<(), String> {
    if certificate.names(host) {
        return Ok(());
    }
    if certificate.names.is_none() && matches(&certificate.common_name, host) {
        return Err("certificate relies on legacy Common Name field, use SANs instead".to_owned());
    }
    if host.parse::<IpAddr>().is_ok() {
        return Err(certificate.not_named(host).trim_start_matches("x509: ").to_owned());
    }
    if certificate.dns_names.is_empty() {
        return Err(format!("certificate is not valid for any names, but wanted to match {host}"));
    }
    Err(format!("certificate is valid for {}, not {host}", certificate.dns_names.join(", ")))
}

/// Whether each label consists of letters, digits, underscores and hyphens, and starts with no hyphen.
pub fn is_host_name(name: &str) -> bool {
    let fits = |byte: u8| byte.is_ascii_alphanumeric() || b"-_".contains(&byte);
    name.split('.').all(|label| !label.is_empty() && !label.starts_with('-') && label.bytes().all(fits))
}

/// The host may have a final dot. What is no host name, such as a pattern with a final dot, matches only itself.
fn matches(pattern: &str, host: &str) -> bool {
    let bare = host.strip_suffix('.').unwrap_or(host);
    let is_match = match (pattern.strip_prefix("*."), bare.split_once('.')) {
        (Some(domain), Some((_, parent))) => domain.eq_ignore_ascii_case(parent),
        _ => pattern.eq_ignore_ascii_case(bare),
    };
    is_match && is_host_name(bare) || !bare.is_empty() && pattern.eq_ignore_ascii_case(host)
}
