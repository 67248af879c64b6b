//! Translates I/O and TLS errors into Go's texts.

use rustls::{AlertDescription, CertificateError, Error, InvalidMessage, PeerIncompatible};

use crate::server::tls::NOT_ALLOWED;
use crate::x509::certificate_words;

/// Go's text for a TLS error, or our own where Go has none.
pub fn words(error: &Error) -> String {
    match error {
        Error::AlertReceived(alert) => remote_alert(*alert),
        Error::DecryptError => "local error: tls: bad record MAC".to_owned(),
        // Only `Allowed::check` returns this variant.
        Error::InvalidCertificate(CertificateError::NotValidForName) => NOT_ALLOWED.to_owned(),
        Error::NoCertificatesPresented => "tls: client didn't provide a certificate".to_owned(),
        Error::PeerIncompatible(PeerIncompatible::NoCipherSuitesInCommon) => {
            "tls: no cipher suite supported by both client and server".to_owned()
        }
        Error::InvalidCertificate(found) => {
            format!("tls: failed to verify certificate: x509: {}", certificate_words(found))
        }
        Error::InvalidMessage(InvalidMessage::InvalidContentType) => {
            "tls: first record does not look like a TLS handshake".to_owned()
        }
        Error::PeerIncompatible(why) => format!("tls: nothing both sides can speak: {}", plain(why)),
        Error::PeerMisbehaved(why) => format!("tls: the other side broke the protocol: {}", plain(why)),
        Error::InvalidMessage(why) => format!("tls: a message cannot be read: {}", plain(why)),
        Error::InappropriateMessage { .. } | Error::InappropriateHandshakeMessage { .. } => {
            "tls: unexpected message".to_owned()
        }
        other => format!("tls: {other}"),
    }
}

/// Spell out a variant's name: `NoKxGroupsInCommon` becomes `no kx groups in common`.
pub fn plain(name: &impl std::fmt::Debug) -> String {
    let mut words = String::new();
    for char in format!("{name:?}").chars() {
        if char.is_ascii_uppercase() && words.ends_with(|last: char| last.is_ascii_lowercase() || last.is_ascii_digit())
        {
            words.push(' ');
        }
        words.push(char.to_ascii_lowercase());
    }
    words
}

/// Go's text for an alert from the peer.
pub fn remote_alert(alert: AlertDescription) -> String {
    format!("remote error: tls: {}", alert_words(alert))
}

fn alert_words(alert: AlertDescription) -> String {
    let text = match alert {
        AlertDescription::UnexpectedMessage => "unexpected message",
        AlertDescription::BadRecordMac => "bad record MAC",
        AlertDescription::HandshakeFailure => "handshake failure",
        AlertDescription::BadCertificate => "bad certificate",
        AlertDescription::UnsupportedCertificate => "unsupported certificate",
        AlertDescription::CertificateRevoked => "revoked certificate",
        AlertDescription::CertificateExpired => "expired certificate",
        AlertDescription::CertificateUnknown => "unknown certificate",
        AlertDescription::IllegalParameter => "illegal parameter",
        AlertDescription::UnknownCA => "unknown certificate authority",
        AlertDescription::AccessDenied => "access denied",
        AlertDescription::DecodeError => "error decoding message",
        AlertDescription::DecryptError => "error decrypting message",
        AlertDescription::ProtocolVersion => "protocol version not supported",
        AlertDescription::InternalError => "internal error",
        AlertDescription::UnrecognisedName => "unrecognized name",
        AlertDescription::CertificateRequired => "certificate required",
        AlertDescription::NoApplicationProtocol => "no application protocol",
        other => return format!("alert({})", u8::from(other)),
    };
    text.to_owned()
}
