//! Implements `ackmark drive`, which puts a load on a cluster that runs elsewhere and may be in
//! use.
//!
//! [`target`] plans a run, with the rules in [`topic`] (a new topic) or [`topic_admission`] (an
//! existing one), [`space`], [`write_bound`] and [`connections`]. [`briefing`] tells the user what
//! was found. [`verdict`] runs one load, [`search`] a capacity search, and [`workload`] a workload.
//! All of these reach the cluster only through [`Remote`], which [`real`] implements and the tests
//! simulate.
//!
//! Safety checks run during a load. [`space_check`] watches the brokers' free space, [`watcher`]
//! reads the signs of harm to other clients, and [`harm`] decides from those when to stop.
//! [`blind`] collects what could not be checked. [`deletion`] detects that someone deleted the
//! topic, and [`growth`] reads the end offsets by which the processes of a shared load (`--share`)
//! compare their start times. [`cross_checker`] tells those processes how far their topic is free of
//! an application's records.

pub(crate) mod blind;
pub(crate) mod briefing;
pub(crate) mod cluster;
pub(crate) mod connections;
mod cross_checker;
mod deletion;
mod growth;
pub(crate) mod harm;
mod obstacles;
mod old_connection;
mod other_topics;
pub(crate) mod planned_verdict;
pub(crate) mod real;
pub(crate) mod search;
pub(crate) mod shares;
mod space;
mod space_check;
pub(crate) mod target;
pub(crate) mod topic;
mod topic_admission;
pub(crate) mod verdict;
pub(crate) mod watcher;
pub(crate) mod workload;
mod write_bound;

use std::ops::Range;
use std::time::Duration;

use self::blind::BlindSpot;
use self::connections::ConnectionLimit;
use self::harm::Sign;
use self::shares::topic_clock::EndReading;
use self::target::Plan;
use self::topic::Replication;
use crate::analysis::results::schema::RunResult;
use crate::config::workload::Workload;
use crate::harness::deployment::external::External;
use crate::harness::runner::run::RunError;
use crate::harness::runner::subject::TopicWishes;
use crate::load::client::blocking::ClientError;
use crate::load::client::existing_topic::TopicFacts;
use crate::load::client::inspection::Inspection;
use crate::load::client::run_topics::TopicAdmin;
use crate::load::client::topic_readers::Readers;
use crate::studies::shared::capacity::End;
use crate::studies::shared::need::Need;
use crate::studies::shared::request::{Options, SurveyError};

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
    /// The user's request cannot be carried out on this cluster.
    #[error("{0}")]
    Unusable(String),
    #[error("{0}")]
    Failed(String),
}

pub(crate) struct Loaded {
    pub(crate) result: RunResult,
    pub(crate) stop: Option<Sign>,
    /// The lower and upper bound, in milliseconds, of how late this process started its part of a
    /// shared load (`--share`), by the controller's clock.
    pub(crate) start_offset_ms: Option<[i64; 2]>,
    /// With `--share`, this process's readings of its topic's end offsets, if the controller's
    /// clock is not available.
    pub(crate) end_readings: Vec<EndReading>,
}

/// Everything that planning and judging need from a running cluster.
pub(crate) trait Remote: TopicAdmin {
    /// Returns the cluster as it was before any load.
    fn found(&self) -> &Inspection;
    /// Returns the user that the brokers see, if that is known.
    fn user(&self) -> Option<&str>;
    /// Finds out what topic the cluster would agree to create for `workload`.
    fn probe(&self, workload: &Workload, wishes: TopicWishes) -> Result<External, ClientError>;
    /// Connects to the brokers for a load that creates no topic.
    fn reach(&self) -> Result<External, ClientError>;
    /// Reads the existing topic `name` as it is now.
    fn read_topic(&self, name: &str) -> Result<TopicFacts, ClientError>;
    /// Looks for a consumer group that reads the existing `topic`.
    fn find_readers(&self, topic: &TopicFacts) -> Result<Readers, ClientError>;
    /// Writes one record without a key to each of the `partitions` of the topic `name`.
    fn write_keyless(
        &self,
        name: &str,
        partitions: Range<i32>,
        is_among_others: bool,
    ) -> Result<(), ClientError>;
    /// Returns what the safety checks could not observe during the loads so far.
    fn blind_spots(&self) -> Vec<BlindSpot>;
    /// Opens `wanted` connections to each broker, and closes them again. Returns the broker that
    /// answered on the fewest, or `None` if every connection was answered.
    fn count_connections(&self, wanted: u32) -> Result<Option<ConnectionLimit>, ClientError>;
    /// Returns the way in which the cluster is less healthy than before the first load, if it is.
    fn trouble(&self) -> Option<Sign>;
    /// Runs `plan` on the existing topic that the user named, on a new topic, or on the previous
    /// load's topic if that could not be deleted.
    fn load(&self, plan: Plan) -> Result<Loaded, DriveError>;
    /// Deletes the topics of the loads so far. A topic that cannot be deleted now is tried again
    /// when the command ends.
    fn delete_topics(&self);
    /// Returns the reason why no further load may run, if there is one.
    fn halted(&self) -> Option<End>;
}
