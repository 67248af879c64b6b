//! Reads DER element by element, as strictly as Go does.

pub const BOOLEAN: u8 = 0x01;
pub const INTEGER: u8 = 0x02;
pub const BITS: u8 = 0x03;
pub const OCTETS: u8 = 0x04;
pub const OBJECT_ID: u8 = 0x06;
pub const T61_STRING: u8 = 0x14;
pub const UTC_TIME: u8 = 0x17;
pub const GENERAL_TIME: u8 = 0x18;
pub const BMP_STRING: u8 = 0x1e;
pub const SEQUENCE: u8 = 0x30;
pub const SET: u8 = 0x31;

// The tags of GeneralName.
pub const EMAIL_NAME: u8 = 0x81;
pub const DNS_NAME: u8 = 0x82;
pub const URI_NAME: u8 = 0x86;
pub const IP_ADDRESS: u8 = 0x87;

/// The unread rest of some DER. Each method consumes one element, and returns None if it is missing or malformed.
#[derive(Clone, Copy)]
pub struct Reader<'a>(pub &'a [u8]);

pub struct Element<'a> {
    pub tag: u8,
    pub content: &'a [u8],
    /// With its tag and length.
    pub whole: &'a [u8],
}

impl<'a> Reader<'a> {
    pub fn is_empty(self) -> bool {
        self.0.is_empty()
    }

    pub fn next_is(self, tag: u8) -> bool {
        self.0.first() == Some(&tag)
    }

    pub fn any(&mut self) -> Option<Element<'a>> {
        let &[tag, first, ref rest @ ..] = self.0 else { return None };
        if tag & 0x1f == 0x1f {
            return None; // certificates have no multi-byte tags
        }
        let digits = if first < 0x80 { 0 } else { usize::from(first & 0x7f) };
        let length = match digits {
            0 if first < 0x80 => usize::from(first),
            1..=4 => {
                let length = rest.get(..digits)?.iter().fold(0, |length, digit| length << 8 | usize::from(*digit));
                // DER allows only the shortest encoding of a length.
                if length < 0x80 || rest[0] == 0 {
                    return None;
                }
                length
            }
            _ => return None,
        };
        let begin = 2 + digits;
        let whole = self.0.get(..begin.checked_add(length)?)?;
        self.0 = &self.0[whole.len()..];
        Some(Element { tag, content: &whole[begin..], whole })
    }

    pub fn element(&mut self, tag: u8) -> Option<Element<'a>> {
        if !self.next_is(tag) {
            return None;
        }
        self.any()
    }

    /// The content of an element that has this tag.
    pub fn content(&mut self, tag: u8) -> Option<&'a [u8]> {
        self.element(tag).map(|element| element.content)
    }

    /// A reader for the content of an element that has this tag.
    pub fn inner(&mut self, tag: u8) -> Option<Reader<'a>> {
        self.content(tag).map(Reader)
    }

    /// The content of an optional element, or `Some(None)` if it is absent.
    pub fn optional(&mut self, tag: u8) -> Option<Option<&'a [u8]>> {
        if self.next_is(tag) {
            self.content(tag).map(Some)
        } else {
            Some(None)
        }
    }

    /// A number that is not negative, without leading zeros.
    pub fn number(&mut self, tag: u8) -> Option<&'a [u8]> {
        match self.content(tag)? {
            [first, ..] if first & 0x80 != 0 => None,
            [0, second, ..] if second & 0x80 == 0 => None,
            [] => None,
            [0, rest @ ..] => Some(rest),
            digits => Some(digits),
        }
    }

    /// A non-negative number that fits into 32 bits.
    pub fn small_number(&mut self, tag: u8) -> Option<u32> {
        let digits = self.number(tag).filter(|digits| digits.len() <= 4)?;
        Some(digits.iter().fold(0, |number, digit| number << 8 | u32::from(*digit)))
    }

    /// A bit string, and the number of unused bits in its last byte.
    pub fn bits(&mut self) -> Option<(&'a [u8], u8)> {
        let (&unused, bits) = self.content(BITS)?.split_first()?;
        let padding = bits.last().map_or(0, |last| last & ((1u16 << unused.min(8)) - 1) as u8);
        (unused < 8 && (unused == 0 || !bits.is_empty()) && padding == 0).then_some((bits, unused))
    }

    /// A bit string of whole bytes, such as a key or a signature.
    pub fn whole_bits(&mut self) -> Option<&'a [u8]> {
        self.bits().filter(|(_, unused)| *unused == 0).map(|(bits, _)| bits)
    }

    /// An optional boolean that defaults to false.
    pub fn flag(&mut self) -> Option<bool> {
        match self.optional(BOOLEAN)? {
            None | Some([0]) => Some(false),
            Some([0xff]) => Some(true),
            Some(_) => None,
        }
    }
}
