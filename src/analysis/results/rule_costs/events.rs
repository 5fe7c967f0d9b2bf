//! Compares how long the same kind of outage delays a client with and without a rule: the min-ISR
//! gate, or the wait for the controller.

use super::{Added, Client, Statistic};
use crate::analysis::results::outages::Outage;
use crate::analysis::statistics::median::{median, median_difference_interval};

/// Returns whether the cluster recovered from `outage`, its ISR changes were timed, and the machine
/// itself did not pause during it.
pub(crate) fn is_usable(outage: &Outage) -> bool {
    outage.recovered && outage.timing.is_some() && !outage.machine_paused
}

/// The instants of one outage for one client, in ms from its start: when the leader proposed the
/// shrink, when the follower returned, and when the client resumed.
struct Course {
    proposed: f64,
    returned: f64,
    resumed: f64,
}

fn ms(ns: u64) -> f64 {
    ns as f64 / 1e6
}

fn courses(client: Client, outages: &[&Outage]) -> Vec<Course> {
    let course = |outage: &&Outage| {
        let timing = outage.timing.as_ref().filter(|_| is_usable(outage))?;
        let resumed_ns = match client {
            // Writes with `acks=1` are normally never late, so they have no instant at which they
            // resume.
            Client::Acks1Writes => outage.writes.as_ref()?.held_ns.max(timing.write_at_shrink_ns),
            Client::Acks1Reads => timing.reads_resumed_ns?,
            Client::AcksAllWrites => timing.restored_ns.or(timing.writes_resumed_ns)?,
            Client::AcksAllReads => timing.reads_resumed_ns?.saturating_sub(timing.backoff_ns()),
        };
        Some(Course {
            proposed: ms(timing.shrink(outage.fault_ns)?.proposed_ns),
            returned: ms(outage.fault_ns),
            resumed: ms(resumed_ns),
        })
    };
    outages.iter().filter_map(course).collect()
}

/// Returns the median time in ms for which `outages` delayed `client`, not counting a producer's
/// retry backoff.
pub(crate) fn held_ms(client: Client, outages: &[&Outage]) -> Option<f64> {
    median(courses(client, outages).iter().map(|course| course.resumed))
}

/// Returns the time that a rule (the min-ISR gate or the wait for the controller) adds for
/// `client`, from outages `with` and `without` that rule.
///
/// Neither rule acts before the leader proposes to remove a follower, and the time until then is
/// random. Both sides are therefore timed from that proposal. If the client waits for the
/// follower's return even without the rule, both are timed from the return. For `acks=1` writes,
/// the delays themselves are compared.
pub(crate) fn added(client: Client, with: &[&Outage], without: &[&Outage]) -> Added {
    let [with, without] = [with, without].map(|outages| courses(client, outages));
    let after_return = median(without.iter().map(|course| course.resumed - course.returned));
    let start = |course: &Course| match client {
        Client::Acks1Writes => 0.0,
        _ if after_return > Some(0.0) => course.returned,
        _ => course.proposed,
    };
    let [with, without] = [with, without].map(|courses| -> Vec<f64> {
        courses.iter().map(|course| course.resumed - start(course)).collect()
    });
    let medians = median(with.iter().copied()).zip(median(without.iter().copied()));
    Added::new(
        Statistic::Held,
        medians.map(|(with, without)| with - without),
        median_difference_interval(&with, &without),
        with.len().min(without.len()),
    )
}
