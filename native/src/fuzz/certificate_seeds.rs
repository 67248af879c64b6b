//! The seeds of the target `certificates`: one of each structure, key and algorithm that we read.

use std::slice::from_ref;

use base64ct::{Base64, Encoding};
use p256::elliptic_curve::sec1::ToEncodedPoint;

use super::END;
use super::certificates::{FORGED_CHAIN, PEM, PRIVATE_KEY, REVOCATIONS, SIGNED_CHAIN};
use super::der::{element, from_notation, literal, nested, oid, sequence};

const ED25519: &str = "1.3.101.112";
const ECDSA: &str = "1.2.840.10045.2.1";
const P256: &str = "1.2.840.10045.3.1.7";
const P384: &str = "1.3.132.0.34";
const P521: &str = "1.3.132.0.35";

pub fn all() -> Vec<Vec<u8>> {
    let seed = |kind, host: &str, content: &[u8]| [&[kind], host.as_bytes(), END, content].concat();
    let plain = Signer::ed25519();
    let leaf = plain.certificate("leaf", "middle", &leaf_extensions());
    let chain = [leaf, plain.certificate("middle", "root", &authority_extensions()), plain.root()].concat();
    let mut seeds = Vec::from(["", "a.b.test", "10.0.0.1"].map(|host| seed(FORGED_CHAIN, host, &chain)));
    for signer in [Signer::ed25519(), Signer::rsa(), Signer::p256(), Signer::p521()] {
        let chain = [signer.certificate("leaf", "root", &[]), signer.root()].concat();
        seeds.extend([FORGED_CHAIN, SIGNED_CHAIN].map(|kind| seed(kind, "", &chain)));
    }
    for (curve, bytes) in [(P256, 32), (P384, 48), (P521, 66)] {
        let key = sequence(&[element(2, &[1]), element(4, &vec![1; bytes]), nested(0xa0, &[oid(curve)])]);
        let wrapped = sequence(&[element(2, &[0]), sequence(&[oid(ECDSA), oid(curve)]), nested(4, from_ref(&key))]);
        seeds.extend([key, wrapped].map(|key| seed(PRIVATE_KEY, "", &key)));
    }
    let key = sequence(&[element(2, &[0]), sequence(&[oid(ED25519)]), nested(4, &[element(4, &[1; 32])])]);
    let file = pem("CERTIFICATE", &plain.root()) + &pem("PRIVATE KEY", &key);
    let utf16: Vec<u8> = file.encode_utf16().flat_map(u16::to_le_bytes).collect();
    let encrypted = file.replace("KEY-----\r\nM", "KEY-----\nProc-Type: 4,ENCRYPTED\nM");
    seeds.extend([file.as_bytes(), &utf16, encrypted.as_bytes()].map(|file| seed(PEM, "", file)));
    let list = revocation_list(&plain);
    seeds.extend([&list, pem("X509 CRL", &list).as_bytes()].map(|file| seed(REVOCATIONS, "", file)));
    seeds
}

/// A public key, and the algorithm that signs with it. Its signatures are well-formed and wrong.
struct Signer {
    key: Vec<u8>,
    algorithm: Vec<u8>,
}

impl Signer {
    fn new(kind: &[Vec<u8>], key: Vec<u8>, algorithm: &[Vec<u8>]) -> Self {
        Self { key: sequence(&[sequence(kind), nested(3, &[vec![0], key])]), algorithm: sequence(algorithm) }
    }

    fn ed25519() -> Self {
        Self::new(&[oid(ED25519)], vec![1; 32], &[oid(ED25519)])
    }

    fn rsa() -> Self {
        let hash = sequence(&[oid("2.16.840.1.101.3.4.2.1"), element(5, &[])]);
        let mask = sequence(&[oid("1.2.840.113549.1.1.8"), hash.clone()]);
        let pss = sequence(&[nested(0xa0, &[hash]), nested(0xa1, &[mask]), nested(0xa2, &[element(2, &[32])])]);
        let key = sequence(&[element(2, &[0x7f; 257]), element(2, &[1, 0, 1])]);
        Self::new(&[oid("1.2.840.113549.1.1.1"), element(5, &[])], key, &[oid("1.2.840.113549.1.1.10"), pss])
    }

    fn p256() -> Self {
        let point = p256::AffinePoint::GENERATOR.to_encoded_point(false);
        Self::new(&[oid(ECDSA), oid(P256)], literal(point.as_bytes()), &[oid("1.2.840.10045.4.3.2")])
    }

