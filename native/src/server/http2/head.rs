//! Collects the decoded headers of one request.
//!
//! Requests on a connection usually differ only in their per-call headers. All other headers are stored in one byte
//! string, so a single comparison shows whether they match those of the previous request (see `meta`).

use http::header::{HeaderMap, HeaderName, HeaderValue};

use super::hpack::ENTRY_BYTES;

/// The bits of `Head::pseudos`.
const METHOD: u8 = 1;
const PATH: u8 = 2;
const AUTHORITY: u8 = 4;
const SCHEME: u8 = 8;

#[derive(Default)]
pub struct Head {
    pub method: Vec<u8>,
    pub path: Vec<u8>,
    pub authority: Vec<u8>,
    /// Each header: two lengths, the name, the value.
    pub common: Vec<u8>,
    /// The per-call headers, in the same format.
    own: Vec<u8>,
    pub timeout: Option<Vec<u8>>,
    /// One that is invalid, or differs from an earlier one, is `u64::MAX`: no body has that length.
    pub content_length: Option<u64>,
    /// A header concerns the connection, which HTTP/2 forbids.
    pub has_http1_header: bool,
    /// The pseudo-headers seen.
    pseudos: u8,
    /// The size of the headers, as HPACK counts it.
    pub size: usize,
    size_max: usize,
    /// The headers break a rule of HTTP/2.
    is_malformed: bool,
}

impl Head {
    /// Prepare for the next request, whose headers may take at most `size_max` bytes.
    pub fn clear(&mut self, size_max: usize) {
        for part in [&mut self.method, &mut self.path, &mut self.authority, &mut self.common, &mut self.own] {
            part.clear();
        }
        (self.timeout, self.content_length, self.has_http1_header) = (None, None, false);
        (self.pseudos, self.size, self.is_malformed) = (0, 0, false);
        self.size_max = size_max;
    }

    pub fn add(&mut self, name: &[u8], value: &[u8]) {
        self.size = self.size.saturating_add(name.len() + value.len() + ENTRY_BYTES);
        if self.is_too_large() {
            return;
        }
        if name.first() == Some(&b':') {
            // Pseudo-headers must come first, and each only once.
            self.is_malformed |= !self.common.is_empty() || !self.own.is_empty() || !self.add_pseudo(name, value);
            return;
        }
        match name {
            b"grpc-timeout" if self.timeout.is_none() => self.timeout = Some(value.to_vec()),
            b"content-length" => {
                let digits = std::str::from_utf8(value).ok().filter(|digits| !digits.starts_with('+'));
                let length = digits.and_then(|digits| digits.parse().ok());
                let agrees = |length: &u64| self.content_length.is_none_or(|earlier| earlier == *length);
                self.content_length = Some(length.filter(agrees).unwrap_or(u64::MAX));
            }
            b"connection" => self.is_malformed = true,
            b"te" => self.has_http1_header |= !matches!(value, b"trailers" | b""),
            b"keep-alive" | b"proxy-connection" | b"transfer-encoding" | b"upgrade" => self.has_http1_header = true,
            _ => {}
        }
        let is_own = matches!(name, b"grpc-timeout" | b"content-length");
        let list = if is_own { &mut self.own } else { &mut self.common };
        for length in [name.len(), value.len()] {
            list.extend_from_slice(&length.to_ne_bytes());
        }
        list.extend_from_slice(name);
        list.extend_from_slice(value);
    }

    /// Returns false for an unknown, repeated or invalid pseudo-header.
    fn add_pseudo(&mut self, name: &[u8], value: &[u8]) -> bool {
        let (bit, part) = match name {
            b":method" => (METHOD, Some(&mut self.method)),
            b":path" => (PATH, Some(&mut self.path)),
            b":authority" => (AUTHORITY, Some(&mut self.authority)),
            b":scheme" => (SCHEME, None),
            _ => return false,
        };
        if let Some(part) = part {
            part.extend_from_slice(value);
        }
        let is_first = self.pseudos & bit == 0;
        self.pseudos |= bit;
        // Without an early exit, the compiler checks many bytes at a time.
        is_first && !value.iter().fold(false, |found, byte| found | (byte.is_ascii_control() & (*byte != b'\t')))
    }

    pub fn is_too_large(&self) -> bool {
        self.size > self.size_max
    }

    /// Trailers have no pseudo-headers.
    pub fn is_trailers(&self) -> bool {
        self.pseudos == 0
    }

    pub fn is_request(&self) -> bool {
        !self.is_malformed && self.pseudos & SCHEME != 0 && !self.method.is_empty() && !self.path.is_empty()
    }

    /// All headers except the per-call ones, or None if one is invalid.
    pub fn common_headers(&self) -> Option<HeaderMap> {
        let mut map = HeaderMap::new();
        collect(&self.common, &mut map)?;
        Some(map)
    }

    pub fn all_headers(&self) -> Option<HeaderMap> {
        let mut map = self.common_headers()?;
        collect(&self.own, &mut map)?;
        Some(map)
    }
}

fn collect(mut list: &[u8], into: &mut HeaderMap) -> Option<()> {
    const WORD: usize = size_of::<usize>();
    while let Some((lengths, rest)) = list.split_first_chunk::<{ 2 * WORD }>() {
        let (name, value) = lengths.split_at(WORD);
        let [name, value] = [name, value].map(|length| length.try_into().map_or(0, usize::from_ne_bytes));
        let (name, rest) = rest.split_at(name);
        let (value, rest) = rest.split_at(value);
        into.try_append(HeaderName::from_lowercase(name).ok()?, HeaderValue::from_bytes(value).ok()?).ok()?;
        list = rest;
    }
    Some(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn head(headers: &[(&str, &str)]) -> Head {
        let mut head = Head::default();
        head.clear(1000);
        headers.iter().for_each(|(name, value)| head.add(name.as_bytes(), value.as_bytes()));
        head
    }

    const USUAL: [(&str, &str); 3] = [(":method", "POST"), (":scheme", "http"), (":path", "/a")];

    #[test]
    fn headers_come_out_as_they_went_in() {
        let more = [("te", "trailers"), ("grpc-timeout", "1S"), ("x", ""), ("x", "2")];
        let head = head(&[&USUAL[..], &more].concat());
        assert!(head.is_request());
        assert_eq!(head.common_headers().unwrap().len(), 3);
        let all = head.all_headers().unwrap();
        assert_eq!(all.get_all("x").iter().collect::<Vec<_>>(), ["", "2"]);
        assert_eq!((all.len(), head.timeout.as_deref()), (4, Some(&b"1S"[..])));
    }

    #[test]
    fn what_is_no_request_is_found_out() {
        for more in [(":method", "GET"), (":protocol", "x"), ("connection", "close")] {
            assert!(!head(&[&USUAL[..], &[more]].concat()).is_request(), "{more:?}");
        }
        assert!(!head(&[&[("te", "trailers")], &USUAL[..]].concat()).is_request());
        assert!(!head(&USUAL[..2]).is_request());
        assert!(head(&[&USUAL[..], &[("Upper", "x")]].concat()).common_headers().is_none());
        assert!(head(&[&USUAL[..], &[("x", &"y".repeat(1000))]].concat()).is_too_large());
    }
}
