//! The layout of call IDs, which all threads use.
//!
//! A lane assigns `generation << 26 | slot << 2 | lane` to a served call. The loop's thread assigns a counter with
//! `DIALLED` set to an outgoing one, which belongs to the first lane.

const LANE_BITS: u32 = 2;
pub const LANES_MAX: usize = 1 << LANE_BITS;
const SLOT_BITS: u32 = 24;
const PLACE_BITS: u32 = SLOT_BITS + LANE_BITS;
/// Set in the ids of dialled calls; the rest counts them.
const DIALLED: u64 = 1 << 62;

/// The generation wraps around before it reaches `DIALLED`, and is never 0.
pub fn served_id(generation: u64, slot: usize, lane: usize) -> u64 {
    assert!(slot < 1 << SLOT_BITS, "more than 16 million calls at once");
    let generation = generation % ((DIALLED >> PLACE_BITS) - 1) + 1;
    generation << PLACE_BITS | (slot << LANE_BITS | lane) as u64
}

fn place_of(id: u64) -> usize {
    usize::try_from(id & ((1 << PLACE_BITS) - 1)).expect("26 bits")
}

pub fn slot_of(id: u64) -> usize {
    place_of(id) >> LANE_BITS
}

pub fn lane_of(id: u64) -> usize {
    if is_dialled(id) { 0 } else { place_of(id) % LANES_MAX }
}

pub fn dialled_id(count: u64) -> u64 {
    DIALLED | count
}

pub fn is_dialled(id: u64) -> bool {
    id & DIALLED != 0
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_served_id_keeps_its_parts_at_any_age() {
        for generation in [0, 1, (1 << 36) - 2, (1 << 36) - 1, 1 << 36, u64::MAX] {
            for (slot, lane) in [(0, 0), ((1 << SLOT_BITS) - 1, LANES_MAX - 1)] {
                let id = served_id(generation, slot, lane);
                assert!(id != 0 && !is_dialled(id));
                assert_eq!((slot_of(id), lane_of(id)), (slot, lane));
            }
        }
    }
}
