//! Reads, from the environment that a result recorded, the kernel and mount settings that change
//! the cost or the guarantees of fsync and of the page cache.

use serde_json::Value;

use super::warning::{Severity, Warning};

const EXPIRY: (&str, u64) = ("dirty_expire_centisecs", 3_000);
const INTERVAL: (&str, u64) = ("dirty_writeback_centisecs", 500);
const BACKGROUND_RATIO: (&str, u64) = ("dirty_background_ratio", 10);
const RATIO: (&str, u64) = ("dirty_ratio", 20);
const BACKGROUND_BYTES: (&str, u64) = ("dirty_background_bytes", 0);
const BYTES: (&str, u64) = ("dirty_bytes", 0);
/// The kernel's write-back settings (`vm.*`), each with Linux's default.
const DEFAULTS: [(&str, u64); 6] =
    [EXPIRY, INTERVAL, BACKGROUND_RATIO, RATIO, BACKGROUND_BYTES, BYTES];

fn setting(environment: &Value, (key, default): (&str, u64)) -> u64 {
    environment["kernel"][key].as_u64().unwrap_or(default)
}

/// Returns the longest time in seconds that a page can stay dirty before the kernel writes it back
/// because of its age.
pub(crate) fn dirty_s_max(environment: &Value) -> f64 {
    match setting(environment, INTERVAL) {
        0 => f64::INFINITY,
        interval => setting(environment, EXPIRY).saturating_add(interval) as f64 / 100.0,
    }
}

/// Returns the fewest dirty bytes at which the kernel may start write-back, under either the
/// `vm.dirty_*` settings in `environment` or Linux's defaults.
fn dirty_bytes_min(environment: &Value) -> f64 {
    let sizes =
        [&environment["kernel"]["memory_bytes"], &environment["limits"]["cgroup_memory_bytes"]];
    // The ratios refer to the available memory, which is assumed to be at least half of the total.
    let available =
        sizes.into_iter().filter_map(Value::as_f64).reduce(f64::min).unwrap_or(0.0) / 2.0;
    let of_memory = |percent: u64| available * percent as f64 / 100.0;
    let threshold = |bytes, ratio| match setting(environment, bytes) {
        0 => of_memory(setting(environment, ratio)),
        bytes => bytes as f64,
    };
    // If the background threshold is above the throttling threshold, the kernel starts write-back
    // at half of the latter.
    threshold(BACKGROUND_BYTES, BACKGROUND_RATIO)
        .min(threshold(BYTES, RATIO) / 2.0)
        .min(of_memory(BACKGROUND_RATIO.1))
}

/// Names the write-back settings that are not Linux's defaults, and that could have made a difference
/// to a run which dirtied `bytes` in `seconds`.
pub(crate) fn unusual_write_back(environment: &Value, seconds: f64, bytes: f64) -> Option<String> {
    let has_aged = 100.0 * seconds >= setting(environment, EXPIRY).min(EXPIRY.1) as f64;
    let has_filled = bytes >= dirty_bytes_min(environment);
    let reached = DEFAULTS
        .into_iter()
        .filter(|entry| if [EXPIRY, INTERVAL].contains(entry) { has_aged } else { has_filled });
    let changed = reached.filter_map(|(key, default)| {
        let value = setting(environment, (key, default));
        // A ratio reads as zero while the corresponding limit in bytes is set.
        let is_replaced = value == 0 && key.ends_with("ratio");
        (value != default && !is_replaced).then(|| format!("vm.{key}={value} (default {default})"))
    });
    changed.reduce(|list, next| format!("{list}, {next}"))
}

pub(crate) fn missing_journal(environment: &Value) -> Option<String> {
    let filesystem = &environment["filesystem"];
    let kind = filesystem["kind"].as_str()?;
    (filesystem["has_journal"] == false)
        .then(|| format!("this {kind} has no journal, which usually makes fsync faster"))
}

pub(crate) fn free_page_reporting(environment: &Value) -> Option<String> {
    (environment["free_page_reporting"] == true)
        .then(|| "the hypervisor takes free memory back, which slows page-cache writes".to_owned())
}

/// Returns the warnings about a host's settings that change what a durability mode (such as page
/// cache or fsync) costs.
pub(crate) fn warnings(environment: &Value) -> impl Iterator<Item = Warning> + use<> {
    let write_back = unusual_write_back(environment, f64::INFINITY, f64::INFINITY)
        .map(|list| format!("unusual write-back settings can change page-cache latency: {list}"));
    missing_journal(environment)
        .into_iter()
        .chain(write_back)
        .chain(free_page_reporting(environment))
        .map(Warning::background)
}

