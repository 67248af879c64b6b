//! HPACK, the header compression of HTTP/2 (RFC 7541).
//!
//! The decoder is complete, and the encoder is minimal. It indexes only the two headers that every successful gRPC
//! response has, which then cost one byte each. It writes other headers as literals.

use std::borrow::Cow;
use std::collections::VecDeque;

use bytes::{BufMut, BytesMut};

use super::huffman;

/// The size of the dynamic table. We keep the protocol's default.
pub const TABLE_BYTES_MAX: usize = 4096;
/// The overhead that HPACK counts for each entry.
pub const ENTRY_BYTES: usize = 32;

#[rustfmt::skip]
const STATIC: [(&str, &str); 61] = [
    (":authority", ""), (":method", "GET"), (":method", "POST"), (":path", "/"), (":path", "/index.html"),
    (":scheme", "http"), (":scheme", "https"), (":status", "200"), (":status", "204"), (":status", "206"),
    (":status", "304"), (":status", "400"), (":status", "404"), (":status", "500"), ("accept-charset", ""),
    ("accept-encoding", "gzip, deflate"), ("accept-language", ""), ("accept-ranges", ""), ("accept", ""),
    ("access-control-allow-origin", ""), ("age", ""), ("allow", ""), ("authorization", ""), ("cache-control", ""),
    ("content-disposition", ""), ("content-encoding", ""), ("content-language", ""), ("content-length", ""),
    ("content-location", ""), ("content-range", ""), ("content-type", ""), ("cookie", ""), ("date", ""), ("etag", ""),
    ("expect", ""), ("expires", ""), ("from", ""), ("host", ""), ("if-match", ""), ("if-modified-since", ""),
    ("if-none-match", ""), ("if-range", ""), ("if-unmodified-since", ""), ("last-modified", ""), ("link", ""),
    ("location", ""), ("max-forwards", ""), ("proxy-authenticate", ""), ("proxy-authorization", ""), ("range", ""),
    ("referer", ""), ("refresh", ""), ("retry-after", ""), ("server", ""), ("set-cookie", ""),
    ("strict-transport-security", ""), ("transfer-encoding", ""), ("user-agent", ""), ("vary", ""), ("via", ""),
    ("www-authenticate", ""),
];

/// A header block cannot be decoded. The table is then out of sync, so the connection must end.
#[derive(Debug)]
pub struct Undecodable;

struct Entry {
    /// Name and value.
    text: Box<[u8]>,
    name_bytes: usize,
}

impl Entry {
    fn new(name: &[u8], value: &[u8]) -> Self {
        Self { text: [name, value].concat().into(), name_bytes: name.len() }
    }

    fn size(&self) -> usize {
        self.text.len() + ENTRY_BYTES
    }
}

/// Decodes the header blocks of one connection. It must see all of them, in order.
pub struct Decoder {
    /// The latest first.
    entries: VecDeque<Entry>,
    size: usize,
    size_max: usize,
}

impl Decoder {
    pub fn new() -> Self {
        Self { entries: VecDeque::new(), size: 0, size_max: TABLE_BYTES_MAX }
    }

    /// Decode one block and call `emit` with each name and value.
    pub fn decode(&mut self, mut block: &[u8], mut emit: impl FnMut(&[u8], &[u8])) -> Result<(), Undecodable> {
        let mut begins = true;
        while let Some(first) = block.first().copied() {
            match first {
                0x80.. => {
                    let (name, value) = self.field(number(&mut block, 7)?)?;
                    emit(name, value);
                }
                0x20..=0x3f => {
                    let size = number(&mut block, 5)?;
                    if !begins || size > TABLE_BYTES_MAX {
                        return Err(Undecodable);
                    }
                    self.size_max = size;
                    self.evict();
                    continue;
                }
                _ => {
                    let enters = first & 0x40 != 0;
                    let name = match number(&mut block, if enters { 6 } else { 4 })? {
                        0 => text(&mut block)?,
                        index => Cow::Borrowed(self.field(index)?.0),
                    };
                    let value = text(&mut block)?;
                    emit(&name, &value);
                    if enters {
                        let entry = Entry::new(&name, &value);
                        self.size += entry.size();
                        self.entries.push_front(entry);
                        self.evict();
                    }
                }
            }
            begins = false;
        }
        Ok(())
    }

