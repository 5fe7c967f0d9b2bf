use super::{assert_says, peak, screen_of};
use crate::survey::drive::{Drive, Sample};
use crate::survey::workloads::Part;

/// With a probe of so many MB/s after every 10 GB.
pub(super) fn probed(speeds: &[f64]) -> Drive {
    let sample = |(at, speed): (u32, &f64)| Sample {
        written_bytes: 1e10 * f64::from(at),
        bytes_per_s: 1e6 * speed,
    };
    Drive { probes: (0..).zip(speeds).map(sample).collect(), ..Drive::default() }
}

#[test]
fn a_lasting_fall_is_a_finding_and_a_dip_is_not() {
    let mut survey = peak(Part::PeakSynced, 3, 2e4);
    survey.record.drive = probed(&[400.0, 600.0, 100.0, 90.0, 350.0, 250.0]);
    assert!(!screen_of(&survey).contains("fell"));
    assert!(probed(&[500.0, 500.0, 100.0, 100.0, 100.0]).is_in_doubt());
    survey.record.drive = probed(&[500.0, 500.0, 480.0, 100.0, 110.0, 90.0, 100.0, 500.0]);
    assert!(screen_of(&survey).contains("fell from 1500 to 300 MB/s after 20 to 30 GB"));
    survey.record.drive.slowed_at_bytes = vec![5e9, 27e9];
    assert!(screen_of(&survey).contains("after 27 GB"));
}

#[test]
fn a_synced_mode_is_set_against_a_probe_with_its_syncs() {
    let mut survey = peak(Part::PeakSynced, 3, 2e4);
    survey.record.drive.synced_bytes_per_s.insert("direct-dsync".to_owned(), vec![25.6e6; 2]);
    assert_says(&survey, &["O_DIRECT 20 (?) 80 (?)"]);
}
