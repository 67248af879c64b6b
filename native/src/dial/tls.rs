//! Configures TLS for outgoing connections and verifies their servers.

use std::future::pending;
use std::io;
use std::net::Ipv4Addr;
use std::sync::Arc;

use pyo3::exceptions::PyValueError;
use pyo3::prelude::*;
use rustls::client::Resumption;
use rustls::client::danger::{ServerCertVerified, ServerCertVerifier};
use rustls::crypto::WebPkiSupportedAlgorithms;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::sign::SingleCertAndKey;
use rustls::{ClientConfig, Error};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::watch;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use super::Target;
use crate::crypto::{Choice, identity};
use crate::error_text::words;
use crate::x509::{Allowed, RevocationList, Trusted, Usage, authorities, check_not_revoked, handshake_checks, revoked};

pub struct DialTls {
    config: Arc<ClientConfig>,
    verifier: ServerVerifier,
    /// The name to verify instead of the target's host.
    server_name: Option<String>,
    /// The revocation lists, or why their file is unusable. Then it refuses new connections, and closes none.
    revoked: Result<Vec<RevocationList>, String>,
}

pub struct TlsOptions<'a> {
    pub ca: Option<&'a [u8]>,
    pub cert: Option<&'a [u8]>,
    pub key: Option<&'a [u8]>,
    pub server_name: Option<&'a str>,
    pub insecure_skip_verify: bool,
    /// The protocols offered by ALPN, if any.
    pub protocols: &'a [&'a [u8]],
    pub choice: Choice<'a>,
    /// A further restriction on the names in the server's certificate.
    pub allowed: Allowed,
}

impl TlsOptions<'_> {
    pub fn build(&self) -> Result<DialTls, String> {
        let provider = self.choice.provider();
        let builder = ClientConfig::builder_with_provider(provider.clone())
            .with_protocol_versions(&self.choice.versions())
            .map_err(|error| error.to_string())?;
        let algorithms = provider.signature_verification_algorithms;
        let trusted = match self.insecure_skip_verify {
            true => None,
            false => Some(Arc::new(Trusted::new(authorities(self.ca)?, algorithms))),
        };
        let verifier = ServerVerifier { trusted, algorithms, allowed: self.allowed.clone(), host: None };
        let builder = builder.dangerous().with_custom_certificate_verifier(Arc::new(verifier.clone()));
        let mut config = match (self.cert, self.key) {
            (Some(cert), Some(key)) => {
                let identity = SingleCertAndKey::from(identity(cert, key, &provider)?);
                builder.with_client_cert_resolver(Arc::new(identity))
            }
            (None, None) => builder.with_no_client_auth(),
            _ => return Err("cert and key belong together".into()),
        };
        config.alpn_protocols = self.protocols.iter().map(|protocol| protocol.to_vec()).collect();
        let server_name = self.server_name.map(str::to_owned);
        Ok(DialTls { config: Arc::new(config), verifier, server_name, revoked: Ok(Vec::new()) })
    }
}

impl DialTls {
    /// The settings and the server name for a handshake with this target.
    ///
    /// rustls drops a name's final dot, and refuses names that Go takes, such as `etcd.1`. Then the verifier gets the
    /// name from us, and rustls gets an address as a stand-in, for which it sends no name.
    fn toward(&self, target: &Target) -> (Arc<ClientConfig>, ServerName<'static>) {
        let host = self.server_name.as_deref().unwrap_or_else(|| target.host());
        let host = host.split_once('%').map_or(host, |(address, _zone)| address);
        let name = match ServerName::try_from(host.to_owned()) {
            Ok(name) if !host.ends_with('.') => return (self.config.clone(), name),
            Ok(name) => name,
            Err(_) => Ipv4Addr::UNSPECIFIED.into(),
        };
        let verifier = ServerVerifier { host: Some(host.to_owned()), ..self.verifier.clone() };
        let mut config = ClientConfig::clone(&self.config);
        config.dangerous().set_certificate_verifier(Arc::new(verifier));
        config.resumption = Resumption::disabled(); // sessions are kept by the name that rustls knows
        (Arc::new(config), name)
    }

