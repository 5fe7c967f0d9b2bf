//! A cell's *method* as a list of *marks*, each of which names one way in which the cell was
//! measured. A history stores the marks as one text, separated by commas.

use std::fmt;

use serde::{Deserialize, Serialize};

const SEPARATOR: &str = ", ";
const PRODUCERS: &str = "independent producers: ";
const LINGER: &str = "linger of ";
const CLIENT: &str = "client ";

/// One way in which a cell was measured.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Mark {
    /// The logs had the `journal` layout.
    Journal,
    /// The producers lingered per broker, as Kafka's client does.
    BrokerLinger,
    /// The load came from this many independent producers.
    Producers(u64),
    /// A survey chose this linger to suit the number of CPUs.
    SizedLinger(String),
    /// The producers had the limits of librdkafka.
    Librdkafka,
    /// The producers had the limits of this other client library.
    Client(String),
    /// The producers limited the number of unacknowledged records per partition.
    RecordWindow,
    /// The producer settings were read from an application's log, or by its framework's rules.
    Application,
    /// The producers for ackmark's own brokers had the Java client's defaults.
    JavaDefaults,
    /// The producers reused compressed batch bodies.
    ReusedBodies,
    /// The number of load generator threads was derived from the load.
    SizedThreads,
    /// Each of several load generators (`--share`) wrote to all partitions.
    AllPartitions,
    /// The producers could run ahead of the consumers by at most the topic's retention.
    LimitedLag,
    /// The producers of an OpenMessaging Benchmark workload ran as independent clients.
    OmbProducers,
    /// The incidents of `isr-cost` ran within Kafka's limits on the followers' fetches, and with
    /// its controller's append linger.
    KafkaLimits,
    /// The logs had a journal that the preset chose, and not the user.
    PresetJournal,
    /// The kernel sized the socket buffers of Kafka's brokers.
    SizedBuffers,
    /// A mark on which no rule depends, such as a segment preparation or one of a later release.
    Other(String),
}

/// The marks that have no value, with their stored texts.
const FIXED: [(Mark, &str); 14] = [
    (Mark::Journal, "journal"),
    (Mark::PresetJournal, "the preset's journal"),
    (Mark::BrokerLinger, "linger per broker"),
    (Mark::Librdkafka, "client librdkafka"),
    (Mark::RecordWindow, "window in records"),
    (Mark::Application, "the application's settings"),
    (Mark::JavaDefaults, "Java's defaults"),
    (Mark::ReusedBodies, "compressed bodies reused"),
    (Mark::SizedThreads, "threads sized to the load"),
    (Mark::AllPartitions, "shares on all partitions"),
    (Mark::LimitedLag, "consumers within the retention"),
    (Mark::OmbProducers, "OpenMessaging's producers"),
    (Mark::KafkaLimits, "Kafka's fetch limits and append linger"),
    (Mark::SizedBuffers, "socket buffers sized by the kernel"),
];

impl Mark {
    /// Returns the mark of the client library called `name`.
    pub(super) fn client(name: &str) -> Mark {
        if name == "librdkafka" { Mark::Librdkafka } else { Mark::Client(name.to_owned()) }
    }

    pub(super) fn is_client(&self) -> bool {
        matches!(self, Mark::Librdkafka | Mark::Client(_))
    }

    /// Reads a stored mark, so that formatting it gives `text` again.
    fn read(text: &str) -> Mark {
        let fixed = FIXED.into_iter().find(|(_, stored)| *stored == text).map(|(mark, _)| mark);
        fixed
            .or_else(|| Some(Mark::Producers(text.strip_prefix(PRODUCERS)?.parse().ok()?)))
            .or_else(|| Some(Mark::SizedLinger(text.strip_prefix(LINGER)?.to_owned())))
            .or_else(|| text.strip_prefix(CLIENT).map(Mark::client))
            .filter(|mark| mark.to_string() == text)
            .unwrap_or_else(|| Mark::Other(text.to_owned()))
    }
}

impl fmt::Display for Mark {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Mark::Producers(count) => write!(f, "{PRODUCERS}{count}"),
            Mark::SizedLinger(linger) => write!(f, "{LINGER}{linger}"),
            Mark::Client(name) => write!(f, "{CLIENT}{name}"),
            Mark::Other(text) => f.write_str(text),
            fixed => {
                let found = FIXED.into_iter().find(|(mark, _)| mark == fixed);
                f.write_str(found.expect("every mark without a value has a text").1)
            }
        }
    }
}

/// How a cell was measured.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "String", into = "String")]
pub struct Method {
    pub(super) marks: Vec<Mark>,
}

impl Method {
    /// Returns the method that a history records for a capacity search whose stored run had this
    /// one: `search`, followed by the marks from that of the producers' client library or
    /// application. Only these are common to all loads that the search tries.
    pub(crate) fn of_search(&self) -> Option<Method> {
        let application = self
            .marks
            .iter()
            .position(|mark| matches!(mark, Mark::Application | Mark::JavaDefaults));
        let first = self.marks.iter().position(Mark::is_client).or(application)?;
        Some(Method { marks: [&[Mark::Other("search".to_owned())], &self.marks[first..]].concat() })
    }
}

impl fmt::Display for Method {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let texts: Vec<String> = self.marks.iter().map(Mark::to_string).collect();
        f.write_str(&texts.join(SEPARATOR))
    }
}

impl From<&str> for Method {
    fn from(stored: &str) -> Method {
        Method { marks: stored.split(SEPARATOR).map(Mark::read).collect() }
    }
}

impl From<String> for Method {
    fn from(stored: String) -> Method {
        stored.as_str().into()
    }
}

impl From<Method> for String {
    fn from(method: Method) -> String {
        method.to_string()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const STORED: &str = "journal, zero-fill, linger per broker, standing topic, independent \
        producers: 6, linger of 8ms, client java, window in records, the application's settings, \
        compressed bodies reused, threads sized to the load, shares on all partitions";

    #[test]
    fn a_stored_method_is_written_unchanged() {
        for stored in [STORED, "client librdkafka", "", "a,b, , independent producers: 06, "] {
            assert_eq!(Method::from(stored).to_string(), stored);
        }
        let marks = Method::from(STORED).marks;
        assert_eq!(marks.iter().filter(|mark| matches!(mark, Mark::Other(_))).count(), 2);
    }

    #[test]
    fn a_search_keeps_the_marks_from_the_client_or_the_application_on() {
        let of_search = |stored: &str| Method::from(stored).of_search().map(String::from);
        for kept in ["client java, window in records", "the application's settings"] {
            let stored = format!("segments, linger per broker, {kept}");
            assert_eq!(of_search(&stored), Some(format!("search, {kept}")));
        }
        assert_eq!(of_search("segments, window in records"), None);
    }
}
