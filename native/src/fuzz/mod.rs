//! Fuzz targets for what the crate parses itself. They are no part of the shipped module.
//!
//! An input fails if it causes a panic, or takes memory or time out of proportion to its length. `scripts/fuzz-native`
//! searches for such inputs. Keep each one in `native/failed-inputs/TARGET`: `cargo test` replays those and the seeds.

mod allocator;
mod certificate_seeds;
mod certificates;
mod der;
#[cfg(fuzzing)]
mod libfuzzer;
mod pages;
mod records;

use crate::server::fuzz::{hpack, http2};

const TARGETS: [FuzzTarget; 4] = [hpack::TARGET, http2::TARGET, certificates::TARGET, pages::TARGET];

pub struct FuzzTarget {
    pub name: &'static str,
    pub run: fn(&[u8]),
    pub seeds: fn() -> Vec<Vec<u8>>,
    /// The most memory in use at one time.
    pub bytes: Cost,
    /// The time, with the fuzzer's instrumentation. The tests time nothing.
    #[cfg_attr(test, allow(dead_code))]
    pub microseconds: Cost,
}

/// What an input may cost.
pub struct Cost {
    pub constant: usize,
    pub per_byte: usize,
}

impl Cost {
    fn of(&self, input: &[u8]) -> usize {
        self.constant + self.per_byte * input.len()
    }
}

impl FuzzTarget {
    /// Run an input, and return the memory that it took.
    fn check(&self, input: &[u8]) -> usize {
        let bytes = allocator::peak_bytes(|| (self.run)(input));
        assert!(bytes <= self.bytes.of(input), "{} bytes of input took {bytes} bytes of memory", input.len());
        bytes
    }
}

/// Cuts an input into the choices and data of a target. After its end, numbers are 0 and data are empty.
pub struct Input<'a>(pub &'a [u8]);

impl<'a> Input<'a> {
    pub fn byte(&mut self) -> u8 {
        self.take(1).first().copied().unwrap_or(0)
    }

    pub fn number(&mut self) -> usize {
        u16::from_be_bytes([self.byte(), self.byte()]).into()
    }

    /// The data up to the next `END`. Unlike a length, that stays right when the fuzzer inserts or deletes bytes.
    pub fn piece(&mut self) -> &'a [u8] {
        let length = self.0.windows(END.len()).position(|window| window == END);
        let piece = self.take(length.unwrap_or(usize::MAX));
        self.take(END.len());
        piece
    }

    pub fn take(&mut self, length: usize) -> &'a [u8] {
        let (taken, rest) = self.0.split_at(length.min(self.0.len()));
        self.0 = rest;
        taken
    }
}

/// Ends a piece.
pub const END: &[u8] = b"\xf7\xf6";

#[cfg(test)]
mod tests {
    use std::fs;
    use std::path::Path;

    use super::*;

    #[test]
    fn every_target_passes_its_seeds() {
        for target in TARGETS {
            for (number, seed) in (target.seeds)().iter().enumerate() {
                println!("seed {number} of {}", target.name);
                target.check(seed);
            }
        }
    }

    #[test]
    fn the_inputs_that_once_failed_pass() {
        let entries = |directory: &Path| fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path());
        for directory in entries(&Path::new(env!("CARGO_MANIFEST_DIR")).join("failed-inputs")) {
            let target = TARGETS.iter().find(|target| directory.ends_with(target.name)).expect("a target's name");
            for file in entries(&directory) {
                println!("{}", file.display());
                target.check(&fs::read(file).unwrap());
            }
        }
    }

    #[test]
    #[should_panic(expected = "3 bytes of input took 3000 bytes of memory")]
    fn memory_out_of_proportion_fails() {
        let run = |input: &[u8]| drop(std::hint::black_box(input.repeat(1000)));
        FuzzTarget { run, bytes: Cost { constant: 2000, per_byte: 333 }, ..hpack::TARGET }.check(b"abc");
    }
}
