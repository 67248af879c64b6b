//! Verifies certificate chains by the rules of Go's crypto/x509.
//!
//! The verifier of rustls is made for the public web. Cluster certificates are often made by hand: they have version 1,
//! carry the CA flag on a server certificate, or permit any usage. Go accepts those, so we do too. The rules are:
//! * Each certificate is signed by the next, with a key that may sign and a secure algorithm.
//! * Each certificate is valid now and has no unknown critical extension.
//! * An intermediate must carry the CA flag. Path lengths, name constraints and extended key usages apply to the whole
//!   chain.
//! * A certificate that is itself in the trusted set needs no signature.

use std::fmt;
use std::net::Ipv4Addr;
use std::sync::Arc;

use asn1::{ObjectIdentifier, oid};
use rustls::client::danger::HandshakeSignatureValid;
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls13_signature_with_raw_key};
use rustls::pki_types::{CertificateDer, ServerName, SubjectPublicKeyInfoDer, UnixTime};
use rustls::{CertificateError, DigitallySignedStruct, Error, OtherError, PeerMisbehaved};

use super::certificate::Certificate;
use super::hosts::check_host;
use super::signatures::{BadSignature, check_signature};
use super::time::rfc3339;

/// The most signatures checked for one leaf, as in Go. Issuer names can match many candidate chains.
const SIGNATURES_MAX: usize = 100;
/// The most signatures checked against intermediates. Anyone can send those, and one check blocks the wire's thread for
/// up to 4 ms.
const SENT_MAX: usize = 10;
const ANY_USAGE: ObjectIdentifier = oid!(2, 5, 29, 37, 0);
const OUT_OF_TIME: &str = "certificate has expired or is not yet valid";

/// The role in which a certificate is presented.
#[derive(Clone, Copy, Debug)]
pub enum Usage {
    Server,
    Client,
}

impl Usage {
    fn id(self) -> ObjectIdentifier {
        match self {
            Self::Server => oid!(1, 3, 6, 1, 5, 5, 7, 3, 1),
            Self::Client => oid!(1, 3, 6, 1, 5, 5, 7, 3, 2),
        }
    }
}

/// Go's error text for a rejected certificate.
#[derive(Debug)]
struct Refusal(String);

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for Refusal {}

fn refusal(words: impl Into<String>) -> CertificateError {
    CertificateError::Other(OtherError(Arc::new(Refusal(words.into()))))
}

/// The trusted certificate authorities.
#[derive(Debug)]
pub struct Trusted {
    authorities: Vec<Certificate>,
    algorithms: WebPkiSupportedAlgorithms,
}

/// The search for a chain.
struct ChainSearch<'a> {
    trusted: &'a Trusted,
    sent: &'a [Certificate],
    usage: Usage,
    now: Option<i64>,
    signatures: usize,
    sent_signatures: usize,
    /// Why the first plausible issuer was rejected, and its name.
    hint: Option<(String, String)>,
    /// Why the first complete chain was rejected.
    against: Option<CertificateError>,
}

impl Trusted {
    pub fn new(authorities: Vec<Certificate>, algorithms: WebPkiSupportedAlgorithms) -> Self {
        Self { authorities, algorithms }
    }

    pub fn subjects(&self) -> impl Iterator<Item = &[u8]> {
        self.authorities.iter().map(|authority| authority.subject.as_slice())
    }

