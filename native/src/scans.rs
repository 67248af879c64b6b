//! Reads many leaves of a B+tree in one call, straight from the memory map. The rules of `pages` hold here too.

use std::cell::Cell;

use pyo3::buffer::{Element, PyBuffer};
use pyo3::exceptions::PyBufferError;
use pyo3::prelude::*;
use pyo3::types::PyBytes;

use crate::pages::{DEPTH_MAX, LEAF, OVERLAP_MAX, Page, Tree, is_plain_leaf};

type Row<'py> = (Bound<'py, PyBytes>, Bound<'py, PyBytes>);

#[derive(IntoPyObject)]
pub enum Scanned<Found> {
    Rows(Found),
    CorruptPage(u64),
}

/// Keys from the first up to the second, at most so many rows, and up to the leaf in which the values reach so many
/// bytes. A bound of 0 is none.
type Bounds = (Vec<u8>, Option<Vec<u8>>, usize, usize);

/// The rows of the tree of `root` within `bounds`.
#[pyfunction]
pub fn scan_rows<'py>(
    map: &Bound<'py, PyAny>,
    page_bytes: usize,
    root: u64,
    bounds: Bounds,
    sums: Option<&Bound<'py, PyAny>>,
) -> PyResult<Scanned<Vec<Row<'py>>>> {
    let (py, mut rows) = (map.py(), Vec::new());
    let keep = |key: &[u8], value: &[u8]| rows.push((PyBytes::new(py, key), PyBytes::new(py, value)));
    Ok(scan(map, page_bytes, root, bounds, sums, keep)?.map_or_else(Scanned::CorruptPage, |_| Scanned::Rows(rows)))
}

/// Like `scan_rows`, but join all keys and values. Returns them with the last key, which is empty if there is none.
#[pyfunction]
pub fn scan_joined<'py>(
    map: &Bound<'py, PyAny>,
    page_bytes: usize,
    root: u64,
    bounds: Bounds,
    sums: Option<&Bound<'py, PyAny>>,
) -> PyResult<Scanned<Row<'py>>> {
    let (py, mut joined, mut last) = (map.py(), Vec::new(), 0..0);
    let keep = |key: &[u8], value: &[u8]| {
        last = joined.len()..joined.len() + key.len();
        joined.extend_from_slice(key);
        joined.extend_from_slice(value);
    };
    Ok(scan(map, page_bytes, root, bounds, sums, keep)?.map_or_else(Scanned::CorruptPage, |_| {
        Scanned::Rows((PyBytes::new(py, &joined), PyBytes::new(py, &joined[last])))
    }))
}

/// Pass each row to `keep`. The inner error is the number of a corrupt page.
fn scan(
    map: &Bound<'_, PyAny>,
    page_bytes: usize,
    root: u64,
    (start, end, limit, bytes_max): Bounds,
    sums: Option<&Bound<'_, PyAny>>,
    keep: impl FnMut(&[u8], &[u8]),
) -> PyResult<Result<bool, u64>> {
    let py = map.py();
    let (map, sums) = (PyBuffer::<u8>::get(map)?, sums.map(PyBuffer::<u32>::get).transpose()?);
    let tree = Tree::of(py, &map, page_bytes, sums.as_ref())?;
    let mut scan = Scan {
        start: &start,
        end: end.as_deref(),
        rows_left: if limit == 0 { usize::MAX } else { limit },
        bytes_left: if bytes_max == 0 { usize::MAX } else { bytes_max },
        unread_bytes: map.len_bytes(),
        keep,
    };
    Ok(scan.below(&tree, root, 0))
}

struct Scan<'a, Keep> {
    start: &'a [u8],
    end: Option<&'a [u8]>,
    rows_left: usize,
    bytes_left: usize,
    /// The map's size minus that of the pages visited. It runs out only if a corrupt tree repeats a page.
    unread_bytes: usize,
    keep: Keep,
}

