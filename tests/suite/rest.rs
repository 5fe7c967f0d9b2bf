//! A cluster that rests while others are measured: real processes.

use std::fs;
use std::path::Path;

use ackmark::internals::config::workload::Workload;
use ackmark::internals::deployment::embedded::{Cluster, Plan};
use ackmark::internals::deployment::member::Member;
use ackmark::internals::deployment::rest::Rest;

use crate::client::wait_for;

fn pids(cluster: &Cluster) -> Vec<u32> {
    let members = cluster.controllers().iter().chain(cluster.brokers());
    members.filter_map(Member::pid).collect()
}

/// The kernel's letter for what the process does, behind its name in parentheses.
fn is_stopped(pid: &u32) -> bool {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat")).expect("a process");
    stat.rsplit(')').next().is_some_and(|rest| rest.starts_with(" T"))
}

#[test]
fn a_cluster_that_rests_takes_no_time_and_goes_on_with_the_same_processes() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let text =
        "name = \"rest\"\n[cluster]\nsession_timeout = \"1s\"\nheartbeat_interval = \"200ms\"";
    let workload = Workload::from_text(Path::new("rest.toml"), text).expect("a good one");
    let executable = Path::new(env!("CARGO_BIN_EXE_ackmark"));
    let plan = Plan::plain(&workload, executable, folder.path().join("nodes"));
    let cluster = Cluster::start(&plan, 1).expect("a cluster");
    let before = pids(&cluster);
    assert_eq!(before.len(), 4);
    let mut rest = Rest::default();
    rest.put(cluster);
    wait_for("all to stop", || before.iter().all(is_stopped).then_some(()));
    let cluster = rest.take().expect("all brokers are back").expect("it rested");
    assert_eq!(pids(&cluster), before);
    assert!(!before.iter().any(is_stopped));
    assert!(rest.take().expect("nothing to wake").is_none());
    let errors = cluster.stop();
    assert!(errors.is_empty(), "{errors:?}");
}
