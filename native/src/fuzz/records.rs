//! Checks the readers of the keys and values that pages hold. This is a part of the target `pages`.

use pyo3::prelude::*;
use pyo3::types::{PyBytes, PyDict, PyList};

use crate::decode::flat_messages;
use crate::encode::{delimited, delimited_without};
use crate::numbers::{joined_numbers, split_numbers};
use crate::trim::trimmed;

const TAG: u8 = 0x12;
/// The fields of a record. The last one is its value.
const COLUMNS: &[u8] = b"\x0a\x10\x18\x20\x30\x2a";
const SHIFT: u32 = 27;
const SEPARATOR: u8 = b'_';

/// Read the input as a list of records, as one record, and as a key.
pub fn check(py: Python<'_>, input: &[u8]) {
    let decoded = |list: &[u8]| flat_messages(py, list, 0, TAG, COLUMNS).unwrap();
    assert!(decoded(input).1 <= input.len());

    let items = || vec![PyBytes::new(py, input)];
    let (whole, _) = decoded(delimited(py, &[TAG], items()).as_bytes());
    let last = COLUMNS.len() - 1;
    match delimited_without(py, &[TAG], items(), COLUMNS, COLUMNS[last]) {
        None => assert!(whole.is_empty()),
        Some(list) => {
            let (without, _) = decoded(list.as_bytes());
            assert!(without[0].get_slice(0, last).eq(whole[0].get_slice(0, last)).unwrap());
            assert!(without[0].get_item(last).unwrap().is_empty().unwrap());
        }
    }

    let rules = PyDict::new(py);
    rules.set_item(1, true).unwrap();
    rules.set_item(TAG >> 3, &rules).unwrap();
    rules.set_item(5, false).unwrap();
    if let Ok(shorter) = trimmed(input, &rules, 1) {
        assert!(shorter.as_bytes().len() <= input.len());
        assert_eq!(trimmed(shorter.as_bytes(), &rules, 0).unwrap().as_bytes(), shorter.as_bytes());
    }
    rules.clear(); // it refers to itself

    let numbers = joined_numbers(items(), SHIFT, SEPARATOR);
    if numbers != [0] {
        let keys = split_numbers(&PyList::new(py, numbers).unwrap(), SHIFT, SEPARATOR).expect("a number that fits");
        assert_eq!(keys[0].as_bytes(), input);
    }
}

pub fn seeds() -> Vec<Vec<u8>> {
    let record = b"\x0a\x01k\x10\x02\x18\x83\x01\x20\x01\x2a\x01v\x30\x07".as_slice();
    let list = [&[TAG, record.len() as u8], record].concat().repeat(2);
    vec![record.into(), list, [&5u64.to_be_bytes()[..], &[SEPARATOR], &1u64.to_be_bytes()].concat()]
}
