//! Lookups of many keys in a B+tree of pages, straight from the memory map.
//!
//! `store/storage/bolt/page.py` documents the layout. Rules that hold here:
//! * If checksums are given, every page is verified before use.
//! * No read leaves the map, even if pages are corrupt. Any inconsistency returns None; the caller then repeats the
//!   lookup in Python to identify the page.
//! * Keys are looked up in sorted order, so neighbours share their path and each page is verified once.
//! * All keys take each step together, because the time goes to cache misses and these can overlap.

use std::cmp::Ordering;
use std::ops::Range;

use pyo3::buffer::PyBuffer;
use pyo3::exceptions::{PyBufferError, PyValueError};
use pyo3::prelude::*;
use pyo3::types::{PyBytes, PyList};

pub const HEADER_BYTES: usize = 16;
pub const ELEMENT_BYTES: usize = 16;
pub const BRANCH: u16 = 1;
pub const LEAF: u16 = 2;
const TOO_MANY_ELEMENTS: &str = "the elements do not fit on the page";
pub const DEPTH_MAX: usize = 64;
const LINE_BYTES: usize = 64;
/// How much of a page and of a value is loaded ahead. The processor follows longer runs by itself.
const ELEMENTS_TOUCHED_BYTES: usize = 4 * LINE_BYTES;
const TOUCHED_BYTES: usize = 6 * LINE_BYTES;
/// Corrupt elements can name the same bytes again and again. All items together may be this many times as long as their
/// page, so that one bad element does not hide the others.
pub const OVERLAP_MAX: usize = 2;

pub type Items<'py> = Vec<Bound<'py, PyBytes>>;

/// Copies items out of a page. Those that reach beyond it, or exceed `OVERLAP_MAX`, are cut off.
fn cutter<'a, 'py: 'a>(py: Python<'py>, page: &'a [u8]) -> impl FnMut(Range<usize>) -> Bound<'py, PyBytes> + 'a {
    let mut left = OVERLAP_MAX * page.len();
    move |place| {
        let item = &page[place.start.min(page.len())..place.end.min(page.len())];
        let length = item.len().min(left);
        left -= length;
        PyBytes::new(py, &item[..length])
    }
}

/// Keys, values and flags of a leaf page. Keys and values that do not fit on it are cut off.
#[pyfunction]
pub fn leaf_items<'py>(py: Python<'py>, bytes: &[u8], count: usize) -> PyResult<(Items<'py>, Items<'py>, Vec<u32>)> {
    let page = Page { kind: LEAF, count, bytes };
    let mut cut = cutter(py, bytes);
    let room = count.min(bytes.len() / ELEMENT_BYTES);
    let mut items = (Vec::with_capacity(room), Vec::with_capacity(room), Vec::with_capacity(room));
    for at in 0..count {
        let element = page.element(at).ok_or_else(|| PyValueError::new_err(TOO_MANY_ELEMENTS))?;
        items.0.push(cut(element.key..element.value));
        items.1.push(cut(element.value..element.end));
        items.2.push(element.flags);
    }
    Ok(items)
}

/// Keys and children of a branch page. Keys that do not fit on it are cut off.
#[pyfunction]
pub fn branch_items<'py>(py: Python<'py>, bytes: &[u8], count: usize) -> PyResult<(Items<'py>, Vec<u64>)> {
    let page = Page { kind: BRANCH, count, bytes };
    let mut cut = cutter(py, bytes);
    let item = |at| Some((cut(page.separator_place(at)?), page.child(at)?));
    (0..count).map(item).collect::<Option<_>>().ok_or_else(|| PyValueError::new_err(TOO_MANY_ELEMENTS))
}

/// Whether a leaf has no flags, all its items fit on it, and its keys are not empty and ascend within [low, high).
#[pyfunction]
pub fn is_plain_leaf(bytes: &[u8], count: usize, low: &[u8], high: Option<&[u8]>) -> bool {
    let page = Page { kind: LEAF, count, bytes };
    let (mut before, mut total): (&[u8], _) = (&[], 0);
    for at in 0..count {
        let Some(element) = page.element(at).filter(|element| element.flags == 0 && element.end <= bytes.len()) else {
            return false;
        };
        let key = &bytes[element.key..element.value];
        total += element.end - element.key;
        if total > OVERLAP_MAX * bytes.len() || key <= before || key < low || high.is_some_and(|high| key >= high) {
            return false;
        }
        before = key;
    }
    true
}

