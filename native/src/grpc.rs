//! The parts of gRPC that server and client share: message framing, timeouts and statuses.
//!
//! Source of the rules: the gRPC project's PROTOCOL-HTTP2 document; texts are those grpc-go answers with.

use std::io::Read;
use std::time::Duration;

use bytes::{Buf, Bytes, BytesMut};
use flate2::read::MultiGzDecoder;

/// One byte of flags and four of length in front of every gRPC message.
pub const MESSAGE_HEADER_BYTES: usize = 5;

pub const OK: u32 = 0;
pub const CANCELLED: u32 = 1;
pub const UNKNOWN: u32 = 2;
pub const INVALID_ARGUMENT: u32 = 3;
pub const DEADLINE_EXCEEDED: u32 = 4;
pub const RESOURCE_EXHAUSTED: u32 = 8;
pub const UNIMPLEMENTED: u32 = 12;
pub const INTERNAL: u32 = 13;
pub const UNAVAILABLE: u32 = 14;

/// Go's text for an expired deadline.
pub const TOO_LATE: &str = "context deadline exceeded";

/// A gRPC status code with its message.
#[derive(Debug, PartialEq)]
pub struct Status {
    pub code: u32,
    pub message: String,
}

impl Status {
    pub fn new(code: u32, message: impl Into<String>) -> Self {
        Self { code, message: message.into() }
    }
}

/// `application/grpc`, alone or followed by `+subtype` or `;parameters`.
pub fn is_grpc(content_type: &[u8]) -> bool {
    let rest = content_type.strip_prefix(b"application/grpc");
    rest.is_some_and(|rest| matches!(rest.first(), None | Some(b'+' | b';')))
}

/// `grpc-timeout`: up to eight digits and a unit.
pub fn parse_timeout(value: &[u8]) -> Result<Duration, String> {
    let shown = String::from_utf8_lossy(value);
    if value.len() < 2 {
        return Err(format!("transport: timeout string is too short: {shown:?}"));
    }
    if value.len() > 9 {
        return Err(format!("transport: timeout string is too long: {shown:?}"));
    }
    let (digits, unit) = value.split_at(value.len() - 1);
    let nanoseconds: u64 = match unit[0] {
        b'H' => 3_600_000_000_000,
        b'M' => 60_000_000_000,
        b'S' => 1_000_000_000,
        b'm' => 1_000_000,
        b'u' => 1_000,
        b'n' => 1,
        _ => return Err(format!("transport: timeout unit is not recognized: {shown:?}")),
    };
    if !digits.iter().all(u8::is_ascii_digit) {
        let digits = String::from_utf8_lossy(digits);
        return Err(format!("strconv.ParseUint: parsing {digits:?}: invalid syntax"));
    }
    let count = digits.iter().fold(0u64, |sum, digit| sum * 10 + u64::from(digit - b'0'));
    Ok(Duration::from_nanos(nanoseconds.saturating_mul(count)))
}

/// Everything but printable ASCII, and the percent sign itself, as `%XX`.
pub fn percent_encode(text: &str) -> String {
    use std::fmt::Write;
    let mut encoded = String::with_capacity(text.len());
    for byte in text.bytes() {
        if (b' '..=b'~').contains(&byte) && byte != b'%' {
            encoded.push(char::from(byte));
        } else {
            write!(encoded, "%{byte:02X}").expect("writing to a String cannot fail");
        }
    }
    encoded
}

/// Decode `%XX` escapes. Malformed ones are left unchanged.
pub fn percent_decode(text: &[u8]) -> String {
    fn nibble(byte: Option<&u8>) -> Option<u8> {
        byte.and_then(|byte| char::from(*byte).to_digit(16)).and_then(|digit| u8::try_from(digit).ok())
    }
    let mut decoded = Vec::with_capacity(text.len());
    let mut index = 0;
    while index < text.len() {
        if text[index] == b'%'
            && let (Some(high), Some(low)) = (nibble(text.get(index + 1)), nibble(text.get(index + 2)))
        {
            decoded.push(high << 4 | low);
            index += 3;
            continue;
        }
        decoded.push(text[index]);
        index += 1;
    }
    String::from_utf8_lossy(&decoded).into_owned()
}

/// A message as its sender has encoded it.
pub enum Sent {
    Plain(Bytes),
    Compressed(Bytes),
}

/// Cuts messages from the DATA of one stream. Holds at most one incomplete message.
pub struct Messages {
    limit: usize,
    /// Messages may be compressed: the call was begun with `grpc-encoding: gzip`.
    gzip: bool,
    partial: BytesMut,
    ready: Bytes,
    /// The bytes that decompressing has produced since `take_inflated`.
    inflated: usize,
}

impl Messages {
    pub fn new(limit: usize, gzip: bool) -> Self {
        Self { limit, gzip, partial: BytesMut::new(), ready: Bytes::new(), inflated: 0 }
    }

    /// Add bytes of the stream. The caller must have taken all earlier messages.
    pub fn feed(&mut self, data: Bytes) {
        debug_assert!(self.ready.is_empty(), "feed after next_message() has returned None");
        if self.partial.is_empty() {
            self.ready = data;
        } else {
            self.partial.extend_from_slice(&data);
            if self.partial_is_whole() {
                self.ready = std::mem::take(&mut self.partial).freeze();
            }
        }
    }

    /// Like `feed`, for borrowed bytes.
    pub fn feed_some(&mut self, data: &[u8]) {
        if self.partial.is_empty() {
            return self.feed(Bytes::copy_from_slice(data));
        }
        self.partial.extend_from_slice(data);
        if self.partial_is_whole() {
            self.ready = std::mem::take(&mut self.partial).freeze();
        }
    }

