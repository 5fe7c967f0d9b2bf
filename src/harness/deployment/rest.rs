//! Suspends a cluster between rounds. A Java broker needs minutes of load to warm up, so its
//! processes are paused, not restarted, while others are measured.

use std::time::Duration;

use crate::kafka::types::BrokerId;

use super::embedded::{Cluster, ClusterError};
use super::member::Member;

/// How long brokers may take to rejoin after the controller missed their heartbeats.
const WAKE_TIMEOUT: Duration = Duration::from_secs(60);

/// Holds at most one paused cluster, whose processes use no CPU time.
#[derive(Debug, Default)]
pub struct Rest(Option<Cluster>);

impl Rest {
    /// Pauses all processes of `cluster`.
    pub fn put(&mut self, mut cluster: Cluster) {
        each(&mut cluster, |member| {
            member.pause();
        });
        self.0 = Some(cluster);
    }

    /// Resumes the paused cluster, if there is one, and returns it once every broker is unfenced.
    ///
    /// # Errors
    /// [`ClusterError`], as [`Cluster::await_complete`].
    pub fn take(&mut self) -> Result<Option<Cluster>, ClusterError> {
        let Some(mut cluster) = self.0.take() else { return Ok(None) };
        each(&mut cluster, |member| {
            member.resume();
        });
        cluster.await_complete(WAKE_TIMEOUT)?;
        Ok(Some(cluster))
    }
}

fn each(cluster: &mut Cluster, change: impl Fn(&mut Member)) {
    let members = cluster.controllers().iter().chain(cluster.brokers());
    let ids: Vec<BrokerId> = members.map(|member| member.id).collect();
    for id in ids {
        cluster.member_mut(id).into_iter().for_each(&change);
    }
}