/// The values of `keys` in the tree of `root`, with None for missing keys. Returns None if a page is corrupt. `sums`
/// holds the CRC-32C of every page; None skips verification.
#[pyfunction]
pub fn find_many<'py>(
    py: Python<'py>,
    map: &Bound<'py, PyAny>,
    page_bytes: usize,
    root: u64,
    keys: Vec<Bound<'py, PyBytes>>,
    sums: Option<&Bound<'py, PyAny>>,
) -> PyResult<Option<Bound<'py, PyList>>> {
    let map = PyBuffer::<u8>::get(map)?;
    let sums = sums.map(PyBuffer::<u32>::get).transpose()?;
    let tree = Tree::of(py, &map, page_bytes, sums.as_ref())?;
    let sought: Vec<&[u8]> = keys.iter().map(|key| key.as_bytes()).collect();
    let Some(values) = tree.find_many(root, &sought) else { return Ok(None) };
    PyList::new(py, values.into_iter().map(|value| value.map(|bytes| PyBytes::new(py, bytes)))).map(Some)
}

/// The content of a buffer, valid while it stays exported.
fn bytes_of<'a, T: pyo3::buffer::Element>(_gil: Python<'a>, buffer: &'a PyBuffer<T>) -> PyResult<&'a [T]> {
    let items = buffer.as_slice_ptr().ok_or_else(|| PyBufferError::new_err("a contiguous buffer is needed"))?;
    // SAFETY: `items` covers the buffer, which stays exported. No Python code writes to it: the map is read-only, and
    // checksums are read with the GIL held. A concurrent commit writes only pages that are unreachable from `root`.
    Ok(unsafe { items.as_ref() })
}

pub struct Tree<'a> {
    pub map: &'a [u8],
    pub page_bytes: usize,
    sums: Option<&'a [u32]>,
}

/// An item of a leaf: its flags, and the offsets at which its key starts, its value starts and its value ends.
struct Element {
    flags: u32,
    key: usize,
    value: usize,
    end: usize,
}

/// A branch or leaf page with its overflow pages.
#[derive(Clone, Copy)]
pub struct Page<'a> {
    pub kind: u16,
    pub count: usize,
    pub bytes: &'a [u8],
}

/// A binary search for the key number `at` among the elements `first..last` of a leaf.
struct LeafSearch<'a> {
    at: usize,
    leaf: Page<'a>,
    first: usize,
    last: usize,
}

/// `ours.cmp(theirs)`. Most keys differ within their first word, where a call of memcmp costs more than it does.
#[inline]
fn compare(ours: &[u8], theirs: &[u8]) -> Ordering {
    match (ours.first_chunk(), theirs.first_chunk()) {
        (Some(one), Some(other)) if one != other => u64::from_be_bytes(*one).cmp(&u64::from_be_bytes(*other)),
        _ => ours.cmp(theirs),
    }
}

/// Start loading these bytes. Independent loads in a tight loop wait for memory together, not one after the other.
fn touch<'a>(bytes: impl Iterator<Item = Option<&'a u8>>) {
    std::hint::black_box(bytes.flatten().fold(0, |all, byte| all | byte));
}

impl<'a> Tree<'a> {
    pub fn of(
        py: Python<'a>,
        map: &'a PyBuffer<u8>,
        page_bytes: usize,
        sums: Option<&'a PyBuffer<u32>>,
    ) -> PyResult<Self> {
        Ok(Self { map: bytes_of(py, map)?, page_bytes, sums: sums.map(|sums| bytes_of(py, sums)).transpose()? })
    }

