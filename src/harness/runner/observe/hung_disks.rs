//! Finds the brokers that declared their disk hung, for the warnings of a run.

use std::fs::{self, File};
use std::io::{BufRead, BufReader};
use std::path::Path;

use crate::load::client::storage::StorageReports;
use crate::runtime::measure::storage::DISK_HUNG;
use crate::runtime::measure::warning::{Severity, Warning};

/// Returns a warning if the logs in the folder of a stopped cluster report a hung disk. Unlike the
/// brokers' counters, the logs also cover a broker that was fenced or killed at the end of a cell.
pub(crate) fn in_logs(folder: &Path) -> Option<Warning> {
    let hung_broker = |entry: fs::DirEntry| {
        let name = entry.file_name().into_string().ok()?;
        let id: i32 = name.strip_prefix("broker-")?.strip_suffix(".log")?.parse().ok()?;
        let log = BufReader::new(File::open(entry.path()).ok()?);
        let mut lines = log.split(b'\n').map_while(Result::ok);
        lines.any(|line| String::from_utf8_lossy(&line).contains(DISK_HUNG)).then_some(id)
    };
    warning(fs::read_dir(folder).ok()?.flatten().filter_map(hung_broker).collect())
}

/// Returns a warning if a broker counted a hang between two reports. This serves clusters that the
/// run did not start, whose logs it cannot read.
pub(super) fn in_reports(before: &StorageReports, after: &StorageReports) -> Option<Warning> {
    let hung = after.iter().filter(|(id, (_, now))| {
        before.get(id).is_some_and(|(_, then)| {
            now.disk_hangs > if then.process == now.process { then.disk_hangs } else { 0 }
        })
    });
    warning(hung.map(|(id, _)| id.0).collect())
}

/// Returns the warning that names `brokers`, or `None` if the list is empty.
fn warning(mut brokers: Vec<i32>) -> Option<Warning> {
    brokers.sort_unstable();
    let ids: Vec<String> = brokers.iter().map(i32::to_string).collect();
    let who = match &ids[..] {
        [] => return None,
        [id] => format!("broker {id} declared its disk hung and stopped its"),
        _ => format!("brokers {} declared their disks hung and stopped their", ids.join(", ")),
    };
    let text = format!(
        "{who} heartbeats, so the results may include failovers or fewer replicas; see \
         docs/reference/storage.md#hung-disks"
    );
    Some(Warning::new(Severity::Failure, text).with_brief(format!("{who} heartbeats")))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kafka::types::{BrokerId, ClockId};
    use crate::runtime::measure::storage::StorageReport;

    #[test]
    fn only_brokers_whose_logs_report_a_hang_are_named() {
        let folder = tempfile::tempdir().unwrap();
        let write = |name, text: &[u8]| fs::write(folder.path().join(name), text).unwrap();
        let hang = [b"\xff\nWARN ", DISK_HUNG.as_bytes(), b": why\nINFO recovered\n"].concat();
        write("broker-2.log", b"WARN a client hung up\n");
        write("controller-100.log", &hang);
        assert_eq!(in_logs(folder.path()), None);
        write("broker-10.log", &hang);
        assert!(
            in_logs(folder.path()).unwrap().text.starts_with("broker 10 declared its disk hung")
        );
        write("broker-3.log", &hang);
        assert!(in_logs(folder.path()).unwrap().text.starts_with("brokers 3, 10 declared their"));
    }

    #[test]
    fn hangs_from_before_the_first_report_are_not_counted() {
        let report = |process, disk_hangs| -> StorageReports {
            let report = StorageReport { process, disk_hangs, ..StorageReport::default() };
            [(BrokerId(1), (ClockId(1), report))].into()
        };
        assert_eq!(in_reports(&report(7, 2), &report(7, 2)), None);
        assert_eq!(in_reports(&StorageReports::new(), &report(7, 2)), None);
        assert!(in_reports(&report(7, 2), &report(7, 3)).is_some());
        assert!(in_reports(&report(7, 2), &report(8, 1)).is_some());
    }
}
