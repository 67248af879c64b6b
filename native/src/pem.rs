//! Parses PEM files leniently.
//!
//! Unlike Go, we accept a byte order mark, also that of UTF-16, and whitespace around lines, as Windows writes them.

use std::borrow::Cow;

use base64ct::{Base64Unpadded, Encoding};
use pyo3::prelude::*;
use rustls::pki_types::CertificateDer;

const BEGIN: &str = "-----BEGIN ";
const DASHES: &str = "-----";
/// Everything signed has this byte in its DER, and no text has it.
const OID_TAG: char = '\x06';

pub struct Block {
    pub kind: String,
    pub der: Vec<u8>,
    /// It can only be read with a password.
    pub is_encrypted: bool,
}

/// The blocks of a file, in order. Other text and malformed blocks are skipped.
pub fn blocks(file: &[u8]) -> Vec<Block> {
    let text = text(file);
    let mut found = Vec::new();
    let mut lines = text.lines();
    while let Some(line) = lines.next() {
        let Some(kind) = line.strip_prefix(BEGIN).and_then(|rest| rest.strip_suffix(DASHES)) else { continue };
        let end = format!("-----END {kind}-----");
        let mut ahead = lines.clone();
        let mut body = String::new();
        let mut is_encrypted = kind.starts_with("ENCRYPTED ");
        let is_whole = ahead.by_ref().take_while(|line| !line.starts_with(BEGIN)).any(|line| {
            // Header lines precede the data.
            if line.contains(':') {
                is_encrypted |= line.ends_with(",ENCRYPTED");
            } else if line != end {
                body.extend(line.chars().filter(|char| !char.is_whitespace()));
            }
            line == end
        });
        let body = body.trim_end_matches('=');
        if let (true, Ok(der)) = (is_whole, Base64Unpadded::decode_vec(body)) {
            found.push(Block { kind: kind.to_owned(), der, is_encrypted });
            lines = ahead;
        }
    }
    found
}

/// The content of every block of a kind. None if one of them is damaged, or if DER lies among the text.
pub fn all_or_none(file: &[u8], kind: &str) -> Option<Vec<Vec<u8>>> {
    let found: Vec<_> = blocks(file).into_iter().filter(|block| block.kind == kind).map(|block| block.der).collect();
    let text = decoded(file).replace('\0', ""); // so that a block in UTF-16 without a mark counts as damaged
    let count = |edge: &str| text.matches(&format!("{edge} {kind}")).count();
    (count("BEGIN") == found.len() && count("END") == found.len() && !text.contains(OID_TAG)).then_some(found)
}

/// Normalize a PEM file so that Python's libraries can read it.
#[pyfunction]
pub fn plain_pem(file: &[u8]) -> Cow<'static, [u8]> {
    Cow::Owned(text(file).into_bytes())
}

/// Convert to UTF-8 without a byte order mark, and trim each line.
fn text(file: &[u8]) -> String {
    // Two files may have been concatenated without a newline between them.
    let text = decoded(file).replace("----------BEGIN ", "-----\n-----BEGIN ");
    text.replace("\r\n", "\n").split_terminator(['\r', '\n']).flat_map(|line| [line.trim(), "\n"]).collect()
}

fn decoded(file: &[u8]) -> Cow<'_, str> {
    encoding_rs::UTF_8.decode(file).0
}

/// The certificates of a file.
pub fn certificates(file: &[u8]) -> Vec<CertificateDer<'static>> {
    blocks(file).into_iter().filter(|block| block.kind == "CERTIFICATE").map(|block| block.der.into()).collect()
}
