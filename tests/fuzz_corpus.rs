//! Bytes that somebody else made: each way in (`.fuzz/src/lib.rs`) takes the inputs that are kept, and
//! seeded changes of them, without a panic and without memory out of proportion.
//!
//! `SEED=n` for other changes. In a binary of its own, for its allocator.
#![expect(clippy::unwrap_used, reason = "in a test a failed step is a failed test")]

#[path = "../.fuzz/src/lib.rs"]
mod ways_in;

use std::alloc::{GlobalAlloc, Layout, System};
use std::cell::Cell;
use std::path::Path;

use expect_test::expect_file;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;
use serde_json::{Value, json};
use ways_in::{ENTRIES, Entry, Input, frames, inputs};

thread_local! {
    /// Bytes that this thread holds, and the most it held.
    static HELD: Cell<i64> = const { Cell::new(0) };
    static MOST: Cell<i64> = const { Cell::new(0) };
}

struct Counting;

fn count(bytes: i64) {
    HELD.set(HELD.get() + bytes);
    MOST.set(MOST.get().max(HELD.get()));
}

// SAFETY: every call is passed on unchanged to the system's allocator; counting touches only
// thread-local integers that need no allocation and no destructor.
unsafe impl GlobalAlloc for Counting {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        count(layout.size() as i64);
        // SAFETY: the caller's promises are passed on.
        unsafe { System.alloc(layout) }
    }

    unsafe fn dealloc(&self, pointer: *mut u8, layout: Layout) {
        count(-(layout.size() as i64));
        // SAFETY: the caller's promises are passed on.
        unsafe { System.dealloc(pointer, layout) }
    }
}

#[global_allocator]
static ALLOCATOR: Counting = Counting;

/// Whatever the input: a broker's own state, buffers, the tables of a histogram.
const MEMORY_BASE: i64 = 4 << 20;
/// A message's elements take many times their bytes once they are decoded.
const MEMORY_PER_BYTE: i64 = 200;

/// What an input came to.
fn take(entry: Entry, bytes: &[u8]) -> Result<String, String> {
    let before = HELD.get();
    MOST.set(before);
    let verdict = entry(bytes);
    let taken = MOST.get() - before;
    let allowed = MEMORY_BASE + MEMORY_PER_BYTE * bytes.len() as i64;
    assert!(taken <= allowed, "{} bytes took {taken} of memory", bytes.len());
    verdict
}

fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
}

#[test]
fn kept_inputs_are_understood_or_refused_as_recorded() {
    for (name, entry) in ENTRIES {
        assert!(root().join(format!(".fuzz/fuzz_targets/{name}.rs")).is_file(), "{name}");
        assert!(!inputs(root(), name).is_empty(), "{name} has no inputs");
        let file = root().join(format!("fixtures/strangers/{name}.json"));
        let mut recorded: Value =
            serde_json::from_str(&std::fs::read_to_string(&file).unwrap()).unwrap();
        for (input, recorded) in inputs(root(), name).iter().zip(recorded.as_array_mut().unwrap()) {
            recorded["verdict"] = json!(match take(entry, &input.bytes) {
                Ok(what) => format!("taken: {what}"),
                Err(why) => format!("refused: {why}"),
            });
        }
        let text = serde_json::to_string_pretty(&recorded).unwrap() + "\n";
        expect_file![file].assert_eq(&text);
        for Input { what, bytes } in frames(root(), name) {
            let verdict = take(entry, &bytes);
            assert!(verdict.is_ok(), "{name}: {what}: {verdict:?}");
        }
    }
}

#[test]
fn changed_inputs_do_no_harm() {
    let seed = std::env::var("SEED").map_or(1, |seed| seed.parse().unwrap());
    for (name, entry) in ENTRIES {
        // A result is a thousand times as long as a frame.
        let changes = if name == "results" { 200 } else { 4_000 };
        let inputs = [inputs(root(), name), frames(root(), name)].concat();
        let mut random = ChaCha8Rng::seed_from_u64(seed);
        let mut refused = 0;
        for _ in 0..changes {
            let input = inputs.choose(&mut random).unwrap();
            let mut bytes = input.bytes.clone();
            for _ in 0..random.random_range(1..5) {
                change(&mut bytes, &mut random);
            }
            let told = Told { name, seed, what: &input.what, bytes: &bytes };
            if let Err(why) = take(entry, &bytes) {
                assert!(!why.is_empty(), "it says what is wrong");
                refused += 1;
            }
            std::mem::forget(told);
        }
        assert!(refused > changes / 10, "{name}: {refused} of {changes} were refused");
    }
}

/// Dropped by a panic alone: says on which input.
struct Told<'a> {
    name: &'a str,
    seed: u64,
    what: &'a str,
    bytes: &'a [u8],
}

impl Drop for Told<'_> {
    fn drop(&mut self) {
        let Told { name, seed, what, bytes } = self;
        let hex: String = bytes.iter().take(4_096).map(|byte| format!("{byte:02x}")).collect();
        eprintln!("SEED={seed}: {name}, {what:?} changed to {} bytes: {hex}", bytes.len());
    }
}

/// Numbers that lengths and counts lie with.
const LIES: [&[u8]; 6] = [
    &[0xff, 0xff, 0xff, 0xff],
    &[0x7f, 0xff, 0xff, 0xff],
    &[0x80, 0, 0, 0],
    &[0xff, 0xff, 0xff, 0xff, 0x0f],
    &[0xff, 0xff, 0x03],
    &[0, 0, 0x10, 0],
];

/// The same in text.
const NUMBERS: [&str; 8] =
    ["0", "-1", "1", "18446744073709551615", "1e308", "9223372036854775807", "0.5", "null"];

fn change(bytes: &mut Vec<u8>, random: &mut ChaCha8Rng) {
    if bytes.is_empty() {
        return;
    }
    let at = random.random_range(0..bytes.len());
    let end = |length: usize| (at + length).min(bytes.len());
    match random.random_range(0..12) {
        0 => bytes.truncate(at),
        1 => drop(bytes.splice(at..at, random.random::<[u8; 4]>())),
        2 => drop(bytes.drain(at..end(random.random_range(1..9)))),
        3 | 4 => {
            let lie = LIES.choose(random).unwrap();
            drop(bytes.splice(at..end(lie.len()), lie.iter().copied()));
        }
        // A number of a text becomes another one.
        5..=8 if bytes[at].is_ascii_digit() => {
            let is_part = |byte: &&u8| matches!(byte, b'0'..=b'9' | b'.' | b'-');
            let before = bytes[..at].iter().rev().take_while(is_part).count();
            let after = bytes[at..].iter().take_while(is_part).count();
            let number = NUMBERS.choose(random).unwrap();
            drop(bytes.splice(at - before..at + after, number.bytes()));
        }
        _ => bytes[at] ^= random.random_range(1..=u8::MAX),
    }
}
