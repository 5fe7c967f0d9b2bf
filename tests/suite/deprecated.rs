//! Uses the library as a program written against release 1722c1f does.
#![expect(deprecated, reason = "the deprecated names are under test")]

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use ackmark::config::defaults;
use ackmark::config::workload::{Arrival, CommitRouteChoice, Retry, Workload};
use ackmark::scenario::progress::Progress;
use ackmark::types::DurabilityMode;
use ackmark::wire::ApiKey;
use ackmark::{node, scenario};

use crate::cluster::{Cluster, Shape};

#[test]
fn wrappers_return_what_the_release_did() {
    assert_eq!(Arrival::Poisson.name(), "poisson");
    assert_eq!(Retry::IfRefused.name(), "if-refused");
    assert_eq!(CommitRouteChoice::ByMode.name(), "by-mode");
    assert_eq!([ApiKey::Produce, ApiKey::Fetch].map(ApiKey::flexible_from), [9, 12]);
    assert_eq!(defaults::SESSION_TIMEOUT, Duration::from_secs(9));
}

#[test]
fn old_paths_reach_a_running_cluster() {
    let cluster = Cluster::start(Shape::steady(DurabilityMode::PageCache));
    let (controller, timeout) = (cluster.controller_address(), Duration::from_secs(60));
    let view = node::controller::describe_quorum(controller, "test", timeout).unwrap();
    assert_eq!((view.leader, view.voters.len()), (Some(100), 1));

    cluster.ask(1, &["topics", "--create", "--topic", "t", "--replica-assignment", "2"]);
    let (stop, mut leaders) = (AtomicBool::new(false), Vec::new());
    node::leadership::watch(&[controller], "t", &stop, &mut |_, leader| {
        leaders.extend(leader);
        stop.store(true, Ordering::Relaxed);
    });
    assert_eq!(leaders, [cluster.address(2)]);

    let workload = Workload::from_file("fixtures/releases/workload.toml".as_ref()).unwrap();
    scenario::run::preflight(&workload, &cluster.data_dir(1)).unwrap();
    let (updates, _receiver) = crossbeam::channel::unbounded();
    let (stop, mut progress) = (AtomicBool::new(false), Progress::new(updates, false));
    let run_id = "00000000-0000-4000-8000-000000000000";
    let result = scenario::drive::run(&workload, cluster.address(1), run_id, &stop, &mut progress);
    assert_eq!(result.unwrap().cells[0].counts.acknowledged_records, 200);
}