    fn evict(&mut self) {
        while self.size > self.size_max {
            let Some(oldest) = self.entries.pop_back() else { return };
            self.size -= oldest.size();
        }
    }

    fn field(&self, index: usize) -> Result<(&[u8], &[u8]), Undecodable> {
        let at = index.checked_sub(1).ok_or(Undecodable)?;
        if let Some((name, value)) = STATIC.get(at) {
            return Ok((name.as_bytes(), value.as_bytes()));
        }
        let entry = self.entries.get(at - STATIC.len()).ok_or(Undecodable)?;
        Ok(entry.text.split_at(entry.name_bytes))
    }
}

/// Decode an integer with a prefix of `bits` bits.
fn number(block: &mut &[u8], bits: u32) -> Result<usize, Undecodable> {
    let (first, mut rest) = block.split_first().ok_or(Undecodable)?;
    let most = (1 << bits) - 1;
    let mut value = usize::from(*first) & most;
    if value == most {
        for shift in (0..).step_by(7) {
            let (byte, behind) = rest.split_first().filter(|_| shift <= 21).ok_or(Undecodable)?;
            rest = behind;
            value += usize::from(byte & 0x7f) << shift;
            if byte & 0x80 == 0 {
                break;
            }
        }
    }
    *block = rest;
    Ok(value)
}

fn text<'a>(block: &mut &'a [u8]) -> Result<Cow<'a, [u8]>, Undecodable> {
    let is_coded = block.first().ok_or(Undecodable)? & 0x80 != 0;
    let length = number(block, 7)?;
    let (bytes, rest) = block.split_at_checked(length).ok_or(Undecodable)?;
    *block = rest;
    if is_coded { huffman::decode(bytes).map(Cow::Owned).ok_or(Undecodable) } else { Ok(Cow::Borrowed(bytes)) }
}

const GRPC_CONTENT: &[u8] = b"application/grpc";
/// Indexes into the static table.
const STATUS_200: u8 = 8;
const STATUS: usize = 8;
const CONTENT_TYPE: usize = 31;
/// The first index of the dynamic table.
pub const DYNAMIC: u8 = 62;

/// Writes the header blocks of one connection.
#[derive(Default)]
pub struct Encoder {
    /// The client's table holds `content-type: application/grpc`. Only `grpc-status: 0` is ever added after it.
    has_content: bool,
    has_status: bool,
    /// The client asked for a table smaller than the default, so we use none.
    without_table: bool,
    announces_size: bool,
}

impl Encoder {
    /// Apply the client's SETTINGS_HEADER_TABLE_SIZE.
    pub fn limit(&mut self, bytes: u32) {
        if (bytes as usize) < TABLE_BYTES_MAX && !self.without_table {
            *self = Self { without_table: true, announces_size: true, ..Self::default() };
        }
    }

    /// Begin a block of response headers.
    pub fn status(&mut self, status: u16, out: &mut BytesMut) {
        self.begin(out);
        if status == 200 {
            out.put_u8(0x80 | STATUS_200);
        } else {
            put_number(out, 0, 4, STATUS);
            put_text(out, status.to_string().as_bytes());
        }
    }

    /// Begin a block. Trailers call this directly, because they have no status.
    pub fn begin(&mut self, out: &mut BytesMut) {
        if std::mem::take(&mut self.announces_size) {
            out.put_u8(0x20);
        }
    }

    pub fn grpc_content(&mut self, out: &mut BytesMut) {
        if self.has_content {
            return out.put_u8(0x80 | (DYNAMIC + u8::from(self.has_status)));
        }
        self.has_content = !self.without_table;
        let (kind, bits) = if self.has_content { (0x40, 6) } else { (0, 4) };
        put_number(out, kind, bits, CONTENT_TYPE);
        put_text(out, GRPC_CONTENT);
    }

    /// Write `grpc-status: 0`. It must follow a `grpc_content` in this block or an earlier one.
    pub fn grpc_ok(&mut self, out: &mut BytesMut) {
        if self.has_status {
            return out.put_u8(0x80 | DYNAMIC);
        }
        self.has_status = self.has_content;
        out.put_u8(if self.has_status { 0x40 } else { 0 });
        put_text(out, b"grpc-status");
        put_text(out, b"0");
    }

    pub fn header(&mut self, name: &[u8], value: &[u8], out: &mut BytesMut) {
        out.put_u8(0);
        put_text(out, name);
        put_text(out, value);
    }
}

