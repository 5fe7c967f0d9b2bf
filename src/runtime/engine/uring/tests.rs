//! Tests of how the engine handles results, such as short writes, that a healthy kernel does not
//! produce on demand.

use std::fs;

use bytes::Bytes;

use super::*;
use crate::runtime::engine::reactor::Delivery;
use crate::runtime::engine::tests::{Endless, LIMITS};
use crate::runtime::engine::{Event, Io, OperationId, Route};
use crate::runtime::measure::clock;

const OPERATION: OperationId = OperationId(1);

fn uring() -> Reactor<Uring> {
    Reactor::new(Uring::new(Idle::Sleep).unwrap(), LIMITS).unwrap()
}

fn write_to(uring: &mut Reactor<Uring>, file: OwnedFd, data: Bytes, sync: Sync) -> Write {
    let file = uring.register_file(file, false);
    Write { operation: OPERATION, file, position: 1, data, sync, route: Route::Async }
}

/// Simulates the completion of a write of `abcdef` into a file of dots, for which the kernel
/// returned `wrote`, and `synced` for the linked sync. Returns the file's contents, which show only
/// what the engine wrote afterwards to finish the write, or the errno that the engine reported.
fn after_completion(wrote: i32, synced: Option<i32>) -> Result<String, Option<i32>> {
    let whole = after_completion_of("abcdef", Vec::new(), wrote, synced);
    assert_eq!(after_completion_of("ab", vec!["c".into(), "def".into()], wrote, synced), whole);
    whole
}

fn after_completion_of(
    data: &'static str,
    more: Vec<Bytes>,
    wrote: i32,
    synced: Option<i32>,
) -> Result<String, Option<i32>> {
    let (mut uring, file) = (uring(), tempfile::NamedTempFile::new().unwrap());
    fs::write(&file, "........").unwrap();
    let sync = if synced.is_some() { Sync::Fdatasync } else { Sync::Dsync };
    let write = write_to(&mut uring, file.reopen().unwrap().into(), data.into(), sync);
    assert!(uring.submit_vectored(write, more).is_none());
    // Replace the ring, so that the queued write is dropped before the kernel sees it and the test
    // can supply its results.
    uring.backend.ring = Ring::new(Idle::Sleep).unwrap();
    let keys = uring.backend.operations.keys().into_iter().rev();
    for (key, result) in keys.zip([wrote].into_iter().chain(synced)) {
        uring.complete(key, result, clock::now());
    }
    loop {
        match uring.events.pop_front() {
            Some(Delivery::Event(Event::Written { operation: OPERATION, result, .. })) => {
                result.map_err(|error| error.raw_os_error())?;
                return Ok(fs::read_to_string(&file).unwrap());
            }
            Some(_) => {}
            None => uring.turn(None).unwrap(),
        }
    }
}

#[test]
fn a_short_or_refused_write_is_continued() {
    for synced in [None, Some(-libc::ECANCELED)] {
        assert_eq!(after_completion(2, synced).unwrap(), "...cdef.");
        for wrote in [0, -libc::EAGAIN, -libc::EINTR] {
            assert_eq!(after_completion(wrote, synced).unwrap(), ".abcdef.");
        }
    }
}

#[test]
fn a_failed_write_or_sync_is_never_repeated() {
    let (failed, cancelled) = (-libc::EIO, -libc::ECANCELED);
    for (wrote, synced) in
        [(failed, None), (failed, Some(cancelled)), (6, Some(failed)), (2, Some(failed))]
    {
        assert_eq!(after_completion(wrote, synced), Err(Some(libc::EIO)));
    }
    assert_eq!(after_completion(6, Some(cancelled)), Err(Some(libc::ECANCELED)));
}

#[test]
fn a_failed_ring_frees_no_buffer_in_flight() {
    let (mut uring, data) = (uring(), Bytes::from(vec![1; 100]));
    let file = tempfile::tempfile().unwrap().into();
    let write = write_to(&mut uring, file, data.clone(), Sync::Dsync);
    assert!(uring.submit_write(write).is_none());
    uring.submit_now();
    uring.backend.ring.break_descriptor();
    let ended = run_on(uring, Endless(|_| {}));
    assert!(matches!(ended, Err(EngineError::Io { operation: "io_uring_enter", .. })));
    assert!(!data.is_unique());
}
