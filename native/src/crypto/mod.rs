//! Provides the TLS algorithms: ring's, plus ML-KEM, P-521 and the mixed pairs of curve and hash that Go supports.

mod ecdsa;
mod exchange;
mod hybrid;
mod keys;

pub use keys::identity;

use std::sync::{Arc, OnceLock};

use rustls::crypto::{CryptoProvider, ring};
use rustls::version::{TLS12, TLS13};
use rustls::{NamedGroup, SupportedCipherSuite, SupportedProtocolVersion};

/// The allowed TLS versions and cipher suites. As in Go, `suites` affects only TLS 1.2; an empty list allows all.
#[derive(Default)]
pub struct Choice<'a> {
    pub suites: &'a [u16],
    pub no_tls12: bool,
    pub no_tls13: bool,
}

impl Choice<'_> {
    pub fn versions(&self) -> Vec<&'static SupportedProtocolVersion> {
        let taken = [(&TLS13, self.no_tls13), (&TLS12, self.no_tls12)];
        taken.into_iter().filter(|(_, refused)| !refused).map(|(version, _)| version).collect()
    }

    pub fn provider(&self) -> Arc<CryptoProvider> {
        if self.suites.is_empty() {
            return provider();
        }
        let mut chosen = CryptoProvider::clone(&provider());
        chosen.cipher_suites.retain(|suite| {
            matches!(suite, SupportedCipherSuite::Tls13(_)) || self.suites.contains(&suite.suite().into())
        });
        Arc::new(chosen)
    }

    /// A provider whose only key exchange is X25519MLKEM768, if that is allowed.
    pub fn hybrid_provider(&self) -> Option<Arc<CryptoProvider>> {
        let mut chosen = CryptoProvider::clone(&self.provider());
        chosen.kx_groups.retain(|group| group.name() == NamedGroup::X25519MLKEM768);
        (!self.no_tls13 && !chosen.kx_groups.is_empty()).then(|| Arc::new(chosen))
    }
}

pub fn provider() -> Arc<CryptoProvider> {
    static MADE: OnceLock<Arc<CryptoProvider>> = OnceLock::new();
    MADE.get_or_init(|| {
        let mut provider = ring::default_provider();
        provider.signature_verification_algorithms = ecdsa::added_to(provider.signature_verification_algorithms);
        if hybrid::is_enabled() {
            provider.kx_groups.insert(0, &hybrid::X25519MlKem768);
        }
        provider.kx_groups.push(&exchange::P521);
        provider.key_provider = &keys::Keys;
        Arc::new(provider)
    })
    .clone()
}
