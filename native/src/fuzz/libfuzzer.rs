//! Hands the target that `FUZZ_TARGET` names to libFuzzer, and writes its seeds into the directory `FUZZ_CORPUS`.
//!
//! libfuzzer-sys ends the process at a panic before it unwinds, so a panic that the wire would contain fails too.

use std::hint::black_box;
use std::path::PathBuf;
use std::sync::LazyLock;
use std::time::Instant;
use std::{env, fs};

use super::{FuzzTarget, TARGETS};

/// An input is too slow only if it is so this many times in a row, because other programs share the processor.
const ATTEMPTS: usize = 5;

static TARGET: LazyLock<FuzzTarget> = LazyLock::new(|| {
    let name = env::var("FUZZ_TARGET").expect("FUZZ_TARGET");
    TARGETS.into_iter().find(|target| target.name == name).expect("a target's name")
});

libfuzzer_sys::fuzz_target!(init: write_seeds(), |input: &[u8]| check(input));

fn write_seeds() {
    let corpus = PathBuf::from(env::var_os("FUZZ_CORPUS").expect("FUZZ_CORPUS"));
    for (number, seed) in (TARGET.seeds)().iter().enumerate() {
        fs::write(corpus.join(format!("seed-{number}")), seed).expect("a directory to write to");
    }
}

fn check(input: &[u8]) {
    let most = TARGET.microseconds.of(input);
    let is_quick = |_| {
        let began = Instant::now();
        // libFuzzer keeps an input that takes a loop more often. This one leads it towards the bound on memory.
        for step in 0..TARGET.check(input) * 255 / TARGET.bytes.of(input) {
            black_box(step);
        }
        began.elapsed().as_micros() <= most as u128
    };
    assert!((0..ATTEMPTS).any(is_quick), "{} bytes of input took more than {most} microseconds", input.len());
}
