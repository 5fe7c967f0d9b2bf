use std::error::Error;

use crate::analysis::results::folder::{RESULT_FILE, load};

use super::*;

const PACED: &str = "fixtures/results/v1/paced.json";

/// Creates a result folder with its plain result file and its `.hgrm` files.
fn stored() -> tempfile::TempDir {
    let folder = tempfile::tempdir().expect("a temporary folder");
    fs::copy(PACED, folder.path().join(RESULT_FILE)).expect("a fixture");
    let result = load(folder.path()).expect("a result");
    percentiles::write(folder.path(), &result).expect("writable");
    folder
}

fn names(folder: &Path) -> Vec<String> {
    let entries = fs::read_dir(folder).expect("readable");
    let name = |entry: io::Result<fs::DirEntry>| entry.expect("readable").file_name();
    let mut names: Vec<String> =
        entries.map(|entry| name(entry).to_string_lossy().into_owned()).collect();
    names.sort();
    names
}

#[test]
fn a_packed_result_is_the_same_result_in_one_smaller_file() {
    let folder = stored();
    fs::write(folder.path().join("notes.txt"), "mine").expect("writable");
    let before = load(folder.path()).expect("a result");
    let plain = fs::read(PACED).expect("a fixture");

    let packed = pack(folder.path()).expect("packed").expect("it was not");
    assert_eq!(names(folder.path()), ["notes.txt", "result.json.gz"]);
    assert_eq!(packed.file, folder.path().join("result.json.gz"));
    let bytes = fs::read(&packed.file).expect("a file");
    assert_eq!(packed.bytes_after, bytes.len() as u64);
    assert!(packed.bytes_before > plain.len() as u64, "with the percentile files");
    assert!(bytes.len() < plain.len() / 2, "{} of {}", bytes.len(), plain.len());

    assert_eq!(decompress(&bytes).expect("whole"), plain, "byte for byte");
    assert_eq!(load(folder.path()).expect("a result"), before);
    assert_eq!(load(&packed.file).expect("a result"), before);
    let elsewhere = folder.path().join("by-its-content");
    fs::copy(&packed.file, &elsewhere).expect("writable");
    assert_eq!(load(&elsewhere).expect("a result"), before);

    assert_eq!(pack(folder.path()).expect("nothing to do"), None);
    assert_eq!(pack(&packed.file).expect("nothing to do"), None);
}

#[test]
fn one_that_was_stopped_half_way_is_finished_and_nothing_else_is_replaced() {
    let folder = stored();
    let compressed = compress(&fs::read(PACED).expect("a fixture")).expect("memory");
    let packed = folder.path().join("result.json.gz");
    fs::write(&packed, b"another").expect("writable");
    let refused = pack(folder.path()).expect_err("another one is there").to_string();
    assert_eq!(refused, format!("{}: already exists and holds another result", packed.display()));
    assert!(folder.path().join(RESULT_FILE).exists());

    fs::write(&packed, compressed).expect("writable");
    pack(folder.path()).expect("packed").expect("it was not");
    assert_eq!(names(folder.path()), ["result.json.gz"]);
}

#[test]
fn what_is_no_result_is_not_packed() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let file = folder.path().join(RESULT_FILE);
    fs::write(&file, "{}").expect("writable");
    assert!(matches!(pack(folder.path()), Err(PackError::Load(_))));
    assert_eq!(names(folder.path()), [RESULT_FILE]);
}

/// The file is truncated at various points, has one bit changed at various points, or has bytes
/// appended.
#[test]
fn a_damaged_file_is_named() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let file = folder.path().join("result.json.gz");
    let whole = compress(&fs::read(PACED).expect("a fixture")).expect("memory");
    let cut = (0..whole.len()).step_by(whole.len() / 40).map(|end| whole[..end].to_vec());
    // The first ten bytes are skipped, because the header's time and operating system fields do not
    // affect the contents.
    let changed = (10..whole.len()).step_by(whole.len() / 40).map(|at| {
        let mut bytes = whole.clone();
        bytes[at] ^= 0x10;
        bytes
    });
    let appended = [[&whole[..], b"more"].concat()];
    for damaged in cut.chain(changed).chain(appended) {
        fs::write(&file, &damaged).expect("writable");
        let error = load(folder.path()).expect_err("damaged");
        let named = format!("{}: damaged, cannot be decompressed", file.display());
        assert_eq!(error.to_string(), named, "{} bytes", damaged.len());
        assert!(error.source().is_some());
    }
    fs::write(&file, &whole).expect("writable");
    load(folder.path()).expect("the whole one is");
}

fn files_below(folder: &Path, files: &mut Vec<PathBuf>) {
    for entry in fs::read_dir(folder).expect("readable") {
        let path = entry.expect("readable").path();
        if path.is_dir() { files_below(&path, files) } else { files.push(path) }
    }
}

/// Uncompressed results would bloat the repository.
#[test]
fn what_is_committed_is_packed_and_can_be_read() {
    let mut files = Vec::new();
    files_below(Path::new("results/published"), &mut files);
    let (packed, others): (Vec<PathBuf>, Vec<PathBuf>) =
        files.into_iter().partition(|file| file.ends_with("result.json.gz"));
    assert!(packed.len() >= 20, "{packed:?}");
    for file in packed {
        load(&file).unwrap_or_else(|error| panic!("{error}: {:?}", error.source()));
    }
    let is_result = |file: &&PathBuf| {
        file.ends_with(RESULT_FILE) || file.extension().is_some_and(|kind| kind == "hgrm")
    };
    let unpacked: Vec<_> = others.iter().filter(is_result).collect();
    assert!(unpacked.is_empty(), "ackmark pack FOLDER: {unpacked:?}");
}
