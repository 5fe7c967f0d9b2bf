//! What the kernel's scheduler and control groups would report of a modelled run.

use serde_json::{Value, json};

use super::model::{REQUEST_BYTES_MAX, World};
use crate::analysis::results::schema::Node;

/// The extra fraction of time that a woken thread waits when a low-priority job must first be
/// preempted.
const PREEMPTION_FRACTION: f64 = 0.05;

/// Returns the node statistics and the `contamination` of a run of `seconds` in which the brokers
/// used `cpus` CPUs. The model's load generator takes no CPU time.
pub(super) fn report(world: &World, cpus: f64, seconds: f64) -> (Vec<Node>, Value) {
    let taken = (cpus / world.cpus + world.other_cpu_share).min(1.0);
    let background = world.background_share * (1.0 - taken);
    // This approximates Erlang's probability that all CPUs are busy.
    let waiting = taken.powf((2.0 * (world.cpus + 1.0)).sqrt());
    let wanted = (cpus / world.usable_cpus()).min(1.0);
    let throttled = (cpus / world.cpu_quota).min(1.0).powi(16) * (1.0 - cpus / world.cpus);
    let queued = (wanted * waiting + throttled + PREEMPTION_FRACTION * background).min(1.0);
    let pressure = if world.has_crowded_host { 1.0 } else { waiting.max(background) };
    let broker = json!({
        "measured_cpus": cpus,
        "thread_queued_max": queued,
        "machine_busy_share": taken + background,
    });
    let node = |(name, process): (&str, Value)| Node { name: name.to_owned(), process };
    let nodes = [("broker-1", broker), ("driver", json!({"measured_cpus": 0.0}))].map(node);
    let reads = world.read_bytes_per_s * 3.0 / world.copies;
    let contamination = json!({
        "cpu_pressure_us": 1e6 * seconds * pressure,
        "cgroup_throttled_us": (1e6 * seconds * throttled * cpus.ceil()).floor(),
        "other_cpu_percent": 100.0 * (world.other_cpu_share + background),
        "other_read_bytes_per_s": reads,
        "other_reads_per_s": reads / REQUEST_BYTES_MAX,
    });
    (nodes.into(), contamination)
}
