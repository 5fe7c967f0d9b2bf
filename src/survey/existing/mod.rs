//! Loads a cluster that runs elsewhere and may be in use: `ackmark drive`.
//!
//! [`target`] plans a run by the rules of [`topic`] or [`given`], [`space`] and [`connections`], and
//! [`briefing`] says what was found. [`verdict`] runs one load and [`search`] a series. They reach the
//! cluster only through [`Remote`], behind which the tests put a simulated one. In [`real`], [`guard`]
//! watches the free space, [`watcher`] reads the signs by which [`harm`] ends a load, and [`blind`]
//! collects what they could not see. [`deletion`] confirms that the topic is gone, and [`growth`] reads
//! the end offsets by which shares compare their starts.

pub(crate) mod blind;
pub(crate) mod briefing;
pub(crate) mod connections;
mod deletion;
mod given;
mod growth;
mod guard;
pub(crate) mod harm;
mod obstacles;
mod old_connection;
mod other_topics;
pub(crate) mod real;
pub(crate) mod search;
mod space;
pub(crate) mod target;
pub(crate) mod topic;
pub(crate) mod verdict;
pub(super) mod watcher;

use std::ops::Range;
use std::time::Duration;

use self::blind::BlindSpot;
use self::connections::ConnectionLimit;
use self::harm::Sign;
use self::target::Plan;
use self::topic::Replication;
use super::capacity::End;
use super::need::Need;
use super::run::{Options, SurveyError};
use super::shares::topic_clock::EndReading;
use crate::analysis::results::schema::RunResult;
use crate::config::workload::Workload;
use crate::harness::deployment::external::External;
use crate::harness::runner::run::RunError;
use crate::harness::runner::subject::TopicWishes;
use crate::load::client::blocking::ClientError;
use crate::load::client::given_topic::TopicFacts;
use crate::load::client::inspection::Inspection;
use crate::load::client::run_topics::TopicAdmin;

/// What the user wants to know of the cluster.
pub(crate) struct Question<'a> {
    pub(crate) need: &'a Need,
    pub(crate) options: &'a Options,
    pub(crate) replication: Replication,
    pub(crate) budget: Duration,
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum DriveError {
    #[error(transparent)]
    Survey(#[from] SurveyError),
    #[error(transparent)]
    Run(#[from] RunError),
    #[error(transparent)]
    Client(#[from] ClientError),
    /// What the user asked for cannot be done there.
    #[error("{0}")]
    Unusable(String),
    #[error("{0}")]
    Failed(String),
}

pub(crate) struct Loaded {
    pub(crate) result: RunResult,
    pub(crate) stop: Option<Sign>,
    /// How late a share began on the controller's clock, at least and at most.
    pub(crate) start_offset_ms: Option<[i64; 2]>,
    /// How a share saw its topic grow, if that clock is hidden.
    pub(crate) end_readings: Vec<EndReading>,
}

/// All that planning and judging ask of a running cluster.
pub(crate) trait Remote: TopicAdmin {
    /// The cluster as it was before any load.
    fn found(&self) -> &Inspection;
    /// The user that the brokers see, if that is known.
    fn user(&self) -> Option<&str>;
    /// Finds out which topic the cluster would create for `workload`.
    fn probe(&self, workload: &Workload, wishes: TopicWishes) -> Result<External, ClientError>;
    /// Connects to the brokers for a load that creates no topic.
    fn reach(&self) -> Result<External, ClientError>;
    /// Reads the existing topic `name` as it is now.
    fn read_topic(&self, name: &str) -> Result<TopicFacts, ClientError>;
    /// Writes one record without a key to each of its `partitions`.
    fn write_keyless(
        &self,
        name: &str,
        partitions: Range<i32>,
        is_among_others: bool,
    ) -> Result<(), ClientError>;
    /// What the guards could not see during the loads so far.
    fn blind_spots(&self) -> Vec<BlindSpot>;
    /// Opens `wanted` connections to each broker and closes them. Names the broker that answered the
    /// fewest, unless all were answered.
    fn count_connections(&self, wanted: u32) -> Result<Option<ConnectionLimit>, ClientError>;
    /// What is worse now than before the first load.
    fn trouble(&self) -> Option<Sign>;
    /// Runs `plan` on the given topic, on a new one, or on the last one if that could not be deleted.
    fn load(&self, plan: Plan) -> Result<Loaded, DriveError>;
    /// Deletes the topics of the loads so far. Those that are left are tried again at the end.
    fn delete_topics(&self);
    /// Set once no further load may run.
    fn halted(&self) -> Option<End>;
}
