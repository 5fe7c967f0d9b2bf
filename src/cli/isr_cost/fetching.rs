//! The flags of `ackmark isr-cost` that set how the followers fetch.

use std::ops::RangeInclusive;

use clap::Args;

use crate::cli::exit::Failure;
use crate::cli::survey::flags;
use crate::config::workload::Fetching;
use crate::config::workload::fetching::{
    FETCHERS_PROPERTY, RECEIVE_BUFFER_BYTES, RECEIVE_BUFFER_PROPERTY, SEND_BUFFER_BYTES,
    SEND_BUFFER_PROPERTY,
};
use crate::studies::isr_cost::long_outage::socket_buffer::{BUFFER_BYTES_MAX, FETCHERS_MAX};

const BUFFER_BYTES: RangeInclusive<u32> = 4 << 10..=BUFFER_BYTES_MAX;

#[derive(Debug, Args)]
pub(super) struct FetchingFlags {
    /// Number of fetchers with which a follower copies from each leader (num.replica.fetchers), 1 to
    /// 64 [default: 1]
    #[arg(long, value_name = "N")]
    #[arg(value_parser = clap::value_parser!(u32).range(1..=i64::from(FETCHERS_MAX)))]
    pub(super) fetchers: Option<u32>,
    /// Size of each fetcher's socket buffer (replica.socket.receive.buffer.bytes), which limits
    /// copying over a distance; 4KiB to 1GiB, or -1 to let the kernel size it [default: 64KiB]
    #[arg(long, value_name = "SIZE", value_parser = socket_buffer, allow_negative_numbers = true)]
    pub(super) socket_buffer: Option<SocketBuffer>,
}

/// A size in bytes, or `None` if the kernel sizes the buffer.
#[derive(Clone, Copy, Debug)]
pub(super) struct SocketBuffer(Option<u32>);

fn socket_buffer(text: &str) -> Result<SocketBuffer, String> {
    let bytes = flags::size(text).ok().and_then(|bytes| u32::try_from(bytes).ok());
    match bytes.filter(|bytes| BUFFER_BYTES.contains(bytes)) {
        None if text != "-1" => Err("must be 4KiB to 1GiB, or -1 to let the kernel size it".into()),
        bytes => Ok(SocketBuffer(bytes)),
    }
}

impl FetchingFlags {
    /// Returns how the followers fetch. `properties` are those that `--set` gives to Kafka's
    /// brokers, and may take the place of the flags.
    pub(super) fn fetching(&self, properties: &str) -> Result<Fetching, Failure> {
        let number = |name: &str| {
            let mut pairs = properties.split(',').filter_map(|pair| pair.split_once('='));
            pairs.find(|(key, _)| key.trim() == name)?.1.trim().parse::<i64>().ok()
        };
        for (flag, is_given, property) in [
            ("--fetchers", self.fetchers.is_some(), FETCHERS_PROPERTY),
            ("--socket-buffer", self.socket_buffer.is_some(), RECEIVE_BUFFER_PROPERTY),
            ("--socket-buffer", self.socket_buffer.is_some(), SEND_BUFFER_PROPERTY),
        ] {
            if is_given && number(property).is_some() {
                return Err(Failure::unusable(format!(
                    "{flag} sets {property}, so remove that from kafka_properties"
                )));
            }
        }
        let positive = |value: i64| u32::try_from(value).ok().filter(|value| *value > 0);
        let size = |name, default| number(name).map_or(Some(default), positive);
        let sizes = [
            size(RECEIVE_BUFFER_PROPERTY, RECEIVE_BUFFER_BYTES),
            size(SEND_BUFFER_PROPERTY, SEND_BUFFER_BYTES),
        ];
        let fetchers = self.fetchers.or(number(FETCHERS_PROPERTY).and_then(positive));
        Ok(Fetching {
            fetchers: fetchers.unwrap_or(Fetching::KAFKA.fetchers),
            // The smaller buffer of a connection's two ends limits it.
            socket_buffer_bytes: self
                .socket_buffer
                .map_or(sizes.into_iter().flatten().min(), |SocketBuffer(bytes)| bytes),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn kafkas_properties_stand_for_the_flags_and_the_smaller_buffer_counts() {
        let none = FetchingFlags { fetchers: None, socket_buffer: None };
        let receive = "replica.socket.receive.buffer.bytes";
        for (properties, fetchers, socket_buffer_bytes) in [
            (String::new(), 1, Some(65_536)),
            (format!("a=b, num.replica.fetchers = 4,{receive}=1048576"), 4, Some(102_400)),
            (format!("{receive}=1048576,socket.send.buffer.bytes=-1"), 1, Some(1 << 20)),
            (format!("{receive}=-1,socket.send.buffer.bytes=-1"), 1, None),
        ] {
            let expected = Fetching { fetchers, socket_buffer_bytes };
            assert_eq!(none.fetching(&properties).ok(), Some(expected), "{properties}");
        }
        let both = FetchingFlags { fetchers: Some(2), socket_buffer: socket_buffer("-1").ok() };
        let expected = Fetching { fetchers: 2, socket_buffer_bytes: None };
        assert_eq!(both.fetching("a=b").ok(), Some(expected));
        assert!(both.fetching("num.replica.fetchers=4").is_err());
        assert!(["0", "-2", "4095", "2GiB"].iter().all(|text| socket_buffer(text).is_err()));
    }
}
