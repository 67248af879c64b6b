//! Restricts peers to certificates with certain common names or host names.

use rustls::{CertificateError, Error};

use super::certificate::Certificate;

/// The peer's certificate must have one of these names. If both lists are empty, any name is allowed.
#[derive(Clone, Debug, Default)]
pub struct Allowed {
    pub common_names: Vec<String>,
    pub hosts: Vec<String>,
}

impl Allowed {
    pub fn check(&self, certificate: &Certificate) -> Result<(), Error> {
        if self.common_names.is_empty() && self.hosts.is_empty() {
            return Ok(());
        }
        if self.common_names.contains(&certificate.common_name) || self.hosts.iter().any(|host| certificate.names(host))
        {
            return Ok(());
        }
        // This error makes rustls send the alert that Go sends, "bad certificate".
        Err(CertificateError::NotValidForName.into())
    }
}
