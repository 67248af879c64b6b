//! Fuzzes the readers of database pages. The input is a file of small pages, with the root of a tree first.
//!
//! If a plain walk finds the tree sound, the search and the scan must find each of its keys.

use std::fs::{self, File};
use std::os::fd::AsRawFd;
use std::os::unix::fs::FileExt;
use std::{env, process, thread};

use pyo3::buffer::PyBuffer;
use pyo3::prelude::*;
use pyo3::types::{PyByteArray, PyBytes, PyMemoryView};

use super::{Cost, FuzzTarget, records};
use crate::encode::{branch_page, leaf_page};
use crate::map::Map;
use crate::pages::{BRANCH, LEAF, branch_items, find_many, is_plain_leaf, leaf_items, overflow_of};
use crate::scans::{Scanned, scan_rows, take_leaves};

pub const TARGET: FuzzTarget = FuzzTarget {
    name: "pages",
    run,
    seeds,
    bytes: Cost { constant: 16 << 10, per_byte: 32 },
    microseconds: Cost { constant: 5_000, per_byte: 5 },
};

const PAGE_BYTES: usize = 64;
const DEPTH_MAX: usize = 32;

type Item = (Vec<u8>, Vec<u8>);

thread_local! {
    static FILE: File = {
        let path = env::temp_dir().join(format!("pyetcd-fuzz-{}-{:?}", process::id(), thread::current().id()));
        let file = File::create_new(&path).unwrap();
        fs::remove_file(path).unwrap();
        file
    };
}

fn run(input: &[u8]) {
    Python::initialize();
    Python::attach(|py| {
        records::check(py, input);
        if input.len() >= PAGE_BYTES {
            read_as_one_page(py, input);
            read_as_tree(py, input).unwrap();
        }
    });
}

fn read_as_one_page(py: Python<'_>, page: &[u8]) {
    let count = half(page, 10).into();
    let leaf = leaf_items(py, page, count).map(|(keys, values, _)| (copies(&keys), copies(&values)));
    assert!(leaf.is_ok() || !is_plain_leaf(page, count, b"", None));
    let _ = branch_items(py, page, count).map(|(keys, _)| copies(&keys));
}

fn read_as_tree(py: Python<'_>, file: &[u8]) -> PyResult<()> {
    FILE.with(|opened| opened.write_all_at(file, 0))?;
    let map = py.get_type::<Map>().call1((FILE.with(File::as_raw_fd), file.len()))?;
    let pages = file.len() / PAGE_BYTES;
    let tails: Vec<usize> =
        map.call_method1("tails", (Vec::from_iter((0..pages).step_by(2)), PAGE_BYTES))?.extract()?;
    map.call_method1("absent", (tails, PAGE_BYTES))?;

    let mut walk = Walk { py, file, used: vec![false; pages], items: Vec::new() };
    let is_sound = walk.visit(0, b"", None, 0).is_some();
    let strangers = [&[], &file[file.len() - 1..], &file[file.len() - 9..]];
    let keys = walk.items.iter().map(|(key, _)| key.as_slice()).filter(|_| is_sound).chain(strangers);
    let keys: Vec<_> = keys.map(|key| PyBytes::new(py, key)).collect();
    let sums: Vec<u8> = file.chunks(PAGE_BYTES).flat_map(|page| crc32c::crc32c(page).to_ne_bytes()).collect();
    let sums = PyMemoryView::from(&PyByteArray::new(py, &sums))?.call_method1("cast", ("I",))?;
    let found = find_many(py, &map, PAGE_BYTES, 0, keys.clone(), file.len().is_multiple_of(2).then_some(&sums))?;
    let scanned = scan_rows(&map, PAGE_BYTES, 0, (Vec::new(), None, 0, 0), None)?;
    let visits = (0..=pages as u64).map(|id| (id, PyBytes::new(py, b""), None)).collect();
    let used = PyByteArray::new(py, &vec![0; pages]);
    let (_, marks) = take_leaves(&map, PAGE_BYTES, visits, PyBuffer::get(&used)?, PyBuffer::get(&sums)?, true)?;
    assert_eq!(marks, used.to_vec().into_iter().map(usize::from).sum::<usize>());
    if is_sound {
        let Scanned::Rows(rows) = scanned else { panic!("a sound tree") };
        let rows = rows.iter().map(|(key, value)| (key.as_bytes(), value.as_bytes()));
        assert!(rows.eq(walk.items.iter().map(|(key, value)| (key.as_slice(), value.as_slice()))));
        for (key, value) in keys.iter().zip(found.expect("a sound tree")) {
            let at = walk.items.binary_search_by(|item| item.0.as_slice().cmp(key.as_bytes()));
            assert_eq!(value.extract::<Option<&[u8]>>()?, at.ok().map(|at| walk.items[at].1.as_slice()));
        }
    }
    Ok(())
}

