//! Retries Raft elections that ended in a split vote.

use std::time::Duration;

use openraft::ServerState;
use openraft::metrics::RaftServerMetrics;
use rand::RngExt;

use super::quorum::Quorum;
use super::{Node, NodeId};

/// Restarts an undecided election after a fresh random delay. openraft draws each voter's timeout
/// only once and checks it on a fixed tick, so two candidates that split one vote would keep
/// splitting.
///
/// A candidate that has learnt of a longer log than its own is not restarted here, but left to
/// openraft's slower timer. It cannot win, and voters with longer logs do not adopt its term, so
/// frequent retries would keep its term ahead of the only possible winner.
pub(super) async fn retry_split_elections(quorum: Quorum, election_timeout: Duration) {
    let mut role = quorum.raft.server_metrics();
    loop {
        let stood = role.wait_for(|role| role.state == ServerState::Candidate).await;
        // An error means that Raft has stopped.
        let Ok(term) = stood.map(|role| role.vote.leader_id.term) else { return };
        // The pause is long enough for the votes to come back, and ends before openraft's own timer
        // fires.
        let pause = election_timeout.mul_f64(rand::rng().random_range(0.5..1.0));
        let is_decided = |role: &RaftServerMetrics<NodeId, Node>| {
            role.state != ServerState::Candidate || role.vote.leader_id.term != term
        };
        let decided = tokio::time::timeout(pause, role.wait_for(is_decided)).await.is_ok();
        let is_behind = quorum.voter.behind_in_term.get() == Some(term);
        if !decided && !is_behind && quorum.raft.trigger().elect().await.is_err() {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::net::SocketAddr;

    use openraft::raft::VoteResponse;
    use tokio::net::TcpListener;

    use super::super::message::{Call, Reply, encode_reply, parse_call};
    use super::super::{CommittedLeaderId, LogId, Vote};
    use super::*;
    use crate::cluster::node::controller::connection::{read_frame, write_frame};
    use crate::cluster::node::controller::on_event_loop;
    use crate::cluster::node::controller::tests::process::config;
    use crate::config::node::ControllerConfig;
    use crate::kafka::types::BrokerId;

    const TIMEOUT: Duration = Duration::from_secs(60);

    /// Starts one of three voters, with its peers at `others`. openraft's own timer is off, since
    /// it does not help when candidates are in lockstep.
    async fn candidate(others: SocketAddr) -> (tempfile::TempDir, Quorum) {
        let dir = tempfile::tempdir().unwrap();
        let voters = [100, 101, 102].map(|id| (BrokerId(id), others));
        let config = ControllerConfig { voters: voters.to_vec(), ..config(dir.path()) };
        let (quorum, _) = Quorum::start(&config).await.unwrap();
        quorum.raft.runtime_config().elect(false);
        (dir, quorum)
    }

    async fn later_term(quorum: &Quorum) {
        let (before, mut watch) = (quorum.leader().1, quorum.watch());
        while quorum.leader().1 == before {
            watch.changed().await;
        }
    }

    #[test]
    fn a_candidate_without_a_majority_stands_again() {
        on_event_loop(async {
            // Nobody listens at port 1.
            let (_dir, quorum) = candidate(([127, 0, 0, 1], 1).into()).await;
            let thrice = async {
                for _ in 0..3 {
                    later_term(&quorum).await;
                }
            };
            tokio::time::timeout(TIMEOUT, thrice).await.expect("it stands again");
            Ok(())
        })
        .unwrap();
    }

    #[test]
    fn a_candidate_with_a_shorter_log_than_another_does_not() {
        on_event_loop(async {
            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
            let address = listener.local_addr().unwrap();
            tokio::task::spawn_local(decline(listener));
            let (_dir, quorum) = candidate(address).await;
            let at_rest = async {
                // A candidate that did not back off would retry at least once a second. Three
                // seconds allow for late rejections on a busy machine.
                let long = Duration::from_secs(3);
                while tokio::time::timeout(long, later_term(&quorum)).await.is_ok() {}
            };
            tokio::time::timeout(TIMEOUT, at_rest).await.expect("it leaves the others in peace");
            Ok(())
        })
        .unwrap();
    }

    /// Acts as voters with longer logs, which reject every vote request.
    async fn decline(listener: TcpListener) {
        while let Ok((mut stream, _)) = listener.accept().await {
            tokio::task::spawn_local(async move {
                let mut buffer = bytes::BytesMut::new();
                while let Ok(Some(frame)) = read_frame(&mut stream, &mut buffer, 1 << 20).await {
                    assert!(matches!(parse_call(&frame).unwrap().call, Call::Vote(_)));
                    let last = LogId::new(CommittedLeaderId::new(1, 101), 1_000);
                    let answer = VoteResponse::new(Vote::new(0, 101), Some(last), false);
                    let reply = encode_reply(&Reply::Vote(Ok(answer))).unwrap();
                    write_frame(&mut stream, &[reply]).await.unwrap();
                }
            });
        }
    }
}
