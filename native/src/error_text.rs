//! Translates I/O and TLS errors into Go's texts.

use std::io;

use rustls::{AlertDescription, CertificateError, Error, InvalidMessage, PeerIncompatible};

use crate::variant_name::plain;
use crate::x509::certificate_words;

/// Go's text for a certificate none of whose names is allowed.
const NOT_ALLOWED: &str = "client certificate authentication failed";

/// Go's text for an I/O error. System errors are in lower case and without the error number.
pub fn words(error: &io::Error) -> String {
    if let Some(text) = tls_words(error) {
        return text;
    }
    if error.kind() == io::ErrorKind::UnexpectedEof {
        return "unexpected EOF".to_owned();
    }
    let text = error.to_string();
    match error.raw_os_error() {
        Some(_) => text.split(" (os error").next().unwrap_or(&text).to_lowercase(),
        None => text,
    }
}

/// Go's text for an I/O error that wraps a TLS error.
pub fn tls_words(error: &io::Error) -> Option<String> {
    error.get_ref()?.downcast_ref().map(rustls_words)
}

/// Go's text for a TLS error, or our own where Go has none.
fn rustls_words(error: &Error) -> String {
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
