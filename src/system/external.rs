//! A cluster that somebody else started, perhaps on other hosts, perhaps another product: whatever
//! speaks the protocol at an address.
//!
//! What it can be told is asked of itself: see [`External::ask`].

use std::net::SocketAddr;
use std::time::Duration;

use crate::client::access::Access;
use crate::client::blocking::ClientError;
use crate::client::run_topics::RunTopics;
use crate::client::topics::would_be_created;
use crate::types::ErrorCode;

use super::kafka;

/// One that nobody has.
const NOBODY_S_KEY: &str = "ackmark.nobody.has.this";
/// How long the cluster may take to say which settings it knows.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

/// See the module.
#[derive(Clone, Debug)]
pub struct External {
    bootstrap: SocketAddr,
    access: Access,
    left_out: Vec<(String, String)>,
    topics: RunTopics,
}

impl External {
    /// The cluster at `bootstrap`, to be driven under the topic `settings` named. Those that not
    /// every Kafka has are asked for: topics with one each are created on paper, under names that
    /// begin with `name`, and one with a setting that nobody has. A setting is known if its topic
    /// would not be refused as INVALID_CONFIG, and that other one would: a cluster that takes
    /// anything says nothing by taking ours.
    ///
    /// # Errors
    /// [`ClientError`].
    pub fn ask(
        (bootstrap, access): (SocketAddr, &Access),
        name: &str,
        settings: &[(String, String)],
    ) -> Result<External, ClientError> {
        // Those that every Kafka has are told without asking.
        let is_own = |(key, _): &&(String, String)| !kafka::TOPIC_KEYS.contains(&key.as_str());
        let asked: Vec<(String, String)> = settings.iter().filter(is_own).cloned().collect();
        let bait = (NOBODY_S_KEY.to_owned(), "true".to_owned());
        let all = [&asked[..], &[bait]].concat();
        let codes = would_be_created((bootstrap, access), name, &all, REQUEST_TIMEOUT)?;
        let left_out = unknown(asked, &codes);
        Ok(External { bootstrap, access: access.clone(), left_out, topics: RunTopics::default() })
    }

    /// The same cluster, with new topics recorded in `topics`.
    pub(crate) fn with_topics(self, topics: &RunTopics) -> External {
        External { topics: topics.clone(), ..self }
    }

    /// The full name of a topic that the run is about to create. The run id makes it unique.
    pub(crate) fn topic(&self, name: &str, run_id: &str) -> String {
        self.topics.add(&format!("{name}-{run_id}"))
    }

    /// Where it answers.
    pub fn bootstrap(&self) -> SocketAddr {
        self.bootstrap
    }

    /// How it is spoken to.
    pub fn access(&self) -> &Access {
        &self.access
    }

    /// Whether its topics can be told `key`.
    pub fn knows(&self, key: &str) -> bool {
        self.left_out.iter().all(|(unknown, _)| unknown != key)
    }

    /// The settings that it does not know.
    pub fn left_out(&self) -> &[(String, String)] {
        &self.left_out
    }
}

/// Those of `asked` that are not known; the last of `codes` is of the setting that nobody has.
fn unknown(asked: Vec<(String, String)>, codes: &[ErrorCode]) -> Vec<(String, String)> {
    let tells_apart = codes.last() == Some(&ErrorCode::InvalidConfig);
    let pairs = asked.into_iter().zip(codes);
    let is_unknown = |code: &ErrorCode| !tells_apart || *code == ErrorCode::InvalidConfig;
    pairs.filter(|(_, code)| is_unknown(code)).map(|(setting, _)| setting).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn left_out(codes: [ErrorCode; 3]) -> Vec<String> {
        let asked = ["a", "b"].map(|key| (key.to_owned(), "1".to_owned())).to_vec();
        unknown(asked, &codes).into_iter().map(|(key, _)| key).collect()
    }

    #[test]
    fn what_is_refused_as_a_setting_is_left_out_and_nothing_else() {
        use ErrorCode::{InvalidConfig, InvalidReplicationFactor, None};
        assert_eq!(left_out([None, InvalidConfig, InvalidConfig]), ["b"]);
        assert_eq!(left_out([InvalidConfig; 3]), ["a", "b"]);
        assert!(left_out([InvalidReplicationFactor, None, InvalidConfig]).is_empty());
    }

    #[test]
    fn a_cluster_that_takes_anything_is_told_nothing_of_ours() {
        assert_eq!(left_out([ErrorCode::None; 3]), ["a", "b"]);
    }
}
