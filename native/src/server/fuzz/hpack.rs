//! Fuzzes HPACK. Each piece of the input is a header block of one connection.
//!
//! Every decoded field must survive our encoder, and the dynamic table must keep within its size.

use bytes::BytesMut;

use crate::fuzz::{Cost, END, FuzzTarget, Input};
use crate::server::http2::hpack::{DYNAMIC, Decoder, ENTRY_BYTES, Encoder, TABLE_BYTES_MAX};

pub const TARGET: FuzzTarget = FuzzTarget {
    name: "hpack",
    run,
    seeds,
    bytes: Cost { constant: 32 << 10, per_byte: 8 },
    microseconds: Cost { constant: 2_000, per_byte: 5 },
};

fn run(input: &[u8]) {
    let mut input = Input(input);
    let mut decoder = Decoder::new();
    while !input.0.is_empty() && decoder.decode(input.piece(), check_round_trip).is_ok() {}
    assert!(table_bytes(&mut decoder) <= TABLE_BYTES_MAX);
}

fn check_round_trip(name: &[u8], value: &[u8]) {
    let mut block = BytesMut::new();
    Encoder::default().header(name, value, &mut block);
    let mut fields = 0;
    let compare = |again: &[u8], its_value: &[u8]| {
        assert_eq!((again, its_value), (name, value));
        fields += 1;
    };
    Decoder::new().decode(&block, compare).expect("our own block");
    assert_eq!(fields, 1);
}

/// The size of all entries of the dynamic table that a client can refer to.
fn table_bytes(decoder: &mut Decoder) -> usize {
    let mut bytes = 0;
    for index in DYNAMIC.. {
        let reference = if index < 0x7f { vec![0x80 | index] } else { vec![0xff, index - 0x7f] };
        if decoder.decode(&reference, |name, value| bytes += name.len() + value.len() + ENTRY_BYTES).is_err() {
            break;
        }
    }
    bytes
}

fn seeds() -> Vec<Vec<u8>> {
    let entered = b"\x83\x86\x44\x02/a\x40\x03key\x05value".as_slice();
    let referring = b"\xbe\xbf\x7e\x01b\x0f\x2f\x01c\x10\x01n\x00".as_slice();
    let huffman = b"\x41\x82\x18\xff\x00\x81\x1f\x83\xff\xfe\x1f".as_slice();
    let resized = b"\x20\x3f\xe1\x1f\x82".as_slice();
    let long = [b"\x40\x01n\x7f\xe9\x06".as_slice(), &[b'v'; 1000]].concat();
    vec![[entered, referring, huffman, resized].join(END), [long.as_slice(); 5].join(END), b"\x41\x00".repeat(140)]
}
