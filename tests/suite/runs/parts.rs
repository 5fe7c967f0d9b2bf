//! What a run does once for all parts of its workload.

use ackmark::internals::machine::DeviceFacts;

use crate::runs::{Ended, Run};

fn run(arguments: &[&str], last_part: &str) -> Ended {
    let workload = format!(
        "name = 't'\ncluster = {{ brokers = 1, replication_factor = 1, min_isr = 1 }}\n\
         load = {{ warmup = '0s', duration = '200ms', repeats = 1 }}\n\
         matrix = {{ acks = 'all', durability = 'page-cache', rate = '200/s' }}\n\
         [[part]]\nname = 'second'\nset = ['acks=1']\n[[part]]\nname = 'last'\nset = [{last_part}]"
    );
    Run::spawn(&[], &[arguments, &["--no-floors"]].concat(), &workload).after("", |_| {})
}

#[test]
fn all_parts_share_the_preconditioning_the_metrics_port_and_the_count_of_cells() {
    let has_device = DeviceFacts::capture(&std::env::temp_dir()).is_some();
    let mut arguments = vec!["--metrics-listen=127.0.0.1:0"];
    arguments.extend(has_device.then_some("--precondition=8MiB"));
    let ended = run(&arguments, "'rate=100/s'");
    assert_eq!(ended.status, Some(0), "{}", ended.errors);
    let counts =
        ["wears the drive", "metrics at", "[3/3]"].map(|it| ended.errors.matches(it).count());
    assert_eq!(counts, [usize::from(has_device), 1, 1], "{}", ended.errors);
    assert_eq!(ended.result().cells.len(), 3);
    ended.assert_data_is_gone();
}

#[test]
fn a_part_that_cannot_fit_is_refused_before_any_load() {
    let ended = run(&[], "'rate=200M/s', 'record_bytes=512KiB'");
    assert_eq!(ended.status, Some(2), "{}", ended.errors);
    let refusal = ended.errors.lines().last().unwrap();
    assert!(refusal.contains("part last: ") && refusal.contains("free"), "{}", ended.errors);
    assert!(!ended.errors.contains("starting a new cluster"), "{}", ended.errors);
    ended.assert_data_is_gone();
}
