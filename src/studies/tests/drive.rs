use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;
use rand_distr::StandardNormal;

use super::verdict::verdict;
use super::{assert_says, details_of, peak, printed_summary};
use crate::analysis::results::devices::DeviceUse;
use crate::studies::shared::disk_probes::{Device, Drive, Sample};
use crate::studies::shared::questions::answer;

/// Builds a disk with one probe after every 10 GB, whose `speeds` are in MB/s.
pub(super) fn probed(speeds: &[f64]) -> Drive {
    let sample = |(at, speed): (u32, &f64)| Sample {
        written_bytes: 1e10 * f64::from(at),
        bytes_per_s: 1e6 * speed,
    };
    Drive { probes: (0..).zip(speeds).map(sample).collect(), ..Drive::default() }
}

#[test]
fn a_lasting_fall_is_a_finding_and_a_dip_is_not() {
    let mut survey = peak("fsync");
    survey.record.drive = probed(&[400.0, 600.0, 100.0, 90.0, 350.0, 250.0]);
    assert!(!printed_summary(&survey).contains("fell"));
    assert!(probed(&[500.0, 500.0, 100.0, 100.0, 100.0]).is_in_doubt());
    survey.record.drive = probed(&[500.0, 500.0, 480.0, 100.0, 110.0, 90.0, 100.0, 500.0]);
    assert!(printed_summary(&survey).contains("fell from 1500 to 300 MB/s after 20 to 30 GB"));
    survey.record.drive.slowed_at_bytes = vec![5e9, 27e9];
    assert!(printed_summary(&survey).contains("after 27 GB"));
}

#[test]
fn the_disks_speed_is_given_with_the_syncs_of_each_probed_mode() {
    let mut survey = peak("direct-dsync");
    survey.record.drive = probed(&[200.0; 2]);
    assert!(!details_of(&survey).contains("MB/s with O_DIRECT"));
    survey.record.drive.synced_bytes_per_s.insert("direct-dsync".to_owned(), vec![25.6e6; 2]);
    assert_says(&survey, &["600 MB/s unsynced, 77 MB/s with O_DIRECT"]);
}

#[test]
fn the_spread_of_the_probes_decides_which_loss_is_reported() {
    let mut random = ChaCha8Rng::seed_from_u64(1);
    for (spread, kept, expected) in
        [(0.05, 0.6, 980..=1_000), (0.2, 0.2, 950..=1_000), (0.05, 1.0, 0..=0), (0.2, 1.0, 0..=10)]
    {
        let reported = (0..1_000).filter(|_| {
            let speeds = [1.0, 1.0, 1.0, kept, kept, kept, kept, kept]
                .map(|share| share * (spread * random.sample::<f64, _>(StandardNormal)).exp());
            probed(&speeds).slowdown().is_some()
        });
        let reported = reported.count();
        assert!(expected.contains(&reported), "{reported} with spread {spread} and {kept} kept");
    }
}

#[test]
fn the_slow_one_of_several_drives_is_named_with_its_own_speed() {
    let device = |name: &str, replicas: &[usize]| Device {
        name: Some(name.to_owned()),
        replicas: replicas.into(),
        sync_ms: 1.0,
        ..Device::default()
    };
    let with_speeds = |speeds: [f64; 3]| {
        let mut survey = peak("fsync");
        survey.record.devices = 2;
        let drive = &mut survey.record.drive;
        drive.devices = vec![device("sda", &[0, 2]), device("sdb", &[1])];
        drive.syncs_per_s = Some(500.0);
        drive.add_probe(0.0, &speeds);
        survey
    };
    assert_says(
        &with_speeds([50e6, 20e6, 50e6]),
        &["Slow sdb (broker 2): 20 MB/s", "at worst 20 MB/s unsynced; one sync takes 1.0 ms"],
    );
    assert!(!printed_summary(&with_speeds([50e6, 100e6, 50e6])).contains("Slow"));
}

#[test]
fn a_limit_that_the_probes_far_exceeded_did_not_throttle_them() {
    for (bytes_per_s, is_throttled) in [(3e6, false), (4e6, true), (11e6, true), (40e6, false)] {
        let mut device =
            Device { replicas: vec![0], bytes_per_s: vec![bytes_per_s], ..Device::default() };
        device.write_limits.bytes_per_s = Some(4e6);
        assert_eq!(
            Drive { devices: vec![device], ..Drive::default() }.is_throttled(),
            is_throttled
        );
    }
}

#[test]
fn a_drive_that_wrote_far_more_than_its_probes_is_not_full_at_their_speed() {
    // Each replica writes 10 MB/s.
    for (probed_megabytes, is_full) in [(5.5, true), (4.5, false)] {
        let mut survey = verdict("fsync", 300, 1);
        survey.record.drive = probed(&[probed_megabytes; 2]);
        let cell = &mut survey.results[0].cells[0];
        cell.factors.record_bytes = 1024;
        cell.devices = vec![DeviceUse {
            nodes: vec!["broker-1".to_owned()],
            measured_s: 1.0,
            written_bytes: 30_720_000,
            writes: 100,
            ..DeviceUse::default()
        }];
        let limit = answer(&survey).verdict.unwrap().modes.remove(0).limited_by;
        assert_eq!(limit.as_deref() == Some("drive bandwidth"), is_full, "{limit:?}");
    }
}
