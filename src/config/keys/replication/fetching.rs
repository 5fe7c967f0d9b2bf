//! The limits within which Kafka's followers fetch, and which `isr-cost` imposes on ackmark's too.

use std::num::NonZeroU32;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::cluster::Cluster;

pub(crate) const FETCHERS_PROPERTY: &str = "num.replica.fetchers";
pub(crate) const RECEIVE_BUFFER_PROPERTY: &str = "replica.socket.receive.buffer.bytes";
pub(crate) const SEND_BUFFER_PROPERTY: &str = "socket.send.buffer.bytes";
/// The properties for all of a Kafka broker's socket buffers.
pub(crate) const BUFFER_PROPERTIES: [&str; 3] =
    [RECEIVE_BUFFER_PROPERTY, SEND_BUFFER_PROPERTY, "socket.receive.buffer.bytes"];
/// Kafka's defaults for a follower's receive buffer and for its leader's send buffer, in bytes.
pub(crate) const RECEIVE_BUFFER_BYTES: u32 = 64 << 10;
pub(crate) const SEND_BUFFER_BYTES: u32 = 100 << 10;
/// The bytes that a connection carries in a round trip for each byte of its socket buffer. Linux
/// doubles a buffer's size, and uses part of the result for its bookkeeping. The value is measured
/// (docs/guides/min-isr-cost.md).
const WINDOW_PER_BUFFER_BYTE: f64 = 1.2;

/// How a follower fetches from one leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Fetching {
    /// The number of connections, each with its own thread and partitions
    /// (`num.replica.fetchers`).
    pub(crate) fetchers: u32,
    /// The size of each connection's socket buffer in bytes
    /// (`replica.socket.receive.buffer.bytes`). Null if the kernel sizes it.
    pub(crate) socket_buffer_bytes: Option<u32>,
}

impl Fetching {
    /// Kafka's defaults.
    pub(crate) const KAFKA: Fetching =
        Fetching { fetchers: 1, socket_buffer_bytes: Some(RECEIVE_BUFFER_BYTES) };

    /// Returns the most bytes that one connection carries in a round trip, or `None` without a
    /// limit.
    pub(crate) fn window_bytes(self) -> Option<NonZeroU32> {
        NonZeroU32::new((WINDOW_PER_BUFFER_BYTE * f64::from(self.socket_buffer_bytes?)) as u32)
    }

    /// Returns the most bytes per second that one connection carries over `round_trip`, or `None`
    /// without a limit.
    pub(crate) fn connection_bytes_per_s(self, round_trip: Duration) -> Option<f64> {
        let window = f64::from(self.window_bytes()?.get());
        (!round_trip.is_zero()).then(|| window / round_trip.as_secs_f64())
    }

    /// Returns the properties that make Kafka's brokers fetch in this way. The leader's send buffer
    /// grows with the follower's receive buffer, because the smaller one limits a connection.
    pub(crate) fn kafka_properties(self) -> [(&'static str, String); 3] {
        let size = |least: u32| {
            self.socket_buffer_bytes.map_or("-1".to_owned(), |bytes| bytes.max(least).to_string())
        };
        [
            (FETCHERS_PROPERTY, self.fetchers.to_string()),
            (RECEIVE_BUFFER_PROPERTY, size(0)),
            (SEND_BUFFER_PROPERTY, size(SEND_BUFFER_BYTES)),
        ]
    }
}

impl Cluster {
    /// Returns the value that `kafka_properties` gives the property `name`, if that is a number.
    pub(crate) fn kafka_number(&self, name: &str) -> Option<u64> {
        self.kafka_properties.iter().find(|(key, _)| key == name)?.1.parse().ok()
    }

    /// Returns the number of fetchers with which a Kafka that the run starts copies from one leader.
    pub(crate) fn kafka_fetchers(&self) -> u32 {
        let set = self.kafka_number(FETCHERS_PROPERTY).and_then(|count| u32::try_from(count).ok());
        set.unwrap_or(self.fetching.unwrap_or(Fetching::KAFKA).fetchers).max(1)
    }

    /// Returns the properties of the socket buffers that the kernel sizes for a Kafka on this
    /// machine, as it does for ackmark's brokers. Kafka's default sizes hold hardly more than one TCP
    /// segment of the loopback interface, which throttles it severalfold. The workload's own sizes,
    /// and its limits on the followers, take precedence.
    pub(crate) fn kernel_sized_buffers(&self) -> impl Iterator<Item = &'static str> {
        BUFFER_PROPERTIES.into_iter().filter(|buffer| {
            self.fetching.is_none() && self.kafka_properties.iter().all(|(key, _)| key != buffer)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_limit_is_kafkas_at_ten_milliseconds_and_needs_a_distance_and_a_fixed_buffer() {
        let round_trip = Duration::from_millis(10);
        let limit = Fetching::KAFKA.connection_bytes_per_s(round_trip).unwrap();
        assert!((7e6..9e6).contains(&limit), "{limit}");
        assert_eq!(Fetching::KAFKA.connection_bytes_per_s(Duration::ZERO), None);
        let tuned = Fetching { socket_buffer_bytes: None, ..Fetching::KAFKA };
        assert_eq!(tuned.connection_bytes_per_s(round_trip), None);
    }

    #[test]
    fn kafka_s_fetchers_are_those_of_its_properties_or_else_of_the_limits() {
        let mut cluster = Cluster::plain();
        assert_eq!(cluster.kafka_fetchers(), 1);
        cluster.fetching = Some(Fetching { fetchers: 3, ..Fetching::KAFKA });
        assert_eq!(cluster.kafka_fetchers(), 3);
        cluster.kafka_properties = vec![(FETCHERS_PROPERTY.to_owned(), "6".to_owned())];
        assert_eq!(cluster.kafka_fetchers(), 6);
    }

    #[test]
    fn kafka_keeps_its_defaults_and_gets_a_larger_buffer_at_both_ends() {
        let values = |socket_buffer_bytes| {
            let fetching = Fetching { socket_buffer_bytes, ..Fetching::KAFKA };
            fetching.kafka_properties().map(|(_, value)| value)
        };
        assert_eq!(values(Some(RECEIVE_BUFFER_BYTES)), ["1", "65536", "102400"]);
        assert_eq!(values(Some(1 << 20)), ["1", "1048576", "1048576"]);
        assert_eq!(values(None), ["1", "-1", "-1"]);
    }
}