    fn p521() -> Self {
        let point = p521::AffinePoint::GENERATOR.to_encoded_point(false);
        Self::new(&[oid(ECDSA), oid(P521)], literal(point.as_bytes()), &[oid("1.2.840.10045.4.3.4")])
    }

    fn signed(&self, content: &[Vec<u8>]) -> Vec<u8> {
        let signature = nested(3, &[vec![0], sequence(&[element(2, &[1]), element(2, &[1])])]);
        sequence(&[sequence(content), self.algorithm.clone(), signature])
    }

    fn certificate(&self, subject: &str, issuer: &str, extensions: &[Vec<u8>]) -> Vec<u8> {
        self.signed(&[
            nested(0xa0, &[element(2, &[2])]),
            element(2, &[1]),
            self.algorithm.clone(),
            name(issuer),
            sequence(&[time(), element(0x18, b"20991231235959Z")]),
            name(subject),
            self.key.clone(),
            nested(0xa3, &[sequence(extensions)]),
        ])
    }

    fn root(&self) -> Vec<u8> {
        self.certificate("root", "root", &[extension(19, sequence(&[element(1, &[0xff])]))])
    }
}

fn leaf_extensions() -> Vec<Vec<u8>> {
    let uri = element(0x86, b"https://me@c.test:1/%20?q#f");
    let emails = [element(0x81, b"me@b.test"), element(0x81, b"\"m\\e\"@b.test")].concat();
    let addresses = [element(0x87, &[10, 0, 0, 1]), element(0x87, &[1; 16])].concat();
    let access = sequence(&[sequence(&[oid("1.3.6.1.5.5.7.48.1"), uri.clone()])]);
    vec![
        extension(17, sequence(&[element(0x82, b"*.b.test"), addresses, emails, uri.clone()])),
        extension(37, sequence(&[oid("1.3.6.1.5.5.7.3.1"), oid("1.3.6.1.5.5.7.3.2")])),
        extension(31, sequence(&[sequence(&[nested(0xa0, &[nested(0xa0, &[uri])])])])),
        extension(35, sequence(&[element(0x80, b"id")])),
        sequence(&[oid("1.3.6.1.5.5.7.1.1"), element(1, &[0]), nested(4, &[access])]),
    ]
}

fn authority_extensions() -> Vec<Vec<u8>> {
    let subtrees = |tag, names: &[(u8, &[u8])]| {
        nested(tag, &names.iter().map(|(kind, name)| sequence(&[element(*kind, name)])).collect::<Vec<_>>())
    };
    let (network, everything) = ([10, 0, 0, 0, 255, 0, 0, 0], [0; 32]);
    let permitted = [(0x82, &b"test"[..]), (0x81, b"b.test"), (0x86, b".test"), (0x87, &network), (0x87, &everything)];
    let excluded = [(0x82, &b"x.y.test"[..]), (0x81, b"you@b.test"), (0x87, &[10, 1, 0, 0, 255, 255, 0, 0])];
    vec![
        extension(19, sequence(&[element(1, &[0xff]), element(2, &[0])])),
        extension(15, element(3, &[2, 4])),
        extension(14, element(4, b"id")),
        extension(30, sequence(&[subtrees(0xa0, &permitted), subtrees(0xa1, &excluded)])),
        extension(32, sequence(&[sequence(&[oid("2.5.29.32.0")])])),
        extension(33, sequence(&[sequence(&[oid("2.5.29.32.1"), oid("2.5.29.32.2")])])),
        extension(54, element(2, &[1])),
    ]
}

fn revocation_list(signer: &Signer) -> Vec<u8> {
    let entry = sequence(&[element(2, &[7]), time(), sequence(&[extension(21, element(10, &[1]))])]);
    let extensions = [extension(20, element(2, &[1])), extension(35, sequence(&[]))];
    let (revoked, extensions) = (sequence(&[entry]), nested(0xa0, &[sequence(&extensions)]));
    signer.signed(&[element(2, &[1]), signer.algorithm.clone(), name("root"), time(), time(), revoked, extensions])
}

fn name(common_name: &str) -> Vec<u8> {
    sequence(&[nested(0x31, &[sequence(&[oid("2.5.4.3"), element(0x0c, common_name.as_bytes())])])])
}

fn time() -> Vec<u8> {
    element(0x17, b"200101000000Z")
}

fn extension(number: u8, value: Vec<u8>) -> Vec<u8> {
    sequence(&[oid(&format!("2.5.29.{number}")), nested(4, &[value])])
}

fn pem(kind: &str, notation: &[u8]) -> String {
    format!("-----BEGIN {kind}-----\r\n{}\n-----END {kind}-----\n", Base64::encode_string(&from_notation(notation)))
}
