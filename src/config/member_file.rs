//! Reads and writes the TOML file of a consumer group member that runs as its own process. The
//! harness writes the file, and `ackmark member` reads it.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use super::read::{ConfigError, Source, text_of};
use super::typed::{Known, Lines, Raw, Reader};
use super::units::{self, Scalar};
use crate::config::keys::rebalance::group::Group;
use crate::config::keys::table::Table;

const HEAD: [&str; 6] = ["bootstrap", "group_id", "topic", "partitions", "number", "notes"];

/// The configuration of one group member's process.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberConfig {
    /// The address of any broker of the cluster.
    pub bootstrap: SocketAddr,
    /// The group's id.
    pub group_id: String,
    /// The topic that the member consumes.
    pub topic: String,
    /// The number of the topic's partitions.
    pub partitions: u32,
    /// The member's number in its experiment.
    pub number: u32,
    /// The file in which the member records its observations. A relative path is resolved against
    /// the member file's folder.
    pub notes: PathBuf,
    /// The group's settings.
    pub group: Group,
}

/// The marker type for the keys of a member's file.
struct MemberFile;

impl Known for MemberFile {
    fn keys() -> Vec<String> {
        let group = Group::KEYS.iter().map(|key| format!("group.{key}"));
        HEAD.iter().map(|&key| key.to_owned()).chain(group).collect()
    }
}

impl MemberConfig {
    /// Reads a member's file.
    ///
    /// # Errors
    /// [`ConfigError`] if the file cannot be read, is not TOML, or has an unknown key or an invalid
    /// value.
    pub fn from_file(file: &Path) -> Result<MemberConfig, ConfigError> {
        let text = text_of(file)?;
        let source = Source::new(file, &text);
        let raw: Raw<MemberFile> = source.raw()?;
        let words = |key: &str| source.needed(key, &raw.get(key), units::text);
        let address = |value: &Scalar| {
            let problem = "must be an IP address and a port, such as \"127.0.0.1:9092\"";
            units::text(value)?.parse().map_err(|_| problem.to_owned())
        };
        let number = |key: &str| {
            let whole = units::count(0..=u64::from(u32::MAX));
            let read = source.needed(key, &raw.get(key), whole)?;
            Ok::<u32, ConfigError>(u32::try_from(read).unwrap_or(u32::MAX))
        };
        let group: Raw<Group> = raw.within("group.");
        Ok(MemberConfig {
            bootstrap: source.needed("bootstrap", &raw.get("bootstrap"), address)?,
            group_id: words("group_id")?,
            topic: words("topic")?,
            partitions: number("partitions")?,
            number: number("number")?,
            notes: file.parent().unwrap_or(Path::new("")).join(words("notes")?),
            group: Group::read(&Reader { source: &source, prefix: "group.", raw: &group })?,
        })
    }

    /// Returns the TOML text that reads back as this configuration.
    ///
    /// # Errors
    /// [`ConfigError::Unwritable`] if the path `notes` is not UTF-8.
    pub fn to_toml(&self) -> Result<String, ConfigError> {
        let unwritable = |value: String, problem: &str| ConfigError::Unwritable {
            key: "member file".to_owned(),
            value,
            problem: problem.to_owned(),
        };
        let notes = self.notes.to_str().ok_or_else(|| {
            unwritable(self.notes.display().to_string(), "is not UTF-8, which TOML is written in")
        })?;
        let text = |text: &str| Scalar::Text(text.to_owned());
        let head = [
            text(&self.bootstrap.to_string()),
            text(&self.group_id),
            text(&self.topic),
            Scalar::Integer(self.partitions.into()),
            Scalar::Integer(self.number.into()),
            text(notes),
        ];
        let head = HEAD.iter().map(|&key| key.to_owned()).zip(head);
        let group = self.group.written().into_iter();
        let group = group.map(|(key, value)| (format!("group.{key}"), value));
        toml::to_string(&Lines(head.chain(group).collect()))
            .map_err(|error| unwritable(error.to_string(), "cannot be written as TOML"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_written_reads_back() {
        let folder = tempfile::tempdir().expect("a temporary folder");
        let config = MemberConfig {
            bootstrap: SocketAddr::from(([127, 0, 0, 1], 9)),
            group_id: "cell-0-0-group".to_owned(),
            topic: "cell-0-0".to_owned(),
            partitions: 12,
            number: 3,
            notes: PathBuf::from("member-3.jsonl"),
            group: Group { members: 7, ..Group::plain() },
        };
        let file = folder.path().join("member.toml");
        std::fs::write(&file, config.to_toml().expect("TOML")).expect("a writable folder");
        let read = MemberConfig::from_file(&file).expect("its own file");
        let notes = folder.path().join("member-3.jsonl");
        assert_eq!(read, MemberConfig { notes, ..config });
    }
}
