//! Decodes the names in a certificate, and checks their syntax as Go does.

use std::net::{IpAddr, Ipv6Addr};

use asn1::{
    BMPString, IA5String, NumericString, ObjectIdentifier, PrintableString, SimpleAsn1Readable, Tag, Tlv, Utf8String,
};

use super::layout::{Malformed, Name, Parsed, require};

const COMMON_NAME: ObjectIdentifier = asn1::oid!(2, 5, 4, 3);
const T61_STRING: Tag = Tag::primitive(0x14);

/// Check every attribute of a subject or issuer, and return the common name that Go chooses.
pub fn last_common_name(name: Tlv<'_>) -> Parsed<Option<String>> {
    let mut last = None;
    for attribute in name.parse::<Name<'_>>()?.flat_map(|attributes| attributes.0) {
        let text = text(attribute.value)?;
        if attribute.id.0 == COMMON_NAME {
            last = Some(text);
        }
    }
    Ok(last)
}

/// The attributes of a subject or issuer, with their values in lower case and with single spaces.
pub fn folded_attributes(name: Tlv<'_>) -> Parsed<Vec<(ObjectIdentifier, String)>> {
    let fold = |text: String| text.to_lowercase().split_whitespace().collect::<Vec<_>>().join(" ");
    let attributes = name.parse::<Name<'_>>()?.flat_map(|attributes| attributes.0);
    attributes.map(|attribute| Ok((attribute.id.0, fold(text(attribute.value)?)))).collect()
}

/// An attribute's value may name a user, so decoding must never be lossy.
fn text(value: Tlv<'_>) -> Parsed<String> {
    match value.tag() {
        Utf8String::TAG => Ok(value.parse::<Utf8String<'_>>()?.as_str().to_owned()),
        NumericString::TAG => Ok(value.parse::<NumericString<'_>>()?.as_str().to_owned()),
        IA5String::TAG => ascii(value.data()),
        // The standard lacks these two characters, but wildcards and company names have them.
        PrintableString::TAG => {
            let text = ascii(value.data())?;
            require(text.split(['*', '&']).all(|part| PrintableString::new(part).is_some())).map(|()| text)
        }
        // Go and OpenSSL read T.61 as Latin-1.
        T61_STRING => Ok(value.data().iter().copied().map(char::from).collect()),
        BMPString::TAG => {
            let bytes = value.parse::<BMPString<'_>>()?.as_utf16_be_bytes();
            let (units, _) = bytes.strip_suffix(&[0, 0]).unwrap_or(bytes).as_chunks();
            let character = |unit| match unit {
                0xfdd0..=0xfdef | 0xfffe.. => None,
                _ => char::from_u32(u32::from(unit)),
            };
            units.iter().map(|&unit| character(u16::from_be_bytes(unit)).ok_or(Malformed)).collect()
        }
        _ => Err(Malformed),
    }
}

pub fn ascii(bytes: &[u8]) -> Parsed<String> {
    require(bytes.is_ascii()).map(|()| bytes.iter().copied().map(char::from).collect())
}

/// An address of 4 or 16 bytes. An IPv4-mapped one stays IPv6, because name constraints tell them apart.
pub fn address(bytes: &[u8]) -> Option<IpAddr> {
    <[u8; 4]>::try_from(bytes).map(IpAddr::from).or_else(|_| <[u8; 16]>::try_from(bytes).map(IpAddr::from)).ok()
}

/// Whether the name is empty, or all its labels are printable and none is empty.
pub fn is_domain(name: &str) -> bool {
    let fits = |label: &str| !label.is_empty() && label.bytes().all(|byte| byte.is_ascii_graphic());
    name.is_empty() || name.split('.').all(fits)
}

/// The local part of an email address without its quoting, and the domain (RFC 2821, 4.1.2).
pub fn mailbox(email: &str) -> Option<(String, &str)> {
    let is_quoted = email.starts_with('"');
    let mut rest = email[usize::from(is_quoted)..].chars();
    let mut local = String::new();
    loop {
        match rest.next()? {
            '"' if is_quoted && rest.next()? == '@' => break,
            '@' if !is_quoted => break,
            '\\' => local.push(rest.next().filter(|next| !is_quoted || !"\0\n\r".contains(*next))?),
            next if is_quoted && !"\0\t\n\r\"".contains(next) => local.push(next),
            next if is_alphanumeric_or(next, "!#$%&'*+-/=?^_`{|}~.") => local.push(next),
            _ => return None,
        }
    }
    let is_valid = (is_quoted || !local.split('.').any(str::is_empty)) && is_domain(rest.as_str());
    is_valid.then_some((local, rest.as_str()))
}

/// The host and port of a URI, which are empty if it has none. None if the URI is malformed.
pub fn uri_host(uri: &str) -> Option<&str> {
    let (uri, fragment) = uri.split_once('#').unwrap_or((uri, ""));
    if uri.contains(|next: char| next.is_ascii_control()) || !has_whole_escapes(fragment) {
        return None;
    }
    let uri = uri.split('?').next()?;
    let (scheme, rest) = match uri.split_once(':').filter(|(before, _)| !before.contains('/')) {
        Some((scheme, _)) if !is_scheme(scheme) => return None,
        // As in `urn:x:y`, the rest is opaque.
        Some((_, rest)) if !rest.starts_with('/') => return Some(""),
        Some(parts) => parts,
        None => ("", uri),
    };
    let authority = rest.strip_prefix("//").unwrap_or_default().split('/').next()?;
    let (user, host) = authority.rsplit_once('@').unwrap_or(("", authority));
    let is_user = user.chars().all(|next| is_alphanumeric_or(next, "-._:~!$&'()*+,;=%@"));
    let is_web = ["http", "https"].iter().any(|web| scheme.eq_ignore_ascii_case(web));
    (has_whole_escapes(rest) && is_user && is_host_and_port(host, is_web) && is_domain(host)).then_some(host)
}

fn is_scheme(scheme: &str) -> bool {
    scheme.starts_with(|first: char| first.is_ascii_alphabetic())
        && scheme.chars().all(|next| is_alphanumeric_or(next, "+-."))
}

/// Schemes other than the web's may list several hosts, as in `a:1,b:2`.
fn is_host_and_port(host: &str, is_web: bool) -> bool {
    let is_port = |port: &str| port.bytes().all(|byte| byte.is_ascii_digit());
    if let Some((address, rest)) = host.strip_prefix('[').and_then(|host| host.split_once(']')) {
        return address.parse::<Ipv6Addr>().is_ok() && (rest.is_empty() || rest.strip_prefix(':').is_some_and(is_port));
    }
    let parts = if is_web { host.split_once(':') } else { host.rsplit_once(':') };
    parts.is_none_or(|(_, port)| is_port(port))
        && host.chars().all(|next| is_alphanumeric_or(next, "-._:~!$&'()*+,;=<>\""))
}

/// Whether two hexadecimal digits follow each percent sign.
fn has_whole_escapes(text: &str) -> bool {
    let is_whole = |after: &str| after.bytes().take(2).filter(u8::is_ascii_hexdigit).count() == 2;
    text.split('%').skip(1).all(is_whole)
}

fn is_alphanumeric_or(character: char, others: &str) -> bool {
    character.is_ascii_alphanumeric() || others.contains(character)
}
