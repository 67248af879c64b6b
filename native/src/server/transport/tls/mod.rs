//! Configures TLS for a listener and verifies its clients.
//!
//! Rules that hold here, after etcd's client/pkg/transport:
//! * Allowed names are checked during the handshake. Revocation and, if configured, the client's address are checked
//!   right after it. No request is read before all checks pass.
//! * Sessions are not resumed if client certificates are required, because resumption would skip verification.
//! * `replace` applies to new connections. It also closes open connections whose certificate the new list revokes,
//!   or the new authorities do not vouch for. An unreadable list closes none.

mod address;
pub mod hello;
mod reverse_names;
pub mod revocation_file;

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use pyo3::exceptions::PyValueError;
use pyo3::prelude::*;
use rustls::crypto::{CryptoProvider, WebPkiSupportedAlgorithms};
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::server::{ClientHello, NoServerSessionStorage};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{CipherSuite, DistinguishedName, Error, NamedGroup, ServerConfig};
use tokio::sync::watch;

use self::address::check_address;
use self::revocation_file::RevocationFile;
use crate::crypto::{Choice, identity, provider};
use crate::x509::{Allowed, Certificate, Trusted, Usage, authorities, check_not_revoked, handshake_checks};

/// One version of a listener's TLS settings.
pub struct Secured {
    config: Arc<ServerConfig>,
    /// The same with X25519MLKEM768 as its only key exchange.
    hybrid_config: Option<Arc<ServerConfig>>,
    verifier: Option<Arc<ClientVerifier>>,
    revoked: Option<Arc<RevocationFile>>,
    check_address: bool,
}

impl Secured {
    /// The settings for this client. Go takes X25519MLKEM768 wherever a client lists it, but rustls takes the first.
    pub fn config_for(&self, hello: &ClientHello<'_>) -> Arc<ServerConfig> {
        let lists_it_later =
            hello.named_groups().unwrap_or_default().iter().skip(1).any(|group| *group == NamedGroup::X25519MLKEM768);
        let speaks_tls13 = hello.cipher_suites().contains(&CipherSuite::TLS13_AES_128_GCM_SHA256);
        match &self.hybrid_config {
            Some(hybrid) if lists_it_later && speaks_tls13 => hybrid.clone(),
            _ => self.config.clone(),
        }
    }

