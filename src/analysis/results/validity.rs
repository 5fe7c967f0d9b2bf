//! Checks whether a run's measurements are usable, and whether its records were intact.

use super::schema::{Cell, RunResult, Status};

impl RunResult {
    /// Returns whether every cell ran to completion with samples, no record failed unless the
    /// workload injects faults, and the run differed from its workload only in what was waived.
    /// Otherwise `ackmark run` exits with status 3 or, for such a difference, with status 5.
    pub fn is_valid(&self) -> bool {
        self.is_fully_measured() && self.differences.rule().unwaived().is_none()
    }

    /// Returns whether every cell ran to completion with samples, and no record failed unless the
    /// workload injects faults.
    pub(crate) fn is_fully_measured(&self) -> bool {
        self.status == Status::Complete && self.cells.iter().all(|cell| self.is_sound(cell))
    }

    /// Returns whether `cell` has samples, and no failed record unless its workload injects faults.
    pub(crate) fn is_sound(&self, cell: &Cell) -> bool {
        let has_samples = cell.factors.acks == "0" || cell.latency.acknowledged.count > 0;
        has_samples && (cell.errors.is_empty() || !self.workload_of(cell).fault.is_empty())
    }

    /// Returns the broken guarantees that the checkers found, such as lost records, each with its
    /// cell and repeat. `ackmark run` exits with status 6 if there are any.
    pub fn violations(&self) -> Vec<String> {
        let mut violations = Vec::new();
        for cell in &self.cells {
            for repeat in &cell.repeats {
                let place = format!("{}, repeat {}", cell.name, repeat.repeat + 1);
                let of_log = repeat.check.iter().flat_map(|check| &check.violations);
                let of_group = repeat.group.iter().flat_map(|group| &group.violations);
                violations.extend(of_log.chain(of_group).map(|text| format!("{place}: {text}")));
            }
        }
        violations
    }
}