    /// Verify the leaf for `usage`, and for `host` if given, and return it parsed. `rest` holds the intermediates.
    pub fn verify(
        &self,
        leaf: &CertificateDer<'_>,
        rest: &[CertificateDer<'_>],
        usage: Usage,
        host: Option<&str>,
        now: UnixTime,
    ) -> Result<Certificate, Error> {
        self.verify_at(leaf, rest, usage, host, Some(i64::try_from(now.as_secs()).unwrap_or(i64::MAX)))
    }

    /// Verify the chain of an open connection, which the `former` authorities have accepted.
    ///
    /// Dates do not count. The leaf may have expired since, and a renewed authority begins after the handshake.
    pub fn verify_again(&self, former: &Self, chain: &[CertificateDer<'_>], usage: Usage) -> Result<(), String> {
        let has_all = former.authorities.iter().all(|old| self.authorities.iter().any(|new| new.der == old.der));
        let (false, [leaf, rest @ ..]) = (has_all, chain) else { return Ok(()) };
        match self.verify_at(leaf, rest, usage, None, None) {
            Ok(_) => Ok(()),
            Err(Error::InvalidCertificate(why)) => Err(format!("x509: {}", certificate_words(&why))),
            Err(other) => Err(other.to_string()),
        }
    }

    fn verify_at(
        &self,
        leaf: &CertificateDer<'_>,
        rest: &[CertificateDer<'_>],
        usage: Usage,
        host: Option<&str>,
        now: Option<i64>,
    ) -> Result<Certificate, Error> {
        let leaf = parse_sent(leaf)?;
        let sent = rest.iter().map(parse_sent).collect::<Result<Vec<_>, _>>()?;
        check_itself(&leaf, 0, now)?;
        if let Some(host) = host {
            let expected = ServerName::from(Ipv4Addr::UNSPECIFIED); // nothing shows it
            // This variant carries our text and makes rustls send the alert that Go sends, "bad certificate".
            let carrying = |words| CertificateError::NotValidForNameContext { expected, presented: vec![words] };
            check_host(&leaf, host).map_err(carrying)?;
        }
        let (signatures, sent_signatures, hint, against) = Default::default();
        let mut search =
            ChainSearch { trusted: self, sent: &sent, usage, now, signatures, sent_signatures, hint, against };
        let is_named = self.authorities.iter().any(|authority| authority.der == leaf.der);
        if is_named && search.accepts(&[&leaf]) || !is_named && search.climb(&mut vec![&leaf]) {
            return Ok(leaf);
        }
        Err(search.failure().into())
    }
}

impl<'a> ChainSearch<'a> {
    /// Whether `chain` can be extended to a trusted authority.
    fn climb(&mut self, chain: &mut Vec<&'a Certificate>) -> bool {
        let last = chain[chain.len() - 1];
        let trusted = self.trusted.authorities.iter().map(|each| (each, true));
        for (candidate, is_trusted) in trusted.chain(self.sent.iter().map(|each| (each, false))) {
            if candidate.subject != last.issuer || chain.iter().any(|each| is_same(each, candidate)) {
                continue;
            }
            self.signatures += 1;
            self.sent_signatures += usize::from(!is_trusted);
            if self.signatures > SIGNATURES_MAX || self.sent_signatures > SENT_MAX {
                return false;
            }
            if let Err(why) = self.check_parent(chain, candidate, is_trusted) {
                self.hint = self.hint.take().or_else(|| Some((why?, name_of(candidate))));
                continue;
            }
            chain.push(candidate);
            if if is_trusted { self.accepts(chain) } else { self.climb(chain) } {
                return true;
            }
            chain.pop();
        }
        false
    }

    /// Check that `parent` may sign certificates and has signed the last one of the chain. `Err(None)` means that the
    /// name matches but another key made the signature.
    fn check_parent(
        &self,
        chain: &[&Certificate],
        parent: &Certificate,
        is_trusted: bool,
    ) -> Result<(), Option<String>> {
        let is_denied = match parent.is_authority {
            Some(says) => !says,
            None => parent.version == 3,
        };
        if is_denied || parent.may_not_sign {
            let words = "x509: invalid signature: parent certificate cannot sign this kind of certificate";
            return Err(Some(words.to_owned()));
        }
        let child = chain[chain.len() - 1];
        match check_signature(self.trusted.algorithms.all, child, &parent.key) {
            Ok(()) => {}
            Err(BadSignature::Wrong) => return Err(None),
            Err(BadSignature::Unsupported(why)) => return Err(Some(why)),
        }
        if !is_trusted && parent.is_authority != Some(true) {
            return Err(Some("x509: certificate is not authorized to sign other certificates".to_owned()));
        }
        check_itself(parent, chain.len() - 1, self.now)
            .map_err(|error| Some(format!("x509: {}", certificate_words(&error))))
    }

    /// Whether a complete chain satisfies its policy mappings, extended key usages and name constraints.
    fn accepts(&mut self, chain: &[&Certificate]) -> bool {
        // Mappings count from the top down, until an intermediate has no policies.
        let intermediates = chain[1..].iter().rev().skip(1);
        if intermediates.take_while(|each| each.has_policies).any(|each| each.maps_any_policy) {
            self.against.get_or_insert(refusal("no valid chains built: 1 candidate chains with invalid policies"));
            return false;
        }
        let wanted = [self.usage.id(), ANY_USAGE];
        let serves = |usages: &[_]| usages.is_empty() || usages.iter().any(|usage| wanted.contains(usage));
        if !chain.iter().all(|certificate| serves(&certificate.usages)) {
            self.against.get_or_insert(CertificateError::InvalidPurpose);
            return false;
        }
        for (place, authority) in chain.iter().enumerate() {
            let Some(constraints) = &authority.constraints else { continue };
            for below in &chain[..place] {
                if let Err(why) = constraints.check(below) {
                    let words =
                        format!("a root or intermediate certificate is not authorized to sign for this name: {why}");
                    self.against.get_or_insert(refusal(words));
                    return false;
                }
            }
        }
        true
    }

    fn failure(self) -> CertificateError {
        match (self.against, self.hint) {
            (Some(against), _) => against,
            (None, Some((why, name))) => refusal(format!(
                "certificate signed by unknown authority (possibly because of {why:?} while trying to verify candidate \
                 authority certificate {name:?})"
            )),
            (None, None) => CertificateError::UnknownIssuer,
        }
    }
}

/// Parse a certificate that the other side has sent.
fn parse_sent(der: &CertificateDer<'_>) -> Result<Certificate, CertificateError> {
    let certificate = Certificate::parse(der).map_err(|why| refusal(why.trim_start_matches("x509: ")))?;
    certificate.key.unwelcome().map_or(Ok(certificate), |why| Err(refusal(why)))
}

/// Check one certificate on its own. `below` counts the intermediates between it and the leaf. Without `now`, any
/// dates will do.
fn check_itself(certificate: &Certificate, below: usize, now: Option<i64>) -> Result<(), CertificateError> {
    if certificate.has_unknown_demands {
        return Err(CertificateError::UnhandledCriticalExtension);
    }
    let moment = |seconds: i64| UnixTime::since_unix_epoch(std::time::Duration::from_secs(seconds.max(0) as u64));
    if let Some(now) = now.filter(|now| *now < certificate.begin) {
        let (time, not_before) = (moment(now), moment(certificate.begin));
        return Err(CertificateError::NotValidYetContext { time, not_before });
    }
    if let Some(now) = now.filter(|now| *now > certificate.end) {
        let (time, not_after) = (moment(now), moment(certificate.end));
        return Err(CertificateError::ExpiredContext { time, not_after });
    }
    match certificate.path_length {
        Some(length) if below > length => Err(refusal("too many intermediates for path length constraint")),
        _ => Ok(()),
    }
}

/// Whether two certificates belong to the same authority, so that a chain with both would have a loop.
fn is_same(one: &Certificate, other: &Certificate) -> bool {
    (&one.subject, &one.key.info, &one.names) == (&other.subject, &other.key.info, &other.names)
}

fn name_of(certificate: &Certificate) -> String {
    match certificate.common_name.as_str() {
        "" => format!("serial:{}", super::hex(&certificate.serial)),
        name => name.to_owned(),
    }
}

/// The methods that rustls requires alike of a client's and a server's verifier. Both have a field `algorithms`.
macro_rules! handshake_checks {
    () => {
        handshake_checks!(verify_tls12_signature, false);
        handshake_checks!(verify_tls13_signature, true);

        fn supported_verify_schemes(&self) -> Vec<rustls::SignatureScheme> {
            self.algorithms.supported_schemes()
        }
    };
    ($method:ident, $is_tls13:literal) => {
        fn $method(
            &self,
            message: &[u8],
            certificate: &rustls::pki_types::CertificateDer<'_>,
            signed: &rustls::DigitallySignedStruct,
        ) -> Result<rustls::client::danger::HandshakeSignatureValid, rustls::Error> {
            $crate::x509::check_handshake(&self.algorithms, message, certificate, signed, $is_tls13)
        }
    };
}
pub(crate) use handshake_checks;

/// Whether a handshake was signed with the certificate's key.
pub fn check_handshake(
    algorithms: &WebPkiSupportedAlgorithms,
    message: &[u8],
    certificate: &CertificateDer<'_>,
    signed: &DigitallySignedStruct,
    is_tls13: bool,
) -> Result<HandshakeSignatureValid, Error> {
    let key = parse_sent(certificate)?.key;
    if let Some(why) = key.unusable() {
        return Err(refusal(why).into());
    }
    if is_tls13 {
        let key = SubjectPublicKeyInfoDer::from(key.info);
        return verify_tls13_signature_with_raw_key(message, &key, signed, algorithms);
    }
    // TLS 1.2 names a hash, and leaves the curve to the certificate.
    let fitting = algorithms.mapping.iter().filter(|(scheme, _)| *scheme == signed.scheme).flat_map(|(_, all)| *all);
    let mut fitting = fitting.filter(|each| each.public_key_alg_id().as_ref() == key.algorithm);
    match fitting.next() {
        None => Err(PeerMisbehaved::SignedHandshakeWithUnadvertisedSigScheme.into()),
        Some(algorithm) => match algorithm.verify_signature(&key.bytes, message, signed.signature()) {
            Ok(()) => Ok(HandshakeSignatureValid::assertion()),
            Err(_) => Err(CertificateError::BadSignature.into()),
        },
    }
}

/// Go's text for a certificate error, without the `x509: ` prefix.
pub fn certificate_words(found: &CertificateError) -> String {
    match found {
        CertificateError::UnknownIssuer => "certificate signed by unknown authority".to_owned(),
        CertificateError::ExpiredContext { time, not_after } => {
            format!("{OUT_OF_TIME}: current time {} is after {}", told(*time), told(*not_after))
        }
        CertificateError::NotValidYetContext { time, not_before } => {
            format!("{OUT_OF_TIME}: current time {} is before {}", told(*time), told(*not_before))
        }
        CertificateError::InvalidPurpose => "certificate specifies an incompatible key usage".to_owned(),
        CertificateError::UnhandledCriticalExtension => "unhandled critical extension".to_owned(),
        CertificateError::BadSignature => "the handshake is not signed with the certificate's key".to_owned(),
        CertificateError::Other(OtherError(refusal)) => refusal.to_string(),
        CertificateError::NotValidForNameContext { presented, .. } => presented.concat(),
        other => crate::variant_name::plain(other),
    }
}

fn told(time: UnixTime) -> String {
    rfc3339(i64::try_from(time.as_secs()).unwrap_or(i64::MAX))
}
