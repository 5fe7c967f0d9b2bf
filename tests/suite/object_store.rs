//! Runs whose objects are at an S3-compatible service: one in this process.

use ackmark::internals::types::Purpose;

use crate::runs::Run;
use crate::s3_service::{BUCKET, KEY_ID, Refusals, SECRET, Service};

fn start(service: &Service, bucket: &str) -> Run {
    let workload = format!(
        "name = \"t\"\n[cluster]\nsegment_bytes = \"2MiB\"\nzones = \"a,b,c\"\n\
         replication = \"remote-wal\"\nbuckets = \"{}\"\n\
         [load]\nwarmup = \"100ms\"\nduration = \"1s\"\nrepeats = 1\n[matrix]\nrate = [\"500/s\"]\n",
        service.url(bucket)
    );
    let known = [("AWS_ACCESS_KEY_ID", KEY_ID), ("AWS_SECRET_ACCESS_KEY", SECRET)];
    Run::with(&known, &workload)
}

#[test]
fn followers_read_objects_of_a_service_and_none_is_left_there() {
    let service = Service::start();
    let mut stored = Vec::new();
    // The service asks the run to slow down at its start, and again in its clean-up.
    service.refuse(Refusals { listings: 1, ..Refusals::default() });
    let ended = start(&service, BUCKET).after("measuring the floor again", |_| {
        stored = service.keys();
        service.refuse(Refusals { listings: 1, deletions: 1, keys: 1 });
    });
    let result = ended.result();
    let messages = |purpose: Purpose| {
        let flows = result.cells[0].traffic.iter();
        flows.filter(|flow| flow.purpose == purpose.name()).map(|flow| flow.messages).sum::<u64>()
    };
    assert!(messages(Purpose::Put) > 0 && messages(Purpose::Get) > 0, "{}", ended.errors);
    assert!(result.cells[0].counts.acknowledged_records > 0);
    let is_of_run = |key: &String| key.split('/').any(|part| part.starts_with("ackmark-run-"));
    assert!(!stored.is_empty() && stored.iter().all(is_of_run), "{stored:?}");
    assert_eq!(service.keys(), [""; 0]);
    for told in
        [&serde_json::to_string(&result).unwrap(), &ended.output, &ended.report(), &ended.errors]
    {
        assert!(!told.contains(SECRET) && !told.contains(KEY_ID));
    }
}

#[test]
fn a_run_without_its_bucket_ends_before_it_begins() {
    let service = Service::start();
    let ended = start(&service, "other").after("no such bucket", |_| {});
    let [begins, ends] = ["cluster.buckets: s3://other/tests/a", ": there is no such bucket\n"];
    assert!(ended.errors.contains(begins) && ended.errors.ends_with(ends), "{}", ended.errors);
    assert_eq!(ended.errors.matches("no such bucket").count(), 1, "{}", ended.errors);
    assert_ne!(ended.status, Some(0));
}
