//! What a verdict says of a `--producer-config` that does not tell its producers' settings.

use std::fs;
use std::process::Command;

use ackmark::internals::types::DurabilityMode;

use crate::cluster::{Cluster, Shape};

const DRY_RUN: &str = "survey . --need 100/s --dry-run";
const DEFAULTS: &str = "sets nothing that a verdict applies, so the producers' defaults are used";

/// Runs `command` with `text` as the producers' file. Returns the exit status, and standard output and
/// standard error with single spaces between their words.
fn run_with(text: impl AsRef<[u8]>, command: &str) -> (i32, String, String) {
    let folder = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    fs::write(folder.path().join("app"), text).unwrap();
    let output = Command::new(env!("CARGO_BIN_EXE_ackmark"))
        .args(command.split(' '))
        .args(["--producer-config", "app"])
        .current_dir(folder.path())
        .output()
        .unwrap();
    let [printed, said] = [output.stdout, output.stderr].map(|bytes| {
        String::from_utf8(bytes).unwrap().split_whitespace().collect::<Vec<_>>().join(" ")
    });
    (output.status.code().unwrap(), printed, said)
}

#[test]
fn the_defaults_are_used_only_with_a_note_and_never_for_text_without_a_known_key() {
    for (text, has_note) in [
        ("", true),
        ("\u{feff}# linger.ms=9", true),
        ("sasl.username=orders", true),
        ("linger.ms=9", false),
        ("spring.kafka.producer.acks=all", false),
    ] {
        let (status, _, said) = run_with(text, DRY_RUN);
        assert_eq!((status, said.contains(DEFAULTS)), (0, has_note), "{text}: {said}");
    }
    for text in ["[main] INFO Orders - started", "DEBUG polling", "ACK received for order 7"] {
        let (status, printed, said) = run_with(text, DRY_RUN);
        assert!(said.contains("app: has no key of a Kafka producer"), "{text}: {said}");
        assert_eq!((status, printed.as_str()), (2, ""));
    }
}

#[test]
fn a_file_that_is_ambiguous_or_has_unread_settings_is_refused_with_the_way_on() {
    let of_both = "key.serializer=a.Text\nrequest.required.acks=1";
    for (text, way_on) in [
        (of_both, "--client java or --client librdkafka"),
        ("mp.messaging.outgoing.orders.linger.ms=9", "pass that file as --producer-config"),
        ("acks=all\nkafka.linger.ms=9", "write it as linger.ms"),
        ("[producer]\nacks=all\n[metrics_producer]\nacks=1", "pass --acks"),
        ("linger.ms=\"9\"", "quotes"),
        (
            "perf-test --producer-props \\\n bootstrap.servers=a:1 \\\n acks=1",
            "names acks in a form",
        ),
    ] {
        let (status, _, said) = run_with(text, DRY_RUN);
        assert!(status == 2 && said.contains(way_on), "{text}: {said}");
    }
    for (client, acks) in [("java", "acks=all"), ("librdkafka", "acks=1")] {
        let (status, plan, said) = run_with(of_both, &format!("{DRY_RUN} --client {client}"));
        assert!(status == 0 && plan.contains(acks), "{plan}{said}");
        assert_eq!(said.contains("the Java client ignores it too"), client == "java", "{said}");
    }
}

#[test]
fn a_latin_1_byte_is_refused_only_in_a_setting_that_is_applied() {
    let (status, _, said) = run_with(b"# caf\xe9\nclient.id=caf\xe9\nlinger.ms=9", DRY_RUN);
    assert_eq!(status, 0, "{said}");
    let (status, _, said) = run_with(b"request.required.acks=all\nlinger.ms=9\xa0", DRY_RUN);
    assert!(
        status == 2 && said.contains("app:2: linger.ms: has a byte that is not UTF-8"),
        "{said}"
    );
    let (status, _, said) = run_with(b"acks=all\nlinger.ms=9\xa0", DRY_RUN);
    assert!(status == 2 && said.contains("must be a number of milliseconds"), "{said}");
}

#[test]
fn a_setting_that_can_change_the_verdict_is_refused_until_it_is_waived() {
    let text = "linger.ms=400ms\ntransactional.id=orders\npartitioner.class=com.example.ByTenant";
    let flag = "--waive linger.ms,partitioner.class,transactional.id";
    let (status, _, said) = run_with(text, DRY_RUN);
    assert!(status == 2 && said.ends_with(flag), "{status}: {said}");
    assert!(said.contains("app:1: linger.ms = 400ms: must be a number"), "{said}");
    let (status, _, said) = run_with(text, &format!("{DRY_RUN} {flag}"));
    assert_eq!(status, 0, "{said}");
    let flags = "--linger 400ms --set partitioner=key-random --waive transactional.id";
    let (status, _, said) = run_with(text, &format!("{DRY_RUN} {flags}"));
    assert_eq!(status, 0, "{said}");

    let harmless =
        "client.id=shop\ninterceptor.classes=a.B\nrequest.timeout.ms=5000\nmax.block.ms=0";
    let (status, _, said) = run_with(harmless, DRY_RUN);
    assert_eq!(status, 0, "{said}");
}

#[test]
fn the_summary_says_that_an_empty_file_left_the_defaults() {
    let cluster = Cluster::start(Shape::plain(DurabilityMode::PageCache));
    let drive = format!("drive --bootstrap {} --need 10/s --budget 10s", cluster.address(1));
    let (_, summary, said) = run_with("", &drive);
    assert!(summary.contains(&format!("Defaults --producer-config {DEFAULTS}")), "{summary}{said}");
}

#[test]
fn a_log_that_cannot_tell_acks_asks_for_the_flag_and_not_for_the_log() {
    let log = "ProducerConfig values:\n\tacks = 1\n\tenable.idempotence = true\n\tlinger.ms = 9\n";
    let (status, _, said) = run_with(log, DRY_RUN);
    assert!(status == 2 && said.ends_with("pass --acks"), "{status}: {said}");
    let (status, plan, said) = run_with(log, &format!("{DRY_RUN} --acks all"));
    assert!(status == 0 && plan.contains("acks=all"), "{plan}{said}");
}
