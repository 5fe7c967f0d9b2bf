//! Merges what the clients of concurrent runs saw of the same brokers.

use crate::analysis::results::client_view::{BrokerEvent, BrokerView, ClientView};

pub(super) fn merge<'a>(
    mut views: impl Iterator<Item = &'a ClientView>,
    has_one_topic: bool,
) -> Option<ClientView> {
    let mut whole = views.next()?.clone();
    views.for_each(|view| add(&mut whole, view, has_one_topic));
    Some(whole)
}

fn add(whole: &mut ClientView, part: &ClientView, has_one_topic: bool) {
    for other in &part.leaders {
        match whole.leaders.iter_mut().find(|known| known.broker == other.broker) {
            Some(leader) => {
                leader.records += other.records;
                leader.late_records += other.late_records;
            }
            None => whole.leaders.push(*other),
        }
    }
    for other in &part.brokers {
        match whole.brokers.iter_mut().find(|known| known.broker == other.broker) {
            Some(broker) => add_broker(broker, other, has_one_topic),
            None => whole.brokers.push(other.clone()),
        }
    }
    for other in &part.refusals {
        match whole.refusals.iter_mut().find(|known| known.error == other.error) {
            Some(refusal) => refusal.batches += other.batches,
            None => whole.refusals.push(other.clone()),
        }
    }
    add_events(&mut whole.leader_changes, &part.leader_changes);
    add_events(&mut whole.isr_shrinks, &part.isr_shrinks);
    combine(&mut whole.smallest_isr, part.smallest_isr, |a, b| a.worse(b));
    whole.throttled_responses += part.throttled_responses;
    whole.throttled_fetches += part.throttled_fetches;
    whole.longest_throttle_ms = whole.longest_throttle_ms.max(part.longest_throttle_ms);
    whole.first_loss = whole.first_loss.take().or_else(|| part.first_loss.clone());
    combine(&mut whole.records_for_other_readers, part.records_for_other_readers, |a, b| a + b);
    combine(&mut whole.transit_bytes, part.transit_bytes, |a, b| a + b);
    combine(&mut whole.fastest_response_ms, part.fastest_response_ms, f64::min);
    combine(&mut whole.driver_cpus, part.driver_cpus, f64::max);
}

fn add_broker(whole: &mut BrokerView, part: &BrokerView, has_one_topic: bool) {
    // Runs on the same topic all see the same partitions, so the counts are added only for separate
    // topics.
    if !has_one_topic {
        whole.led_partitions += part.led_partitions;
    }
    whole.awaited_followers.extend(&part.awaited_followers);
    whole.awaited_followers.sort_unstable();
    whole.awaited_followers.dedup();
    whole.late_seconds = whole.late_seconds.max(part.late_seconds);
    whole.silent_share = whole.silent_share.max(part.silent_share);
    whole.longest_silence_ms = whole.longest_silence_ms.max(part.longest_silence_ms);
    combine(&mut whole.round_trip_ms, part.round_trip_ms, f64::max);
    combine(&mut whole.down_second, part.down_second, u64::min);
}

/// Keeps the first event of each broker.
fn add_events(whole: &mut Vec<BrokerEvent>, part: &[BrokerEvent]) {
    for other in part {
        match whole.iter_mut().find(|known| known.broker == other.broker) {
            Some(event) => event.second = event.second.min(other.second),
            None => whole.push(*other),
        }
    }
}

fn combine<T>(whole: &mut Option<T>, part: Option<T>, rule: fn(T, T) -> T) {
    *whole = whole.take().into_iter().chain(part).reduce(rule);
}
