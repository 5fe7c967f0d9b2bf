//! Reads and sets the CPU affinity of threads.

use std::io;
use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{LazyLock, OnceLock};

use crate::kafka::types::cpu_list;

/// The CPUs for all threads other than the shards (the event-loop threads), when those are pinned
/// to CPUs. Unset if they are not pinned.
static HELPER_CPUS: OnceLock<libc::cpu_set_t> = OnceLock::new();

fn check(result: i32) -> io::Result<()> {
    if result < 0 { Err(io::Error::last_os_error()) } else { Ok(()) }
}

fn empty_set() -> libc::cpu_set_t {
    // SAFETY: cpu_set_t is plain data for which all zeros is the empty set.
    unsafe { std::mem::zeroed() }
}

fn set_of(cpus: &[usize]) -> io::Result<libc::cpu_set_t> {
    let mut set = empty_set();
    for &cpu in cpus {
        if cpu >= libc::CPU_SETSIZE as usize {
            return Err(io::Error::from(io::ErrorKind::InvalidInput));
        }
        // SAFETY: `cpu` is inside the set's size.
        unsafe { libc::CPU_SET(cpu, &mut set) };
    }
    Ok(set)
}

fn apply(set: &libc::cpu_set_t) -> io::Result<()> {
    // SAFETY: the set outlives the call; 0 is the calling thread.
    check(unsafe { libc::sched_setaffinity(0, size_of::<libc::cpu_set_t>(), set) })
}

/// Pins the calling thread to one CPU.
pub(super) fn pin_to(cpu: usize) -> io::Result<()> {
    confine_to(&[cpu])
}

/// Lets the calling thread run on `cpus` only.
pub(crate) fn confine_to(cpus: &[usize]) -> io::Result<()> {
    apply(&set_of(cpus)?)
}

/// The CPUs the calling thread may run on, in ascending order.
pub fn allowed_cpus() -> io::Result<Vec<usize>> {
    cpus_of(0)
}

/// The CPUs a thread may run on, in ascending order; 0 is the calling thread.
pub(crate) fn cpus_of(thread: i32) -> io::Result<Vec<usize>> {
    let mut set = empty_set();
    // SAFETY: the set outlives the call.
    check(unsafe { libc::sched_getaffinity(thread, size_of::<libc::cpu_set_t>(), &raw mut set) })?;
    // SAFETY: every index asked for is inside the set's size.
    let is_set = |cpu: &usize| unsafe { libc::CPU_ISSET(*cpu, &set) };
    Ok((0..libc::CPU_SETSIZE as usize).filter(is_set).collect())
}

/// Returns the lowest-numbered hardware thread of the core that `cpu` belongs to, or `cpu` itself
/// if `sysfs` does not say.
pub(crate) fn first_sibling(sysfs: &Path, cpu: usize) -> usize {
    let file = sysfs.join(format!("cpu{cpu}/topology/thread_siblings_list"));
    let list = std::fs::read_to_string(file).unwrap_or_default();
    list.trim().split([',', '-']).next().and_then(|first| first.parse().ok()).unwrap_or(cpu)
}

/// Chooses one of the `allowed` CPUs for each of the `shards` (event-loop threads) of broker
/// `node_id`, and moves the calling thread, and every thread started later, to the CPUs that
/// remain. If fewer remain than there are shards, those other threads may use all allowed CPUs.
pub(crate) fn reserve(allowed: &[usize], node_id: i32, shards: usize) -> io::Result<Vec<usize>> {
    let core_of = |cpu| first_sibling(Path::new("/sys/devices/system/cpu"), cpu);
    let (reserved, rest) = split(allowed, core_of, node_id.unsigned_abs() as usize, shards);
    let set = set_of(&rest)?;
    apply(HELPER_CPUS.get_or_init(|| set))?;
    Ok(reserved)
}

/// Divides the `allowed` CPUs, and returns those for the shards (a broker's event-loop threads) and
/// those for all other threads.
///
/// As far as there are enough cores, shards avoid SMT siblings, and brokers with consecutive ids
/// that were given the same CPUs choose different ones. A sync does its write-back on the calling
/// helper thread, so if fewer CPUs remain than there are shards, the other threads may use all
/// allowed CPUs.
pub(crate) fn split(
    allowed: &[usize],
    core_of: impl Fn(usize) -> usize,
    node_id: usize,
    shards: usize,
) -> (Vec<usize>, Vec<usize>) {
    let mut cores = std::collections::BTreeSet::new();
    let (mut cpus, siblings): (Vec<usize>, Vec<usize>) =
        allowed.iter().partition(|&&cpu| cores.insert(core_of(cpu)));
    cpus.rotate_left(node_id * shards % cores.len().max(1));
    cpus.extend(siblings);
    let rest = cpus.split_off(shards.min(cpus.len()));
    (cpus, if rest.len() < shards { allowed.to_vec() } else { rest })
}

/// Returns the CPUs for threads other than the event loops, or `None` if the event loops are not
/// pinned to CPUs.
pub(super) fn helper_cpus() -> Option<&'static libc::cpu_set_t> {
    HELPER_CPUS.get()
}

/// Moves the calling thread off the CPU that it inherited from the pinned event loop that started
/// it, to the CPUs reserved for all other threads.
pub(super) fn leave_shard_cpu() {
    if let Some(set) = helper_cpus() {
        // The error is ignored. The kernel accepted this CPU set at startup, so the call fails only
        // if those CPUs have been taken from the process since.
        let _ = apply(set);
        spread_if_isolated();
    }
}

/// Pins the calling thread to one of its allowed CPUs, chosen round robin, if any of them is
/// isolated. The kernel does not balance load on isolated CPUs, so threads would otherwise all stay
/// where they started.
pub(crate) fn spread_if_isolated() {
    static TURN: AtomicUsize = AtomicUsize::new(0);
    static ISOLATED: LazyLock<Vec<usize>> = LazyLock::new(|| {
        let list = std::fs::read_to_string("/sys/devices/system/cpu/isolated");
        cpu_list::parse(&list.unwrap_or_default())
    });
    if ISOLATED.is_empty() {
        return;
    }
    let allowed = allowed_cpus().unwrap_or_default();
    if allowed.iter().any(|cpu| ISOLATED.contains(cpu)) {
        // This fails only if the CPU was taken away just now.
        let _ = pin_to(allowed[TURN.fetch_add(1, Ordering::Relaxed) % allowed.len()]);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shards_avoid_siblings_other_brokers_and_helpers() {
        let (all, core_of) = ([0, 1, 2, 3, 4, 5, 6, 7], |cpu| cpu / 2);
        assert_eq!(split(&all, core_of, 1, 2), (vec![4, 6], vec![0, 2, 1, 3, 5, 7]));
        assert_eq!(split(&all, core_of, 2, 2).0, [0, 2]);
        assert_eq!(split(&[2, 3], core_of, 1, 2), (vec![2, 3], vec![2, 3]));
    }
}
