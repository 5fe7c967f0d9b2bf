//! The state through which other threads observe and steer a running cell.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use crate::load::client::gauges::LoadGauges;
use crate::load::client::write_limit::WriteLimit;
use crate::load::driver::standing_topic::StandingTopic;
use crate::load::driver::tap::Tap;

/// The state that a running cell shares with other threads. Unlike the cell's specification, it
/// changes during the run. With the default, the cell has a new topic and no limits.
#[derive(Clone, Debug, Default)]
pub struct Controls {
    /// The length of the warm-up in nanoseconds, which applies if it is longer than
    /// `CellSpec::warmup`. Raising it while the load runs drops the measurements so far, and the
    /// load continues. The new warm-up must end in the future.
    pub(crate) warmup_ns: Arc<AtomicU64>,
    pub(crate) tap: Arc<Tap>,
    pub(crate) topic: Arc<StandingTopic>,
    /// A limit on the bytes sent. When the producers reach it, the cell ends as interrupted.
    pub(crate) write_limit: Option<Arc<WriteLimit>>,
    pub(crate) gauges: Option<Arc<LoadGauges>>,
}
