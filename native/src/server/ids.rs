//! The layout of call IDs, which both threads use.
//!
//! The wire's thread assigns `generation << 24 | slot` to a served call. The loop's thread assigns a counter with
//! `DIALLED` set to an outgoing one.

const SLOT_BITS: u32 = 24;
const SLOT_MASK: u64 = (1 << SLOT_BITS) - 1;
/// Set in the ids of dialled calls; the rest counts them.
const DIALLED: u64 = 1 << 62;

pub fn served_id(generation: u64, slot: usize) -> u64 {
    assert!(slot as u64 <= SLOT_MASK, "more than 16 million calls at once");
    generation << SLOT_BITS | slot as u64
}

pub fn slot_of(id: u64) -> usize {
    usize::try_from(id & SLOT_MASK).expect("24 bits")
}

pub fn dialled_id(count: u64) -> u64 {
    DIALLED | count
}

pub fn is_dialled(id: u64) -> bool {
    id & DIALLED != 0
}