    pub async fn shake_hands<S>(&self, target: &Target, stream: S) -> Result<TlsStream<S>, String>
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        let (config, name) = self.toward(target);
        let stream = TlsConnector::from(config).connect(name, stream).await.map_err(|error| match error.kind() {
            // Go reports a plain "EOF" during the handshake.
            io::ErrorKind::UnexpectedEof => "EOF".to_owned(),
            _ => words(&error),
        })?;
        let listed = self.revoked.as_ref().map_err(|why| format!("the revocation list is unusable: {why}"))?;
        check_not_revoked(listed, stream.get_ref().1.peer_certificates().unwrap_or_default())?;
        Ok(stream)
    }

    /// Wait until later settings refuse a server that these have accepted.
    pub async fn until_refused(
        mut self: Arc<Self>,
        mut changes: watch::Receiver<Arc<Self>>,
        chain: Vec<CertificateDer<'static>>,
    ) {
        while changes.changed().await.is_ok() {
            let later = changes.borrow_and_update().clone();
            if later.check_again(&self, &chain).is_err() {
                return;
            }
            self = later;
        }
        pending().await
    }

    fn check_again(&self, former: &Self, chain: &[CertificateDer<'_>]) -> Result<(), String> {
        if let (Some(new), Some(old)) = (&self.verifier.trusted, &former.verifier.trusted) {
            new.verify_again(old, chain, Usage::Server)?;
        }
        self.revoked.as_ref().map_or(Ok(()), |listed| check_not_revoked(listed, chain))
    }
}

/// Certificates for dialling members, PEM bytes. No protocol is offered by ALPN, as Go's etcd does among members.
#[pyclass(frozen, module = "pyetcd._native")]
pub struct ClientTls {
    pub current: watch::Sender<Arc<DialTls>>,
}

#[pymethods]
impl ClientTls {
    #[new]
    #[pyo3(signature = (
        *, ca = None, cert = None, key = None, server_name = None, insecure_skip_verify = false, allowed_cns = vec![],
        allowed_hostnames = vec![], cipher_suites = vec![], min_version = 12, max_version = 13, crl = None,
    ))]
    #[allow(clippy::too_many_arguments)]
    fn new(
        ca: Option<&[u8]>,
        cert: Option<&[u8]>,
        key: Option<&[u8]>,
        server_name: Option<&str>,
        insecure_skip_verify: bool,
        allowed_cns: Vec<String>,
        allowed_hostnames: Vec<String>,
        cipher_suites: Vec<u16>,
        min_version: u8,
        max_version: u8,
        crl: Option<&[u8]>,
    ) -> PyResult<Self> {
        let choice = Choice { suites: &cipher_suites, no_tls12: min_version > 12, no_tls13: max_version < 13 };
        let allowed = Allowed { common_names: allowed_cns, hosts: allowed_hostnames };
        let options = TlsOptions { ca, cert, key, server_name, insecure_skip_verify, protocols: &[], choice, allowed };
        let mut tls = options.build().map_err(PyValueError::new_err)?;
        if let Some(crl) = crl {
            tls.revoked = revoked(crl);
        }
        Ok(Self { current: watch::Sender::new(Arc::new(tls)) })
    }

    /// Use the settings of `other` for new connections, and check the open ones against them.
    fn replace(&self, other: &Bound<'_, ClientTls>) {
        let fresh = other.get().current.borrow().clone();
        self.current.send_replace(fresh);
    }
}

/// Accepts servers whose certificate chains to a trusted authority and has an allowed name. The handshake signature is
/// checked even when certificate verification is off.
#[derive(Clone, Debug)]
struct ServerVerifier {
    /// None turns certificate verification off.
    trusted: Option<Arc<Trusted>>,
    algorithms: WebPkiSupportedAlgorithms,
    allowed: Allowed,
    /// The name to verify, if rustls knows another.
    host: Option<String>,
}

impl ServerCertVerifier for ServerVerifier {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        rest: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        if let Some(trusted) = &self.trusted {
            let host = self.host.clone().unwrap_or_else(|| name.to_str().into_owned());
            let leaf = trusted.verify(leaf, rest, Usage::Server, Some(&host), now)?;
            self.allowed.check(&leaf)?;
        }
        Ok(ServerCertVerified::assertion())
    }

    handshake_checks!();
}