impl<Keep: FnMut(&[u8], &[u8])> Scan<'_, Keep> {
    /// Take the rows below a page. Returns whether more are wanted, or the number of a corrupt page.
    fn below(&mut self, tree: &Tree<'_>, id: u64, depth: usize) -> Result<bool, u64> {
        let page = tree.page(id).filter(|_| depth <= DEPTH_MAX).ok_or(id)?;
        self.unread_bytes = self.unread_bytes.checked_sub(page.bytes.len()).ok_or(id)?;
        if page.kind == LEAF {
            return self.take(page).ok_or(id);
        }
        for at in page.place_of(self.start).ok_or(id)?..page.count {
            if !self.below(tree, page.child(at).ok_or(id)?, depth + 1)? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    fn take(&mut self, leaf: Page<'_>) -> Option<bool> {
        let mut room = OVERLAP_MAX * leaf.bytes.len();
        for at in 0..leaf.count {
            let (key, value) = leaf.item(at)?;
            room = room.checked_sub(key.len() + value.len())?;
            if self.end.is_some_and(|end| key >= end) {
                return Some(false);
            }
            if key >= self.start {
                (self.keep)(key, value);
                self.rows_left -= 1;
                self.bytes_left = self.bytes_left.saturating_sub(value.len());
                if self.rows_left == 0 {
                    return Some(false);
                }
            }
        }
        Some(self.bytes_left > 0)
    }
}

/// A page, and the range [low, high) that its keys must lie in.
type Visit<'py> = (u64, Bound<'py, PyBytes>, Option<Bound<'py, PyBytes>>);

/// Mark those of `visits` in `used` that are plain, sound leaves and not marked yet. Returns the others, and the
/// number of marks. The checksums are compared with `sums` if they `are_known`, and else stored there.
/// The pages are read without the GIL.
#[pyfunction]
pub fn take_leaves<'py>(
    map: &Bound<'py, PyAny>,
    page_bytes: usize,
    visits: Vec<Visit<'py>>,
    used: PyBuffer<u8>,
    sums: PyBuffer<u32>,
    are_known: bool,
) -> PyResult<(Vec<Visit<'py>>, usize)> {
    let py = map.py();
    let map = PyBuffer::<u8>::get(map)?;
    let tree = Tree::of(py, &map, page_bytes, None)?;
    let (Some(used), Some(sums)) = (cells_of(py, &used), cells_of(py, &sums)) else {
        return Err(PyBufferError::new_err("writable, contiguous buffers are needed"));
    };
    let ranges: Vec<_> =
        visits.iter().map(|(id, low, high)| (*id, low.as_bytes(), high.as_ref().map(|key| key.as_bytes()))).collect();
    let found = py.detach(|| sums_of_leaves(&tree, &ranges));
    let take = |id: u64, found: Vec<u32>| {
        let pages = id as usize..id as usize + found.len();
        let (used, sums) = (used.get(pages.clone())?, sums.get(pages)?);
        let is_unchanged = !are_known || sums.iter().zip(&found).all(|(known, found)| known.get() == *found);
        (is_unchanged && used.iter().all(|mark| mark.get() == 0)).then(|| {
            used.iter().for_each(|mark| mark.set(1));
            sums.iter().zip(found).for_each(|(sum, found)| sum.set(found));
            used.len()
        })
    };
    let (mut others, mut marks) = (Vec::new(), 0);
    for (visit, found) in visits.into_iter().zip(found) {
        match found.and_then(|found| take(visit.0, found)) {
            Some(pages) => marks += pages,
            None => others.push(visit),
        }
    }
    Ok((others, marks))
}

/// The items of a buffer, if it is writable and contiguous.
fn cells_of<'a, T: Element>(_gil: Python<'a>, buffer: &'a PyBuffer<T>) -> Option<&'a [Cell<T>]> {
    let items = buffer.as_slice_ptr().filter(|_| !buffer.readonly())?;
    // SAFETY: The buffer stays exported, and a cell has the layout of its item. Cells cannot enter `detach`, so they
    // are used only with the GIL held, as Python uses this buffer.
    Some(unsafe { &*(items.as_ptr() as *const [Cell<T>]) })
}

type KeyRange<'a> = (u64, &'a [u8], Option<&'a [u8]>);

/// The checksums of each plain, sound leaf. Corrupt leaves that overlap cannot make this read more than the map has.
fn sums_of_leaves(tree: &Tree<'_>, leaves: &[KeyRange<'_>]) -> Vec<Option<Vec<u32>>> {
    let mut unread_bytes = tree.map.len();
    let sums_of = |&(id, low, high): &KeyRange<'_>| {
        let leaf = tree.page(id).filter(|page| page.kind == LEAF)?;
        unread_bytes = unread_bytes.checked_sub(leaf.bytes.len())?;
        let sums = leaf.bytes.chunks(tree.page_bytes).map(crc32c::crc32c).collect();
        is_plain_leaf(leaf.bytes, leaf.count, low, high).then_some(sums)
    };
    leaves.iter().map(sums_of).collect()
}