/// Returns the warnings about a data `directory` whose file system makes writes take another path
/// than the durability mode names, such as a `sync` or `dax` mount.
pub(crate) fn directory_warnings(directory: &Value) -> impl Iterator<Item = Warning> + use<> {
    let synchronous = synchronous_setting(directory)
        .map(|setting| format!("{setting}, so every write waits for the disk, even without fsync"));
    let uncached = has_option(directory, &["dax", "dax=always"]).then(|| {
        "the file system is mounted with `dax`, so no mode uses the page cache".to_owned()
    });
    synchronous.into_iter().chain(uncached).map(|text| Warning::new(Severity::OtherMode, text))
}

/// Builds the warning that `devices` are set to `write through`, which is normal for disks with
/// power-loss protection.
pub(crate) fn write_through(devices: &[&str]) -> Warning {
    let (verb, object, subject) =
        if devices.len() == 1 { ("is", "it", "it") } else { ("are", "them", "each disk") };
    let text = format!(
        "{} {verb} set to `write through`, so the kernel sends {object} no flushes: synced writes \
         are durable only if {subject} has power-loss protection or no write cache",
        devices.join(", ")
    );
    Warning::new(Severity::LessDurable, text)
}

/// Names the setting by which the file system syncs each write to `directory`, if there is one.
fn synchronous_setting(directory: &Value) -> Option<&'static str> {
    if has_option(directory, &["sync"]) {
        Some("the file system is mounted with `sync`")
    } else {
        (directory["filesystem"]["has_sync_attribute"] == true)
            .then_some("the directory is synchronous (`chattr +S`)")
    }
}

fn has_option(directory: &Value, names: &[&str]) -> bool {
    let options = directory["filesystem"]["mount_options"].as_str().unwrap_or_default();
    options.split(',').any(|option| names.contains(&option))
}

/// Yields the recorded description of each data directory in `environment`, and last `environment`
/// itself, whose top-level fields describe the first data directory.
pub(crate) fn directories(environment: &Value) -> impl Iterator<Item = &Value> {
    environment["data_directories"].as_array().into_iter().flatten().chain([environment])
}

/// Whether the file system of a data directory syncs every write.
pub(crate) fn syncs_every_write(environment: &Value) -> bool {
    directories(environment).any(|directory| synchronous_setting(directory).is_some())
}

/// Whether a data directory is on an overlay that returns from every sync without writing.
pub(crate) fn ignores_syncs(environment: &Value) -> bool {
    directories(environment).any(|directory| has_option(directory, &["volatile", "fsync=volatile"]))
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
            unusual_write_back(&tuned, 60.0, 1e9).unwrap(),
            "vm.dirty_expire_centisecs=60000 (default 3000), vm.dirty_bytes=9 (default 0)"
        );
        assert!(dirty_s_max(&json!({"kernel": {"dirty_writeback_centisecs": 0}})).is_infinite());
    }

    #[test]
    fn a_write_back_setting_counts_only_if_the_run_could_have_met_it() {
        let is_named = |key: &str, value: u64, seconds, bytes| {
            let environment = json!({"kernel": {"memory_bytes": 20e9, key: value}});
            unusual_write_back(&environment, seconds, bytes).is_some()
        };
        for (key, value, short_of, reaching) in [
            ("dirty_expire_centisecs", 60_000, (29.0, 1e12), (30.0, 0.0)),
            ("dirty_expire_centisecs", 100, (0.9, 1e12), (1.0, 0.0)),
            ("dirty_background_ratio", 50, (1e4, 0.9e9), (1.0, 1e9)),
            ("dirty_background_bytes", 1_000, (1e4, 999.0), (1.0, 1e3)),
            ("dirty_bytes", 2_000, (1e4, 999.0), (1.0, 1e3)),
        ] {
            assert!(!is_named(key, value, short_of.0, short_of.1), "{key}={value}");
            assert!(is_named(key, value, reaching.0, reaching.1), "{key}={value}");
        }
    }

    #[test]
    fn only_settings_that_change_a_modes_promise_are_warned_of() {
        let severities = |directory: Value| -> Vec<Severity> {
            directory_warnings(&directory).map(|warning| warning.severity).collect()
        };
        let mounted = |options: &str| severities(json!({"filesystem": {"mount_options": options}}));
        for options in ["rw,dirsync", "rw,async", "rw,wsync", "rw,dax=never", "discard=async"] {
            assert_eq!(mounted(options), [], "{options}");
        }
        for options in ["rw,sync,relatime", "rw,dax=always"] {
            assert_eq!(mounted(options), [Severity::OtherMode], "{options}");
        }
        let attribute = json!({"filesystem": {"has_sync_attribute": true}});
        assert_eq!(severities(attribute), [Severity::OtherMode]);
    }
}
