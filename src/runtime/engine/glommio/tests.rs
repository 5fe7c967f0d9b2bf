use std::thread;

use ::glommio::{GlommioError, ReactorErrorKind};

use super::{refused, run};
use crate::runtime::engine::tests::seccomp::forbid_io_uring;
use crate::runtime::engine::tests::{Endless, LIMITS};
use crate::runtime::engine::{EngineError, LoopOptions};

#[test]
fn a_forbidden_io_uring_is_an_error_not_a_panic() {
    let outcome = thread::spawn(|| {
        forbid_io_uring();
        run(Endless(|_| {}), LIMITS, LoopOptions::default()).map(drop)
    });
    let error = outcome.join().unwrap().unwrap_err();
    assert!(matches!(error, EngineError::Unavailable { .. }), "{error}");
    assert!(error.to_string().contains("kernel.io_uring_disabled"), "{error}");
}

#[test]
fn a_low_memlock_limit_is_named_with_the_way_out() {
    let kind = ReactorErrorKind::MemLockLimit(65_536, 524_288);
    assert_eq!(
        refused(GlommioError::ReactorError(kind)).to_string(),
        "glommio engine: memlock is limited to 65536 bytes, at least 524288 are needed: raise it \
         with `ulimit -l 512` or LimitMEMLOCK; see docs/guides/troubleshooting.md"
    );
}
