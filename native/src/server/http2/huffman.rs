//! Decodes the Huffman code of HPACK (RFC 7541, appendix B).
//!
//! The code is canonical: codes of one length are numbered in symbol order, and longer codes begin where the shorter
//! ones end. The lengths therefore determine the whole code.

/// The code length of each symbol in bits. Symbol 256 (EOS) must not appear in a string.
#[rustfmt::skip]
const LENGTHS: [u8; 257] = [
    13, 23, 28, 28, 28, 28, 28, 28, 28, 24, 30, 28, 28, 30, 28, 28, 28, 28, 28, 28, 28, 28, 30, 28, 28, 28, 28, 28,
    28, 28, 28, 28, 6, 10, 10, 12, 13, 6, 8, 11, 10, 10, 8, 11, 8, 6, 6, 6, 5, 5, 5, 6, 6, 6, 6, 6, 6, 6, 7, 8, 15,
    6, 12, 10, 13, 6, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 8, 7, 8, 13, 19, 13, 14, 6,
    15, 5, 6, 5, 6, 5, 6, 6, 6, 5, 7, 7, 6, 6, 6, 5, 6, 7, 6, 5, 5, 6, 7, 7, 7, 7, 7, 15, 11, 14, 13, 28, 20, 22,
    20, 20, 22, 22, 22, 23, 22, 23, 23, 23, 23, 23, 24, 23, 24, 24, 22, 23, 24, 23, 23, 23, 23, 21, 22, 23, 22, 23,
    23, 24, 22, 21, 20, 22, 22, 23, 23, 21, 23, 22, 22, 24, 21, 22, 23, 23, 21, 21, 22, 21, 23, 22, 23, 23, 20, 22,
    22, 22, 23, 22, 22, 23, 26, 26, 20, 19, 22, 23, 22, 25, 26, 26, 26, 27, 27, 26, 24, 25, 19, 21, 26, 27, 27, 26,
    27, 24, 21, 21, 26, 26, 28, 27, 27, 27, 20, 24, 20, 21, 22, 21, 21, 23, 22, 22, 25, 25, 24, 24, 26, 23, 26, 27,
    26, 26, 27, 27, 27, 27, 27, 28, 27, 27, 27, 27, 27, 26, 30,
];
const SHORTEST: usize = 5;
const LONGEST: usize = 30;
const END: u16 = 256;

/// The codes of one length.
#[derive(Clone, Copy)]
struct Codes {
    /// The first code's number.
    first: u32,
    count: u32,
    /// Where their symbols begin in `SYMBOLS`.
    at: usize,
}

const fn tables() -> ([Codes; LONGEST + 1], [u16; 257]) {
    let mut by_length = [Codes { first: 0, count: 0, at: 0 }; LONGEST + 1];
    let mut symbols = [0; 257];
    let (mut length, mut next, mut placed) = (1, 0, 0);
    while length <= LONGEST {
        next <<= 1;
        by_length[length].first = next;
        by_length[length].at = placed;
        let mut symbol = 0;
        while symbol <= END {
            if LENGTHS[symbol as usize] as usize == length {
                symbols[placed] = symbol;
                placed += 1;
                next += 1;
            }
            symbol += 1;
        }
        by_length[length].count = next - by_length[length].first;
        length += 1;
    }
    (by_length, symbols)
}

static BY_LENGTH: [Codes; LONGEST + 1] = tables().0;
static SYMBOLS: [u16; 257] = tables().1;

/// Decode a string, or return None if it is malformed.
pub fn decode(bytes: &[u8]) -> Option<Vec<u8>> {
    // No symbol is shorter than five bits.
    let mut text = Vec::with_capacity(bytes.len() * 8 / SHORTEST);
    let (mut bits, mut have) = (0u64, 0);
    let mut rest = bytes.iter();
    loop {
        while have <= 64 - 8 {
            let Some(byte) = rest.next() else { break };
            bits = bits << 8 | u64::from(*byte);
            have += 8;
        }
        let mut length = SHORTEST;
        let symbol = loop {
            if length > have {
                // The padding must be fewer than eight bits, all of them set.
                let padding = bits & ((1 << have) - 1);
                return (have < 8 && padding + 1 == 1 << have).then_some(text);
            }
            let code = u32::try_from(bits >> (have - length) & ((1 << length) - 1)).ok()?;
            let Codes { first, count, at } = BY_LENGTH.get(length)?;
            // A number below `first` begins with a shorter code, which would have matched already.
            let place = code.wrapping_sub(*first);
            if place < *count {
                break SYMBOLS[at + place as usize];
            }
            length += 1;
        };
        have -= length;
        text.push(u8::try_from(symbol).ok()?);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn examples_of_the_rfc() {
        let host = [0xf1, 0xe3, 0xc2, 0xe5, 0xf2, 0x3a, 0x6b, 0xa0, 0xab, 0x90, 0xf4, 0xff];
        assert_eq!(decode(&host).as_deref(), Some(&b"www.example.com"[..]));
        assert_eq!(decode(&[0xa8, 0xeb, 0x10, 0x64, 0x9c, 0xbf]).as_deref(), Some(&b"no-cache"[..]));
        assert_eq!(decode(&[]).as_deref(), Some(&b""[..]));
    }

    #[test]
    fn wrong_ends_are_refused() {
        assert_eq!(decode(&[0xff]), None, "eight bits of padding");
        assert_eq!(decode(&[0b0000_0000]), None, "padding of zeros");
        assert_eq!(decode(&[0xff, 0xff, 0xff, 0xff]), None, "the symbol that never stands in a text");
    }
}
