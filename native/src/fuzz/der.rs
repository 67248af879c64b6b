//! A notation for DER without lengths, in which the fuzzer can change an element and leave those around it whole.
//!
//! `OPEN`, a tag, the content and `CLOSE` make an element. Any other byte stands for itself, and so does one that
//! follows `ESCAPE`. So the notation can also express malformed DER.

const OPEN: u8 = 0xf8;
const CLOSE: u8 = 0xf9;
const ESCAPE: u8 = 0xfa;
/// Closing an element moves its content, so a greater depth would make this the slowest part of a target.
const DEPTH_MAX: usize = 32;

pub fn from_notation(notation: &[u8]) -> Vec<u8> {
    let (mut der, mut starts) = (Vec::new(), Vec::new());
    let mut bytes = notation.iter().copied();
    while let Some(byte) = bytes.next() {
        match byte {
            OPEN if starts.len() < DEPTH_MAX => {
                der.extend(bytes.next());
                starts.push(der.len());
            }
            CLOSE => {
                let Some(start) = starts.pop() else { continue };
                der.splice(start..start, length(der.len() - start));
            }
            ESCAPE => der.extend(bytes.next()),
            _ => der.push(byte),
        }
    }
    der
}

fn length(length: usize) -> Vec<u8> {
    let digits = &length.to_be_bytes()[length.leading_zeros() as usize / 8..];
    match length {
        0..0x80 => vec![length as u8],
        _ => [&[0x80 | digits.len() as u8], digits].concat(),
    }
}

/// The notation of some bytes.
pub fn literal(bytes: &[u8]) -> Vec<u8> {
    let escape = |byte: &u8| (OPEN..=ESCAPE).contains(byte).then_some(ESCAPE);
    bytes.iter().flat_map(|byte| escape(byte).into_iter().chain([*byte])).collect()
}

/// The notation of an element whose parts are given in the notation.
pub fn nested(tag: u8, parts: &[Vec<u8>]) -> Vec<u8> {
    [vec![OPEN, tag], parts.concat(), vec![CLOSE]].concat()
}

pub fn element(tag: u8, content: &[u8]) -> Vec<u8> {
    nested(tag, &[literal(content)])
}

pub fn sequence(parts: &[Vec<u8>]) -> Vec<u8> {
    nested(0x30, parts)
}

pub fn oid(dotted: &str) -> Vec<u8> {
    element(6, &asn1::write_single(&asn1::ObjectIdentifier::from_string(dotted).unwrap()).unwrap()[2..])
}
