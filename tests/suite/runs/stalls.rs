//! Stalls of whole runs, and their causes. `make stall-check` injects those that need root.

use ackmark::internals::report::html::{self, Source};
use ackmark::internals::results::stalls::Stall;

use crate::runs::{Ended, Run};

fn run(rest: &str) -> (Ended, Vec<Stall>) {
    let load = "name = 't'\nload = { warmup = '200ms', duration = '2500ms', repeats = 1 }\n";
    let ended = Run::spawn(&[], &["--no-floors"], &format!("{load}{rest}")).after("", |_| {});
    assert_eq!(ended.status, Some(0), "{}", ended.errors);
    let state = ended.result().cells.remove(0).steady_state.expect("a measured cell");
    (ended, state.windows.into_iter().flat_map(|window| window.stalls).collect())
}

#[test]
fn a_paused_broker_is_named_in_the_result_and_the_reports() {
    let (ended, stalls) =
        run("fault = { kind = 'pause', target = 'broker-2', at = '300ms', for = '1s' }\n\
         matrix = { acks = 'all', durability = 'page-cache', rate = '200/s' }");
    let stopped = stalls.iter().find(|stall| stall.cause == "broker_stopped");
    assert_eq!(stopped.and_then(|stall| stall.broker), Some(2), "{stalls:?}");
    let report = ended.report();
    assert!(report.contains("stopped broker: the workload paused it"), "{report}");
    let page = html::render(&[Source { name: "t", result: &ended.result() }]);
    assert!(page.contains(">A</span>") && page.contains(", stopped broker"), "no flag");
}

#[test]
fn the_stall_after_a_kill_has_a_cause_and_begins_the_conclusion() {
    let (ended, stalls) =
        run("fault = { kind = 'kill', target = 'follower', at = '300ms', for = '1500ms' }\n\
         matrix = { acks = 1, durability = 'page-cache', rate = '200/s', partitions = 6 }");
    let worst = stalls.iter().max_by_key(|stall| stall.worst_ns);
    assert_eq!(worst.map(|stall| stall.cause.as_str()), Some("injected_fault"), "{stalls:?}");
    let report = ended.report().split_whitespace().collect::<Vec<_>>().join(" ");
    let (conclusion, _) = report.split_once("The ack p50").expect("a conclusion");
    for words in ["The longest wait was", "It was caused by the fault", "(follower) killed"] {
        assert!(conclusion.contains(words), "{words}: {conclusion}");
    }
}
