//! Limits the size of a result file while it is read, because parsed JSON can take a hundred times
//! the memory of its text, and gzip can expand a thousandfold.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

const BYTES_MAX: usize = 256 << 20;
const VALUES_MAX: usize = 8_000_000;
/// The maximum number of JSON objects and arrays in a result.
const COLLECTIONS_MAX: usize = 1_000_000;
const CHUNK_BYTES: u64 = 1 << 20;
/// The environment variable that, when set to `1`, lifts the size limits, for a trusted result on a
/// machine with enough memory.
const OVERRIDE: &str = "ACKMARK_UNLIMITED_RESULTS";

/// Reads the bytes of a result file, compressed or not, up to the size limit.
pub(super) fn read_file(file: &Path) -> io::Result<Vec<u8>> {
    let file = File::open(file)?;
    check(usize::try_from(file.metadata()?.len()).unwrap_or(usize::MAX), BYTES_MAX, "bytes")?;
    read(file, |_| Ok(()))
}

/// Reads JSON text from a decompressor, within the limits. An exceeded limit is reported as
/// [`io::ErrorKind::FileTooLarge`].
pub(in crate::analysis::results) fn read_json(source: impl Read) -> io::Result<Vec<u8>> {
    let mut counts = Counts::default();
    read(source, |chunk| counts.add(chunk))
}

/// Checks JSON text that is already in memory against the limits on values, as [`read_json`] does.
pub(super) fn check_json(json: &[u8]) -> io::Result<()> {
    let mut counts = Counts::default();
    json.chunks(CHUNK_BYTES as usize).try_for_each(|chunk| counts.add(chunk))
}

fn read(
    mut source: impl Read,
    mut inspect: impl FnMut(&[u8]) -> io::Result<()>,
) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    loop {
        let start = bytes.len();
        if source.by_ref().take(CHUNK_BYTES).read_to_end(&mut bytes)? == 0 {
            return Ok(bytes);
        }
        check(bytes.len(), BYTES_MAX, "bytes")?;
        inspect(&bytes[start..])?;
    }
}

/// Counts of the commas and opening brackets in JSON text. They are upper bounds, because
/// punctuation inside strings is counted too, which lets the loop be vectorised.
#[derive(Default)]
struct Counts {
    commas: usize,
    collections: usize,
}

impl Counts {
    fn add(&mut self, chunk: &[u8]) -> io::Result<()> {
        for block in chunk.chunks(128) {
            let (mut commas, mut collections) = (0_u8, 0_u8);
            for &byte in block {
                commas += u8::from(byte == b',');
                collections += u8::from(byte == b'{' || byte == b'[');
            }
            self.commas += usize::from(commas);
            self.collections += usize::from(collections);
        }
        check(self.collections, COLLECTIONS_MAX, "JSON objects and arrays")?;
        check(self.commas + self.collections, VALUES_MAX, "JSON values")
    }
}

fn check(count: usize, most: usize, what: &str) -> io::Result<()> {
    if count <= most || std::env::var_os(OVERRIDE).is_some_and(|value| value == "1") {
        return Ok(());
    }
    let message = format!("a result must have at most {most} {what}; {OVERRIDE}=1 lifts the limit");
    Err(io::Error::new(io::ErrorKind::FileTooLarge, message))
}
