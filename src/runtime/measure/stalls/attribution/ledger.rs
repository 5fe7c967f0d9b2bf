//! Splits the bytes that a broker's disks wrote into those of the brokers and those of other
//! processes, and tracks the highest speed that those disks have shown.

use crate::runtime::measure::authorship::Written;
use crate::runtime::measure::stalls::sample::{Drives, Sample};

/// The busy time, in nanoseconds, over which a disk's speed is measured. In this time, a disk of 40
/// MB/s completes several of the largest requests.
const SPEED_OVER_NS: u64 = 250_000_000;

#[derive(Debug, Default)]
pub(super) struct Ledger {
    /// For each sample of the disks' counters, the total bytes written up to then for the brokers
    /// and for other processes.
    pub(super) written: Vec<Written>,
    /// The highest throughput that the disks showed in any of the samples, in bytes per nanosecond
    /// of busy time. `requests_per_ns` is their highest rate of requests.
    pub(super) bytes_per_ns: f64,
    pub(super) requests_per_ns: f64,
}

impl Ledger {
    pub(super) fn new(samples: &[Sample], process: usize) -> Ledger {
        let mut ledger = Ledger::default();
        let (mut total, mut credit, mut last) = (Written::default(), 0, None);
        for sample in samples {
            let drives = sample.processes[process].drives;
            if let Some((now, charged)) = drives.and_then(|now| Some((now, now.charged_bytes?))) {
                let (then, charged_then) = last.unwrap_or((now, 0));
                credit = (credit + charged).saturating_sub(charged_then);
                let Written { own, others } = Written::between(&then, &now, credit, 0);
                total.own += own;
                total.others += others;
                credit -= own;
                // `credit` is what the brokers have dirtied and the disks have not written yet. Cap
                // it at the machine's dirty bytes, because a large folio is charged whole although
                // only a part of it may be written.
                if now.in_flight == 0 || last.is_none() {
                    credit = credit.min(sample.dirty_bytes.unwrap_or(credit));
                }
                last = Some((now, charged));
            }
            ledger.written.push(total);
        }
        let all = samples.iter().filter_map(|sample| sample.processes[process].drives);
        ledger.find_speeds(&all.into_iter().collect::<Vec<_>>());
        ledger
    }

    fn find_speeds(&mut self, all: &[Drives]) {
        let Some((mut from, rest)) = all.split_first() else { return };
        for now in rest {
            let busy_ns = now.busy_ns.saturating_sub(from.busy_ns);
            let rate = |of: fn(&Drives) -> u64| {
                of(now).saturating_sub(of(from)) as f64 / busy_ns.max(SPEED_OVER_NS) as f64
            };
            self.bytes_per_ns = self.bytes_per_ns.max(rate(Drives::bytes));
            self.requests_per_ns = self.requests_per_ns.max(rate(Drives::requests));
            if busy_ns >= SPEED_OVER_NS {
                from = now;
            }
        }
    }
}