    fn find_many(&self, root: u64, keys: &[&[u8]]) -> Option<Vec<Option<&'a [u8]>>> {
        let mut values = vec![None; keys.len()];
        let mut searches = self.leaves(root, keys)?;
        let mut probes = Vec::with_capacity(searches.len());
        loop {
            searches.retain(|search| search.first < search.last);
            if searches.is_empty() {
                break;
            }
            probes.clear();
            for search in &searches {
                probes.push(search.leaf.element((search.first + search.last) / 2)?);
            }
            touch(searches.iter().zip(&probes).map(|(search, probe)| search.leaf.bytes.get(probe.key)));
            for (search, probe) in searches.iter_mut().zip(&probes) {
                let middle = (search.first + search.last) / 2;
                match compare(search.leaf.bytes.get(probe.key..probe.value)?, keys[search.at]) {
                    Ordering::Less => search.first = middle + 1,
                    Ordering::Greater => search.last = middle,
                    Ordering::Equal => {
                        values[search.at] = Some(search.leaf.bytes.get(probe.value..probe.end)?);
                        search.last = search.first;
                    }
                }
            }
        }
        for offset in (0..TOUCHED_BYTES).step_by(LINE_BYTES) {
            touch(values.iter().flatten().map(|value| value.get(offset).or(value.last())));
        }
        Some(values)
    }

    /// Descend one level at a time, and start a search for each key on the leaf that would hold it.
    fn leaves(&self, root: u64, keys: &[&[u8]]) -> Option<Vec<LeafSearch<'a>>> {
        let mut order: Vec<usize> = (0..keys.len()).collect();
        order.sort_unstable_by(|&ours, &theirs| compare(keys[ours], keys[theirs]));
        let mut searches = Vec::with_capacity(keys.len());
        let (mut level, mut below) = (vec![(root, &order[..])], Vec::new());
        for _ in 0..=DEPTH_MAX {
            for offset in (0..ELEMENTS_TOUCHED_BYTES).step_by(LINE_BYTES) {
                let start = |id: u64| (id as usize).wrapping_mul(self.page_bytes).wrapping_add(offset);
                touch(level.iter().map(|(id, _)| self.map.get(start(*id))));
            }
            for (id, mut rest) in level.drain(..) {
                let page = self.page(id)?;
                if page.kind == LEAF {
                    searches.extend(rest.iter().map(|&at| LeafSearch { at, leaf: page, first: 0, last: page.count }));
                    continue;
                }
                while let [first, others @ ..] = rest {
                    let child = page.place_of(keys[*first])?;
                    let high = if child + 1 < page.count { Some(page.separator(child + 1)?) } else { None };
                    let more = others
                        .iter()
                        .take_while(|&&at| high.is_none_or(|high| compare(keys[at], high).is_lt()))
                        .count();
                    below.push((page.child(child)?, &rest[..=more]));
                    rest = &others[more..];
                }
            }
            if below.is_empty() {
                return Some(searches);
            }
            std::mem::swap(&mut level, &mut below);
        }
        None
    }

    pub fn page(&self, id: u64) -> Option<Page<'a>> {
        let number = usize::try_from(id).ok()?;
        let start = number.checked_mul(self.page_bytes)?;
        let head = self.verified(number)?;
        let overflow = overflow_of(head)?;
        let kind = half(head, 8)?;
        let count = usize::from(half(head, 10)?);
        if u64::from_le_bytes(head.get(..8)?.try_into().ok()?) != id
            || !matches!((kind, count), (LEAF, _) | (BRANCH, 1..))
        {
            return None;
        }
        for more in 1..=overflow {
            self.verified(number.checked_add(more)?)?;
        }
        let bytes = self.map.get(start..start.checked_add(overflow.checked_add(1)?.checked_mul(self.page_bytes)?)?)?;
        Some(Page { kind, count, bytes })
    }

    /// The bytes of one page, or None if its checksum does not match.
    fn verified(&self, number: usize) -> Option<&'a [u8]> {
        let start = number.checked_mul(self.page_bytes)?;
        let bytes = self.map.get(start..start.checked_add(self.page_bytes)?)?;
        match self.sums {
            Some(sums) if *sums.get(number)? != crc32c::crc32c(bytes) => None,
            _ => Some(bytes),
        }
    }
}

impl<'a> Page<'a> {
    /// The number of the child of a branch that would hold `key`.
    pub fn place_of(&self, key: &[u8]) -> Option<usize> {
        // Skip the first separator: smaller keys also belong to the first child.
        let (mut first, mut last) = (1, self.count);
        while first < last {
            let middle = (first + last) / 2;
            if compare(self.separator(middle)?, key).is_le() {
                first = middle + 1;
            } else {
                last = middle;
            }
        }
        Some(first - 1)
    }

    fn element(&self, at: usize) -> Option<Element> {
        let start = HEADER_BYTES + ELEMENT_BYTES * at;
        let key = start + word(self.bytes, start + 4)? as usize;
        let value = key + word(self.bytes, start + 8)? as usize;
        Some(Element {
            flags: word(self.bytes, start)?,
            key,
            value,
            end: value + word(self.bytes, start + 12)? as usize,
        })
    }

    /// A key of a leaf, and its value.
    pub fn item(&self, at: usize) -> Option<(&'a [u8], &'a [u8])> {
        let element = self.element(at)?;
        Some((self.bytes.get(element.key..element.value)?, self.bytes.get(element.value..element.end)?))
    }

    fn separator(&self, at: usize) -> Option<&'a [u8]> {
        self.bytes.get(self.separator_place(at)?)
    }

    fn separator_place(&self, at: usize) -> Option<Range<usize>> {
        let element = HEADER_BYTES + ELEMENT_BYTES * at;
        let start = element + word(self.bytes, element)? as usize;
        Some(start..start + word(self.bytes, element + 4)? as usize)
    }

    pub fn child(&self, at: usize) -> Option<u64> {
        let element = HEADER_BYTES + ELEMENT_BYTES * at;
        Some(u64::from_le_bytes(self.bytes.get(element + 8..element + 16)?.try_into().ok()?))
    }
}

/// The number of pages that follow a page and belong to it.
pub fn overflow_of(page: &[u8]) -> Option<usize> {
    Some(word(page, 12)? as usize)
}

fn word(bytes: &[u8], at: usize) -> Option<u32> {
    Some(u32::from_le_bytes(bytes.get(at..at + 4)?.try_into().ok()?))
}

fn half(bytes: &[u8], at: usize) -> Option<u16> {
    Some(u16::from_le_bytes(bytes.get(at..at + 2)?.try_into().ok()?))
}