    /// Check the client's address and the revocation list after a successful handshake.
    pub async fn check(&self, chain: &[CertificateDer<'_>], address: Option<IpAddr>) -> Result<(), String> {
        if let (true, [leaf, ..], Some(address)) = (self.check_address, chain, address) {
            check_address(&Certificate::parse(leaf)?, address).await?;
        }
        let Some(file) = self.revoked.clone().filter(|_| !chain.is_empty()) else { return Ok(()) };
        let listed = tokio::task::spawn_blocking(move || file.now()).await.map_err(|error| error.to_string())?;
        check_not_revoked(listed.as_ref().as_ref().map_err(String::clone)?, chain)
    }

    /// Check a client that the `former` settings have accepted, against the authorities and the cached list.
    pub fn check_again(&self, former: &Self, chain: &[CertificateDer<'_>]) -> Result<(), String> {
        if let (Some(new), Some(old)) = (&self.verifier, &former.verifier) {
            new.trusted.verify_again(&old.trusted, chain, Usage::Client)?;
        }
        match self.revoked.as_ref().map(|file| file.held()).as_deref() {
            Some(Ok(listed)) => check_not_revoked(listed, chain),
            _ => Ok(()),
        }
    }
}

/// The IP address of a client, or None for a Unix socket.
pub fn ip_of(address: &str) -> Option<IpAddr> {
    address.parse::<SocketAddr>().ok().map(|address| address.ip().to_canonical())
}

#[pyclass(frozen, module = "pyetcd._native")]
pub struct Tls {
    pub current: Arc<Current>,
}

pub struct Current(watch::Sender<Arc<Secured>>);

impl Current {
    pub fn get(&self) -> Arc<Secured> {
        self.0.borrow().clone()
    }

    /// Subscribe to later versions of the settings.
    pub fn changes(&self) -> watch::Receiver<Arc<Secured>> {
        self.0.subscribe()
    }
}

#[pymethods]
impl Tls {
    #[new]
    #[pyo3(signature = (
        cert_chain, key, client_ca = None, *, client_auth = None, crl_file = None, allowed_cns = vec![],
        allowed_hostnames = vec![], check_address = false, cipher_suites = vec![], min_version = 12, max_version = 13,
    ))]
    #[allow(clippy::too_many_arguments)]
    fn new(
        cert_chain: &[u8],
        key: &[u8],
        client_ca: Option<&[u8]>,
        client_auth: Option<bool>,
        crl_file: Option<&str>,
        allowed_cns: Vec<String>,
        allowed_hostnames: Vec<String>,
        check_address: bool,
        cipher_suites: Vec<u16>,
        min_version: u8,
        max_version: u8,
    ) -> PyResult<Self> {
        let choice = Choice { suites: &cipher_suites, no_tls12: min_version > 12, no_tls13: max_version < 13 };
        let allowed = Allowed { common_names: allowed_cns, hosts: allowed_hostnames };
        let asks = client_auth.unwrap_or(client_ca.is_some());
        let identity = identity(cert_chain, key, &choice.provider()).map_err(PyValueError::new_err)?;
        let verifier = asks.then(|| ClientVerifier::new(client_ca, allowed).map(Arc::new));
        let verifier = verifier.transpose().map_err(PyValueError::new_err)?;
        let configure = |provider| {
            let config = server_config(provider, &choice, identity.clone(), verifier.clone());
            config.map(Arc::new).map_err(|error| PyValueError::new_err(error.to_string()))
        };
        let config = configure(choice.provider())?;
        let hybrid_config = choice.hybrid_provider().map(configure).transpose()?;
        let revoked = crl_file.map(|path| Arc::new(RevocationFile::open(path)));
        let secured = Secured { config, hybrid_config, verifier, revoked, check_address };
        Ok(Self { current: Arc::new(Current(watch::Sender::new(Arc::new(secured)))) })
    }

    /// Use the settings of `other` for new connections, and check the open ones against them.
    fn replace(&self, other: &Bound<'_, Tls>) {
        self.current.0.send_replace(other.get().current.get());
    }
}

fn server_config(
    provider: Arc<CryptoProvider>,
    choice: &Choice<'_>,
    identity: Arc<CertifiedKey>,
    verifier: Option<Arc<ClientVerifier>>,
) -> Result<ServerConfig, Error> {
    let builder = ServerConfig::builder_with_provider(provider).with_protocol_versions(&choice.versions())?;
    let asks = verifier.is_some();
    let builder = match verifier {
        Some(verifier) => builder.with_client_cert_verifier(verifier),
        None => builder.with_no_client_auth(),
    };
    let mut config = builder.with_cert_resolver(Arc::new(SingleCertAndKey::from(identity)));
    config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
    if asks {
        config.session_storage = Arc::new(NoServerSessionStorage {});
        config.send_tls13_tickets = 0;
    }
    Ok(config)
}

/// Accepts clients whose certificate chains to a trusted authority and has an allowed name.
#[derive(Debug)]
struct ClientVerifier {
    trusted: Trusted,
    algorithms: WebPkiSupportedAlgorithms,
    /// The authorities' names, which are sent in the certificate request.
    hints: Vec<DistinguishedName>,
    allowed: Allowed,
}

impl ClientVerifier {
    fn new(client_ca: Option<&[u8]>, allowed: Allowed) -> Result<Self, String> {
        let algorithms = provider().signature_verification_algorithms;
        let trusted = Trusted::new(authorities(client_ca)?, algorithms);
        let hints = trusted.subjects().map(|subject| subject.to_vec().into()).collect();
        Ok(Self { trusted, algorithms, hints, allowed })
    }
}

impl ClientCertVerifier for ClientVerifier {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.hints
    }

    fn verify_client_cert(
        &self,
        leaf: &CertificateDer<'_>,
        rest: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        let leaf = self.trusted.verify(leaf, rest, Usage::Client, None, now)?;
        self.allowed.check(&leaf)?;
        Ok(ClientCertVerified::assertion())
    }

    handshake_checks!();
}