    fn partial_is_whole(&self) -> bool {
        match declared(&self.partial) {
            Some((_, length)) => length > self.limit || self.partial.len() - MESSAGE_HEADER_BYTES >= length,
            None => false,
        }
    }

    /// The next whole message, None when more bytes are needed.
    pub fn next_message(&mut self) -> Result<Option<Bytes>, Status> {
        match self.next_as_sent()? {
            Some(Sent::Compressed(packed)) => {
                let whole = decompressed(&packed, self.limit);
                self.inflated += whole.as_ref().map_or(self.limit, Bytes::len);
                whole.map(Some)
            }
            Some(Sent::Plain(message)) => Ok(Some(message)),
            None => Ok(None),
        }
    }

    /// Like `next_message`, but leave it compressed.
    pub fn next_as_sent(&mut self) -> Result<Option<Sent>, Status> {
        let Some((format, length)) = declared(&self.ready) else {
            self.keep_rest(0);
            return Ok(None);
        };
        if length > self.limit {
            let text = format!("grpc: received message larger than max ({length} vs. {})", self.limit);
            return Err(Status::new(RESOURCE_EXHAUSTED, text));
        }
        match format {
            0 => {}
            1 if self.gzip => {}
            1 => {
                // A call with an encoding we do not know was refused when it began.
                return Err(Status::new(INTERNAL, "grpc: compressed flag set with identity or empty encoding"));
            }
            other => return Err(Status::new(INTERNAL, format!("grpc: received unexpected payload format {other}"))),
        }
        if self.ready.len() - MESSAGE_HEADER_BYTES < length {
            self.keep_rest(length + MESSAGE_HEADER_BYTES);
            return Ok(None);
        }
        self.ready.advance(MESSAGE_HEADER_BYTES);
        let message = self.ready.split_to(length);
        Ok(Some(if format == 0 { Sent::Plain(message) } else { Sent::Compressed(message) }))
    }

    pub fn take_inflated(&mut self) -> usize {
        std::mem::take(&mut self.inflated)
    }

    /// Move what is left to `partial`, which will grow to `whole` bytes.
    fn keep_rest(&mut self, whole: usize) {
        if !self.ready.is_empty() {
            // The reservation follows the bytes received, so that announcing a large message claims no memory.
            self.partial.reserve(whole.min(4 * self.ready.len()));
            self.partial.extend_from_slice(&self.ready);
            self.ready = Bytes::new();
        }
    }

    /// The size of the incomplete message with its header, once that has arrived.
    pub fn awaited_bytes(&self) -> Option<usize> {
        declared(&self.partial).map(|(_, length)| MESSAGE_HEADER_BYTES + length)
    }

    pub fn held_bytes(&self) -> usize {
        self.partial.len()
    }

    /// True when the stream stopped inside a message.
    pub fn is_torn(&self) -> bool {
        !self.partial.is_empty()
    }
}

/// Decompress a gzip message to at most `limit` bytes. The error texts are grpc-go's.
pub fn decompressed(message: &[u8], limit: usize) -> Result<Bytes, Status> {
    if !message.starts_with(&[0x1f, 0x8b, 8]) {
        let why = if message.is_empty() { "EOF" } else { "gzip: invalid header" };
        return Err(Status::new(INTERNAL, format!("grpc: failed to decompress the message: {why}")));
    }
    let mut whole = Vec::new();
    let most = u64::try_from(limit).map_or(u64::MAX, |limit| limit.saturating_add(1));
    if let Err(error) = MultiGzDecoder::new(message).take(most).read_to_end(&mut whole) {
        let why = match error.kind() {
            std::io::ErrorKind::UnexpectedEof => "unexpected EOF".to_owned(),
            _ => format!("gzip: {error}"),
        };
        return Err(Status::new(INTERNAL, format!("grpc: failed to read decompressed data: {why}")));
    }
    if whole.len() > limit {
        let text = format!("grpc: received message after decompression larger than max {limit}");
        return Err(Status::new(RESOURCE_EXHAUSTED, text));
    }
    Ok(whole.into())
}

/// Format byte and length of the message that begins here, None while the header is incomplete.
fn declared(bytes: &[u8]) -> Option<(u8, usize)> {
    match bytes {
        [format, a, b, c, d, ..] => Some((*format, u32::from_be_bytes([*a, *b, *c, *d]) as usize)),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_message_cut_anywhere_comes_out_whole() {
        let wire = [&[0u8, 0, 0, 0, 3][..], b"abc", &[0, 0, 0, 0, 0], &[0, 0, 0, 0, 1], b"x"].concat();
        for cut in 0..wire.len() {
            let mut messages = Messages::new(10, false);
            let mut found = Vec::new();
            for piece in [&wire[..cut], &wire[cut..]] {
                messages.feed(Bytes::copy_from_slice(piece));
                while let Some(message) = messages.next_message().unwrap() {
                    found.push(message.to_vec());
                }
            }
            assert_eq!(found, vec![b"abc".to_vec(), vec![], b"x".to_vec()]);
            assert!(!messages.is_torn());
        }
    }

    #[test]
    fn status_messages_survive_their_encoding() {
        let text = "bad: 100% ünïcode\nline";
        assert_eq!(percent_decode(percent_encode(text).as_bytes()), text);
        assert_eq!(percent_decode(b"%zz%4"), "%zz%4");
    }

    #[test]
    fn timeouts_have_eight_digits_and_a_unit() {
        assert_eq!(parse_timeout(b"250m"), Ok(Duration::from_millis(250)));
        assert_eq!(parse_timeout(b"1H"), Ok(Duration::from_secs(3600)));
        assert!(parse_timeout(b"1x").is_err());
        assert!(parse_timeout(b"S").is_err());
        assert!(parse_timeout(b"1234567890S").is_err());
    }
}
