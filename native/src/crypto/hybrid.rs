//! The key exchange X25519MLKEM768 of TLS 1.3 (draft-ietf-tls-ecdhe-mlkem), which resists quantum computers.
//!
//! Both key shares and the secret consist of the ML-KEM part followed by the X25519 part.

use ml_kem::{Ciphertext, Decapsulate, DecapsulationKey, Encapsulate, EncapsulationKey, Kem, KeyExport};
use ml_kem::{MlKem768, TryKeyInit};
use rustls::crypto::ring::kx_group::X25519;
use rustls::crypto::{ActiveKeyExchange, CompletedKeyExchange, SharedSecret, SupportedKxGroup};
use rustls::{Error, NamedGroup, PeerMisbehaved, ProtocolVersion};

const X25519_BYTES: usize = 32;
const INVALID: Error = Error::PeerMisbehaved(PeerMisbehaved::InvalidKeyShare);

/// False if Go's switch turns it off, as operators do where a firewall drops the larger handshake.
pub fn is_enabled() -> bool {
    let settings = std::env::var("GODEBUG").unwrap_or_default();
    settings.rsplit(',').find_map(|setting| setting.strip_prefix("tlsmlkem=")) != Some("0")
}

#[derive(Debug)]
pub struct X25519MlKem768;

impl SupportedKxGroup for X25519MlKem768 {
    /// Make a client's key share.
    fn start(&self) -> Result<Box<dyn ActiveKeyExchange>, Error> {
        let (secret, public) = MlKem768::generate_keypair();
        let classical = X25519.start()?;
        let share = [public.to_bytes().as_slice(), classical.pub_key()].concat();
        Ok(Box::new(ClientExchange { secret, classical, share }))
    }

    /// Answer a client's key share.
    fn start_and_complete(&self, client_share: &[u8]) -> Result<CompletedKeyExchange, Error> {
        let (key, point) = client_share.split_last_chunk::<X25519_BYTES>().ok_or(INVALID)?;
        let key = EncapsulationKey::<MlKem768>::new_from_slice(key).map_err(|_| INVALID)?;
        let (ciphertext, secret) = key.encapsulate();
        let classical = X25519.start_and_complete(point)?;
        Ok(CompletedKeyExchange {
            group: self.name(),
            pub_key: [ciphertext.as_slice(), &classical.pub_key].concat(),
            secret: [secret.as_slice(), classical.secret.secret_bytes()].concat().into(),
        })
    }

    fn name(&self) -> NamedGroup {
        NamedGroup::X25519MLKEM768
    }

    fn usable_for_version(&self, version: ProtocolVersion) -> bool {
        version == ProtocolVersion::TLSv1_3
    }
}

struct ClientExchange {
    secret: DecapsulationKey<MlKem768>,
    classical: Box<dyn ActiveKeyExchange>,
    share: Vec<u8>,
}

impl ActiveKeyExchange for ClientExchange {
    fn complete(self: Box<Self>, server_share: &[u8]) -> Result<SharedSecret, Error> {
        let (ciphertext, point) = server_share.split_last_chunk::<X25519_BYTES>().ok_or(INVALID)?;
        let ciphertext = Ciphertext::<MlKem768>::try_from(ciphertext).map_err(|_| INVALID)?;
        let secret = self.secret.decapsulate(&ciphertext);
        let classical = self.classical.complete(point)?;
        Ok([secret.as_slice(), classical.secret_bytes()].concat().into())
    }

    /// Offer the X25519 part by itself too, so that a server without ML-KEM needs no second round trip.
    fn hybrid_component(&self) -> Option<(NamedGroup, &[u8])> {
        Some((self.classical.group(), self.classical.pub_key()))
    }

    fn complete_hybrid_component(self: Box<Self>, server_share: &[u8]) -> Result<SharedSecret, Error> {
        self.classical.complete(server_share)
    }

    fn pub_key(&self) -> &[u8] {
        &self.share
    }

    fn group(&self) -> NamedGroup {
        NamedGroup::X25519MLKEM768
    }
}
