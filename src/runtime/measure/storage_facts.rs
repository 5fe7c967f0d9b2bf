//! Reads from a stored environment the settings that change what fsync and the page cache cost.

use serde_json::Value;

const EXPIRY: (&str, u64) = ("dirty_expire_centisecs", 3_000);
const INTERVAL: (&str, u64) = ("dirty_writeback_centisecs", 500);
/// Cited: Linux's defaults.
const DEFAULTS: [(&str, u64); 6] = [
    EXPIRY,
    INTERVAL,
    ("dirty_background_ratio", 10),
    ("dirty_ratio", 20),
    ("dirty_background_bytes", 0),
    ("dirty_bytes", 0),
];

fn setting(environment: &Value, (key, default): (&str, u64)) -> u64 {
    environment["kernel"][key].as_u64().unwrap_or(default)
}

/// How long a page can stay dirty before the kernel writes it back for its age.
pub(crate) fn dirty_s_max(environment: &Value) -> f64 {
    match setting(environment, INTERVAL) {
        0 => f64::INFINITY,
        interval => setting(environment, EXPIRY).saturating_add(interval) as f64 / 100.0,
    }
}

/// Names the write-back settings that are not Linux's defaults.
pub(crate) fn unusual_write_back(environment: &Value) -> Option<String> {
    let changed = DEFAULTS.into_iter().filter_map(|(key, default)| {
        let value = setting(environment, (key, default));
        // A ratio reads zero while its limit in bytes is set.
        let is_replaced = value == 0 && key.ends_with("ratio");
        (value != default && !is_replaced).then(|| format!("vm.{key}={value} (default {default})"))
    });
    changed.reduce(|list, next| format!("{list}, {next}"))
}

pub(crate) fn missing_journal(environment: &Value) -> Option<String> {
    let filesystem = &environment["filesystem"];
    let kind = filesystem["kind"].as_str()?;
    (filesystem["has_journal"] == false)
        .then(|| format!("this {kind} has no journal, which changes what fsync costs"))
}

pub(crate) fn free_page_reporting(environment: &Value) -> Option<String> {
    (environment["free_page_reporting"] == true)
        .then(|| "the hypervisor's free page reporting slows buffered writes".to_owned())
}

/// The warnings that a result gets for them.
pub(crate) fn warnings(environment: &Value) -> impl Iterator<Item = String> + use<> {
    let write_back = unusual_write_back(environment).map(|list| {
        format!("unusual write-back settings change what the page cache costs: {list}")
    });
    missing_journal(environment)
        .into_iter()
        .chain(write_back)
        .chain(free_page_reporting(environment))
}

/// Whether a data directory is on an overlay that returns from every sync without writing.
pub(crate) fn ignores_syncs(environment: &Value) -> bool {
    let directories = environment["data_directories"].as_array().into_iter().flatten();
    directories
        .chain([environment])
        .filter_map(|facts| facts["filesystem"]["mount_options"].as_str())
        .flat_map(|options| options.split(','))
        .any(|option| matches!(option, "volatile" | "fsync=volatile"))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_settings_that_were_read_and_differ_from_the_defaults_are_named() {
        let usual = json!({"kernel": {"dirty_ratio": 20, "dirty_bytes": "unknown"}});
        assert_eq!((dirty_s_max(&usual), warnings(&usual).count()), (35.0, 0));
        let tuned = json!({
            "kernel": {"dirty_expire_centisecs": 60_000, "dirty_ratio": 0, "dirty_bytes": 9},
            "filesystem": {"kind": "ext4", "has_journal": false},
        });
        assert_eq!((dirty_s_max(&tuned), warnings(&tuned).count()), (605.0, 2));
        assert_eq!(
            unusual_write_back(&tuned).unwrap(),
            "vm.dirty_expire_centisecs=60000 (default 3000), vm.dirty_bytes=9 (default 0)"
        );
        assert!(dirty_s_max(&json!({"kernel": {"dirty_writeback_centisecs": 0}})).is_infinite());
    }
}