fn put_number(out: &mut BytesMut, kind: u8, bits: u32, number: usize) {
    let most = (1 << bits) - 1;
    if number < most {
        return out.put_u8(kind | number.to_le_bytes()[0]);
    }
    out.put_u8(kind | most.to_le_bytes()[0]);
    let mut rest = number - most;
    while rest >= 0x80 {
        out.put_u8(0x80 | (rest & 0x7f).to_le_bytes()[0]);
        rest >>= 7;
    }
    out.put_u8(rest.to_le_bytes()[0]);
}

fn put_text(out: &mut BytesMut, text: &[u8]) {
    put_number(out, 0, 7, text.len());
    out.put_slice(text);
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(decoder: &mut Decoder, block: &[u8]) -> Result<Vec<String>, Undecodable> {
        let mut found = Vec::new();
        let mut note = |name: &[u8], value: &[u8]| {
            found.push(format!("{}: {}", String::from_utf8_lossy(name), String::from_utf8_lossy(value)));
        };
        decoder.decode(block, &mut note)?;
        Ok(found)
    }

    #[test]
    fn the_names_of_the_static_table_are_names() {
        for (name, _) in STATIC {
            let name = name.strip_prefix(':').unwrap_or(name);
            assert!(http::header::HeaderName::from_lowercase(name.as_bytes()).is_ok(), "{name:?}");
        }
    }

    /// RFC 7541, appendix C.4: three requests on one connection.
    #[test]
    fn later_requests_refer_to_earlier_ones() {
        let mut decoder = Decoder::new();
        let host = [&[0x82, 0x86, 0x84, 0x41, 0x8c][..], &[0xf1, 0xe3, 0xc2, 0xe5, 0xf2, 0x3a, 0x6b, 0xa0, 0xab, 0x90]];
        let first = [host.concat(), vec![0xf4, 0xff]].concat();
        let usual = [":method: GET", ":scheme: http", ":path: /", ":authority: www.example.com"];
        assert_eq!(read(&mut decoder, &first).unwrap(), usual);
        let second = [0x82, 0x86, 0x84, 0xbe, 0x58, 0x86, 0xa8, 0xeb, 0x10, 0x64, 0x9c, 0xbf];
        assert_eq!(read(&mut decoder, &second).unwrap(), [&usual[..], &["cache-control: no-cache"]].concat());
        assert_eq!(read(&mut decoder, &[0xbf]).unwrap(), [":authority: www.example.com"]);
        assert!(read(&mut decoder, &[0xc0]).is_err());
    }

    #[test]
    fn what_we_write_can_be_read() {
        let (mut encoder, mut decoder) = (Encoder::default(), Decoder::new());
        let mut answer = |encoder: &mut Encoder| {
            let (mut head, mut trailers) = (BytesMut::new(), BytesMut::new());
            encoder.status(200, &mut head);
            encoder.grpc_content(&mut head);
            encoder.begin(&mut trailers);
            encoder.grpc_ok(&mut trailers);
            encoder.header(b"long", &[b'x'; 1000], &mut trailers);
            assert_eq!(read(&mut decoder, &head).unwrap(), [":status: 200", "content-type: application/grpc"]);
            assert_eq!(read(&mut decoder, &trailers).unwrap()[0], "grpc-status: 0");
            head.len()
        };
        assert!(answer(&mut encoder) > 10);
        assert_eq!(answer(&mut encoder), 2);
        encoder.limit(64);
        assert!(answer(&mut encoder) > 10);
        assert!(answer(&mut encoder) > 10);
    }

    #[test]
    fn a_table_holds_no_more_than_it_may() {
        let mut decoder = Decoder::new();
        let mut block = BytesMut::new();
        for _ in 0..100 {
            block.put_slice(&[0x40, 1, b'a']);
            put_text(&mut block, &[b'x'; 1000]);
        }
        assert_eq!(read(&mut decoder, &block).unwrap().len(), 100);
        assert_eq!(decoder.entries.len(), 3);
        assert!(read(&mut decoder, &[0x20]).unwrap().is_empty());
        assert_eq!((decoder.entries.len(), decoder.size), (0, 0));
        assert!(read(&mut decoder, &[0x3f, 0xe2, 0x1f]).is_err(), "a table of 4097 bytes");
    }
}
