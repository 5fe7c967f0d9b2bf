//! The leader's heartbeats and the followers' election timer.
//!
//! openraft's own timers cannot be configured to match a single election timeout. Its followers
//! wait for the leader's lease and then for the election timeout as well. Its heartbeat interval
//! doubles as the timeout of an append, which a distant voter or a slow sync would exceed. openraft
//! is therefore given long intervals, and the tasks here fire before its timers do.

use std::ops::Range;
use std::time::Duration;

use openraft::{Config, ServerState};
use rand::RngExt;
use tokio::time::{Instant, sleep, sleep_until};

use super::Raft;

const HEARTBEATS_PER_TIMEOUT: u32 = 10;
/// The time without word from the leader after which a follower starts an election, in election
/// timeouts. Each wait is drawn at random from this range.
const SILENCE: Range<f64> = 1.0..1.5;

/// The intervals that derive from the election timeout.
#[derive(Clone, Copy, Debug)]
pub(super) struct Timing {
    timeout_ms: u64,
}

impl Timing {
    pub(super) fn new(election_timeout: Duration) -> Timing {
        // openraft needs three different intervals, in whole milliseconds.
        Timing { timeout_ms: election_timeout.as_millis().clamp(3, u32::MAX.into()) as u64 }
    }

    /// Returns the leader lease: the time after hearing from a leader during which a voter rejects
    /// other candidates.
    pub(super) fn lease(self) -> Duration {
        Duration::from_millis(self.timeout_ms)
    }

    pub(super) fn heartbeat_interval(self) -> Duration {
        self.lease() / HEARTBEATS_PER_TIMEOUT
    }

    /// Returns openraft's timing settings, all of which are about one election timeout. openraft
    /// uses the three values as the timeout of an append, the timeout of a vote, and the lease.
    pub(super) fn config(self) -> Config {
        Config {
            heartbeat_interval: self.timeout_ms - 2,
            election_timeout_min: self.timeout_ms - 1,
            election_timeout_max: self.timeout_ms,
            enable_heartbeat: false,
            ..Config::default()
        }
    }
}

/// Triggers a heartbeat at every heartbeat interval until Raft stops. openraft ignores the trigger
/// on a voter that does not lead.
pub(super) async fn send_heartbeats(raft: Raft, timing: Timing) {
    while raft.trigger().heartbeat().await.is_ok() {
        sleep(timing.heartbeat_interval()).await;
    }
}

/// Starts an election whenever this voter follows a leader that has gone silent.
pub(super) async fn watch_leader(raft: Raft, timing: Timing) {
    let mut role = raft.server_metrics();
    while role.wait_for(|role| role.state == ServerState::Follower).await.is_ok() {
        let heard = last_heard(&raft).await;
        if let Some(heard) = heard {
            let silence = timing.lease().mul_f64(rand::rng().random_range(SILENCE));
            sleep_until(heard + (silence - timing.heartbeat_interval())).await;
        }
        // The last part of the wait is a separate sleep, so that a voter that was itself stalled
        // reads its sockets before it declares the leader silent.
        sleep(timing.heartbeat_interval()).await;
        let is_silent = heard.is_some() && last_heard(&raft).await == heard;
        if is_silent && raft.trigger().elect().await.is_err() {
            return;
        }
    }
}

/// When this voter last accepted an append or granted a vote; `None` unless it is a follower.
async fn last_heard(raft: &Raft) -> Option<Instant> {
    let heard = raft.with_raft_state(|state| {
        state.vote_last_modified().filter(|_| state.server_state == ServerState::Follower)
    });
    heard.await.ok()?
}

#[cfg(test)]
mod tests {
    use openraft::raft::AppendEntriesRequest;

    use super::super::Vote;
    use super::super::quorum::Quorum;
    use super::*;
    use crate::cluster::node::controller::on_event_loop;
    use crate::cluster::node::controller::tests::process::config;
    use crate::config::node::ControllerConfig;
    use crate::kafka::types::BrokerId;

    #[test]
    fn a_leader_counts_on_the_lease_that_its_voters_grant() {
        for micros in [1, 2_500, 250_900, 1_000_000] {
            let timing = Timing::new(Duration::from_micros(micros));
            let config = timing.config().validate().unwrap();
            assert_eq!(timing.lease(), Duration::from_millis(config.election_timeout_max));
        }
    }

    #[test]
    fn a_follower_of_a_silent_leader_stands_without_openrafts_timer() {
        on_event_loop(async {
            let dir = tempfile::tempdir().unwrap();
            let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
            let voters = [100, 101, 102].map(|id| (BrokerId(id), silent.local_addr().unwrap()));
            let config = ControllerConfig { voters: voters.to_vec(), ..config(dir.path()) };
            let (quorum, _) = Quorum::start(&config).await.unwrap();
            quorum.raft.runtime_config().elect(false);
            let heartbeat = AppendEntriesRequest {
                vote: Vote::new_committed(1_000, 101),
                prev_log_id: None,
                entries: Vec::new(),
                leader_commit: None,
            };
            assert!(quorum.raft.append_entries(heartbeat).await.unwrap().is_success());
            let mut role = quorum.raft.server_metrics();
            let stood = role.wait_for(|role| role.vote.leader_id.term > 1_000);
            let has_stood = tokio::time::timeout(Duration::from_secs(60), stood).await;
            assert!(has_stood.is_ok_and(|role| role.is_ok()));
            Ok(())
        })
        .unwrap();
    }
}
