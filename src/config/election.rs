//! Reads the `[election]` table, which is the same in a controller's file and in a workload.

use super::keys::defaults;
use super::node::ElectionConfig;
use super::read::ConfigError;
use super::typed::{Known, Reader};
use super::units::{self, Scalar};
use crate::config::keys::table::Read;
use crate::kafka::types::Compat;

/// Reads the `[election]` table. Under `compat = "kafka-4.2"`, the default and the maximum of
/// `elr_level` are lowered to that release's level.
///
/// # Errors
/// [`ConfigError`] for a value that is not allowed, by itself or under `compat`.
pub(super) fn checked(reader: &Reader<'_, impl Known>) -> Result<ElectionConfig, ConfigError> {
    let compat = reader.one("compat", &ElectionConfig::compat())?;
    if compat == Compat::Kip {
        return ElectionConfig::read(reader);
    }
    let level_max = defaults::ELR_LEVEL_KAFKA_42;
    let level = |value: &Scalar| {
        let allowed = units::count(0..=level_max.unsigned_abs().into());
        allowed(value).map_err(|problem| format!("{problem} under compat = \"kafka-4.2\""))
    };
    let written = reader.raw.get("elr_level");
    let key = format!("{}elr_level", reader.prefix);
    let level = reader.source.or(&key, &written, level_max.unsigned_abs().into(), level)?;
    let elr_level = i16::try_from(level).unwrap_or(level_max);
    Ok(ElectionConfig { elr_level, ..ElectionConfig::read(reader)? })
}

/// Returns the highest level of `eligible.leader.replicas.version` that a cluster may finalize.
pub(super) fn elr_level_max(compat: Compat) -> i16 {
    match compat {
        Compat::Kip => ElectionConfig::plain().elr_level,
        Compat::Kafka42 => defaults::ELR_LEVEL_KAFKA_42,
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;
    use crate::config::node::ControllerConfig;

    #[test]
    fn kafkas_elections_have_kafkas_feature_levels() {
        let read = |election: &str| {
            let text = format!(
                "node_id = 1\ncluster_id = \"c\"\nlisten = \"[::1]:9093\"\ndata_dir = \"d\"\n\
                 [election]\n{election}"
            );
            ControllerConfig::from_text(Path::new("c.toml"), &text)
        };
        let kafka = read("compat = \"kafka-4.2\"\n").expect("a good file");
        assert_eq!((kafka.election.compat, kafka.election.elr_level), (Compat::Kafka42, 1));
        let before =
            read("elr_level = 0\nunclean_recovery_manager = false\n").expect("a good file");
        assert_eq!((before.election.compat, before.election.elr_level), (Compat::Kip, 0));
        assert!(!before.election.unclean_recovery_manager);
        let error =
            read("compat = \"kafka-4.2\"\nelr_level = 2\n").expect_err("a level of the KIP's");
        assert_eq!(
            error.to_string(),
            "c.toml:7:13: election.elr_level = 2: must be 0 to 1 under \
             compat = \"kafka-4.2\""
        );
    }
}
