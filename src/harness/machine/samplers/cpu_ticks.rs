//! Splits the CPU time in /proc/stat between the CPUs that this process may use and the machine's others.

use std::time::Duration;

use super::files::numbers;
use crate::harness::machine::cpu::topology::own_cpus;
use crate::harness::machine::text;

/// The clock ticks per second in /proc/stat (`USER_HZ`). The value is 100 on every architecture
/// that has io_uring, except Alpha.
pub(in crate::harness::machine) const TICKS_PER_S: f64 = 100.0;

#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(super) struct CpuTicks {
    /// The number of CPUs that this process may use. `user` and `idle` are those CPUs' total ticks,
    /// which include processes that this one cannot see.
    pub(super) cpus: u32,
    pub(super) user: u64,
    pub(super) idle: u64,
    /// The ticks during which the machine's other CPUs were busy.
    pub(super) elsewhere: u64,
}

impl CpuTicks {
    pub(super) fn read() -> CpuTicks {
        CpuTicks::parse(&text::read("/proc/stat").unwrap_or_default(), own_cpus())
    }

    fn parse(stat: &str, own: &[usize]) -> CpuTicks {
        let all: Vec<_> = stat
            .lines()
            .filter_map(|line| {
                let (cpu, ticks) = line.strip_prefix("cpu")?.split_once(' ')?;
                Some((cpu.parse::<usize>().ok()?, numbers::<7>(ticks)))
            })
            .collect();
        // Count every listed CPU as this process's own if no more are listed than it may use,
        // because LXCFS lists only a container's CPUs and renumbers them from 0.
        let are_all_own = own.is_empty() || all.len() <= own.len();
        let mut sum = CpuTicks::default();
        for (cpu, [user, nice, system, idle, io_wait, irq, soft_irq]) in all {
            if are_all_own || own.contains(&cpu) {
                sum.cpus += 1;
                sum.user += user + nice;
                sum.idle += idle + io_wait;
            } else {
                sum.elsewhere += user + nice + system + irq + soft_irq;
            }
        }
        sum
    }

    fn mean_idle_time(self) -> Option<Duration> {
        Duration::from_secs_f64(self.idle as f64 / TICKS_PER_S).checked_div(self.cpus)
    }
}

/// Returns the mean idle time since boot of the CPUs that this process may use, counting iowait as
/// idle.
pub(crate) fn idle_time() -> Option<Duration> {
    CpuTicks::read().mean_idle_time()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_cpus_of_this_process_count() {
        let stat = "cpu  1 502 24 100 40 0 0\ncpu0 1 2 4 100 40 0 0\ncpu1 0 500 20 0 0 0 0\nintr 5";
        let confined = CpuTicks { cpus: 1, user: 3, idle: 140, elsewhere: 520 };
        assert_eq!(CpuTicks::parse(stat, &[0]), confined);
        let renumbered = CpuTicks { cpus: 2, user: 503, idle: 140, elsewhere: 0 };
        assert_eq!(CpuTicks::parse(stat, &[6, 7]), renumbered);
        assert_eq!(renumbered.mean_idle_time(), Some(Duration::from_millis(700)));
    }
}