struct Walk<'a> {
    py: Python<'a>,
    file: &'a [u8],
    used: Vec<bool>,
    items: Vec<Item>,
}

impl Walk<'_> {
    /// Collect the items below a page, whose keys must lie in [low, high). Returns None if anything is unsound.
    fn visit(&mut self, id: usize, low: &[u8], high: Option<&[u8]>, depth: usize) -> Option<()> {
        let rest = self.file.get(id.checked_mul(PAGE_BYTES)?..)?;
        let pages = 1 + overflow_of(rest)?;
        let page = rest.get(..pages * PAGE_BYTES)?;
        let is_new = self.used[id..id + pages].iter_mut().all(|used| !std::mem::replace(used, true));
        (is_new && depth < DEPTH_MAX && page.starts_with(&id.to_le_bytes())).then_some(())?;
        match (half(page, 8), half(page, 10).into()) {
            (LEAF, count) if is_plain_leaf(page, count, low, high) => {
                let (keys, values, _) = leaf_items(self.py, page, count).expect("a plain leaf");
                self.items.extend(copies(&keys).into_iter().zip(copies(&values)));
                Some(())
            }
            (BRANCH, count @ 1..) => {
                let (keys, children) = branch_items(self.py, page, count).ok()?;
                let keys = copies(&keys);
                let sizes = page.chunks(16).skip(1).map(|element| &element[4..8]);
                let are_whole = keys.iter().zip(sizes).all(|(key, size)| size == (key.len() as u32).to_le_bytes());
                let lie_within = *keys[0] >= *low && high.is_none_or(|high| *keys[count - 1] < *high);
                (are_whole && lie_within && keys.is_sorted()).then_some(())?;
                children.iter().enumerate().try_for_each(|(at, child)| {
                    self.visit(*child as usize, &keys[at], keys.get(at + 1).map(Vec::as_slice).or(high), depth + 1)
                })
            }
            _ => None,
        }
    }
}

/// The allocator does not see Python's memory, but it sees these.
fn copies(items: &[Bound<'_, PyBytes>]) -> Vec<Vec<u8>> {
    items.iter().map(|item| item.as_bytes().to_vec()).collect()
}

fn half(page: &[u8], at: usize) -> u16 {
    u16::from_le_bytes([page[at], page[at + 1]])
}

fn seeds() -> Vec<Vec<u8>> {
    Python::initialize();
    Python::attach(|py| {
        let all = |keys: &[&str]| keys.iter().map(|key| PyBytes::new(py, key.as_bytes())).collect::<Vec<_>>();
        let padded = |page: PyResult<Bound<'_, PyBytes>>| {
            let mut page = page.unwrap().as_bytes().to_vec();
            page.resize(page.len().next_multiple_of(PAGE_BYTES), 0);
            page
        };
        let leaf = |id, keys, overflow| padded(leaf_page(py, id, all(keys), all(keys), None, overflow));
        let branch = |id, keys, children| padded(branch_page(py, id, all(keys), children, 0));
        let tree = [
            branch(0, &["a", "m"], vec![1, 4]),
            branch(1, &["a", "c"], vec![2, 3]),
            leaf(2, &["a", "b"], 0),
            leaf(3, &["c"], 0),
            leaf(4, &["m", "nine byte", "ninety bytes"], 1),
        ];
        [vec![tree.concat(), leaf(0, &["k"], 0)], records::seeds()].concat()
    })
}
