//! Reads, from the environment that a result recorded, the kernel and mount settings that change
//! the cost or the guarantees of fsync and of the page cache.

use super::environment::{Fact, Filesystem, RecordedEnvironment};
use super::warning::{MachineFact, Severity, Warning};

/// One of the kernel's write-back settings (`vm.*`).
#[derive(Clone, Copy)]
struct Setting {
    name: &'static str,
    /// The recorded value, or the default if none was recorded.
    value: u64,
    /// Linux's default.
    default: u64,
}

struct WriteBack {
    expiry: Setting,
    interval: Setting,
    background_ratio: Setting,
    ratio: Setting,
    background_bytes: Setting,
    bytes: Setting,
}

impl WriteBack {
    fn of(environment: &RecordedEnvironment) -> WriteBack {
        let kernel = &environment.kernel;
        let setting = |name, recorded: &Fact<u64>, default| Setting {
            name,
            value: recorded.copied().unwrap_or(default),
            default,
        };
        WriteBack {
            expiry: setting("dirty_expire_centisecs", &kernel.dirty_expire_centisecs, 3_000),
            interval: setting("dirty_writeback_centisecs", &kernel.dirty_writeback_centisecs, 500),
            background_ratio: setting("dirty_background_ratio", &kernel.dirty_background_ratio, 10),
            ratio: setting("dirty_ratio", &kernel.dirty_ratio, 20),
            background_bytes: setting("dirty_background_bytes", &kernel.dirty_background_bytes, 0),
            bytes: setting("dirty_bytes", &kernel.dirty_bytes, 0),
        }
    }
}

/// Returns the longest time in seconds that a page can stay dirty before the kernel writes it back
/// because of its age.
pub(crate) fn dirty_s_max(environment: &RecordedEnvironment) -> f64 {
    let vm = WriteBack::of(environment);
    match vm.interval.value {
        0 => f64::INFINITY,
        interval => vm.expiry.value.saturating_add(interval) as f64 / 100.0,
    }
}

/// Returns the fewest dirty bytes at which the kernel may start write-back, under either the
/// `vm.dirty_*` settings in `environment` or Linux's defaults.
fn dirty_bytes_min(environment: &RecordedEnvironment) -> f64 {
    let vm = WriteBack::of(environment);
    let sizes = [&environment.kernel.memory_bytes, &environment.limits.cgroup_memory_bytes];
    // The ratios refer to the available memory, which is assumed to be at least half of the total.
    let available =
        sizes.into_iter().filter_map(Fact::copied).reduce(f64::min).unwrap_or(0.0) / 2.0;
    let of_memory = |percent: u64| available * percent as f64 / 100.0;
    let threshold = |bytes: Setting, ratio: Setting| match bytes.value {
        0 => of_memory(ratio.value),
        bytes => bytes as f64,
    };
    // If the background threshold is above the throttling threshold, the kernel starts write-back
    // at half of the latter.
    threshold(vm.background_bytes, vm.background_ratio)
        .min(threshold(vm.bytes, vm.ratio) / 2.0)
        .min(of_memory(vm.background_ratio.default))
}

/// Names the write-back settings that are not Linux's defaults, and that could have made a difference
/// to a run which dirtied `bytes` in `seconds`.
pub(crate) fn unusual_write_back(
    environment: &RecordedEnvironment,
    seconds: f64,
    bytes: f64,
) -> Option<String> {
    let vm = WriteBack::of(environment);
    let has_aged = 100.0 * seconds >= vm.expiry.value.min(vm.expiry.default) as f64;
    let has_filled = bytes >= dirty_bytes_min(environment);
    let of_age = [vm.expiry, vm.interval].into_iter().filter(|_| has_aged);
    // A ratio reads as zero while the corresponding limit in bytes is set.
    let ratios = [vm.background_ratio, vm.ratio].into_iter().filter(|ratio| ratio.value != 0);
    let of_size = ratios.chain([vm.background_bytes, vm.bytes]).filter(|_| has_filled);
    of_age
        .chain(of_size)
        .filter(|setting| setting.value != setting.default)
        .map(|Setting { name, value, default }| format!("vm.{name}={value} (default {default})"))
        .reduce(|list, next| format!("{list}, {next}"))
}

pub(crate) fn missing_journal(environment: &RecordedEnvironment) -> Option<String> {
    let kind = environment.filesystem.kind.text()?;
    (environment.filesystem.has_journal.copied() == Some(false))
        .then(|| format!("this {kind} has no journal, which usually makes fsync faster"))
}

pub(crate) fn free_page_reporting(environment: &RecordedEnvironment) -> Option<String> {
    environment
        .free_page_reporting
        .is_true()
        .then(|| "the hypervisor takes free memory back, which slows page-cache writes".to_owned())
}

/// Returns the warnings about a host's settings that change what a durability mode (such as page
/// cache or fsync) costs.
pub(crate) fn warnings(environment: &RecordedEnvironment) -> impl Iterator<Item = Warning> + use<> {
    let write_back = unusual_write_back(environment, f64::INFINITY, f64::INFINITY)
        .map(|list| format!("unusual write-back settings can change page-cache latency: {list}"));
    let facts = [
        (missing_journal(environment), MachineFact::NoJournal),
        (write_back, MachineFact::WriteBackSettings),
        (free_page_reporting(environment), MachineFact::FreePageReporting),
    ];
    facts.into_iter().filter_map(|(text, fact)| Some(Warning::background(text?).describing(fact)))
}

/// Returns the warnings about a data directory whose `filesystem` makes writes take another path
/// than the durability mode names, such as a `sync` or `dax` mount.
pub(crate) fn directory_warnings(filesystem: &Filesystem) -> impl Iterator<Item = Warning> + use<> {
    let synchronous = synchronous_setting(filesystem)
        .map(|setting| format!("{setting}, so every write waits for the disk, even without fsync"));
    let uncached = filesystem.has_option(&["dax", "dax=always"]).then(|| {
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

/// Names the setting by which the file system syncs each write, if there is one.
fn synchronous_setting(filesystem: &Filesystem) -> Option<&'static str> {
    if filesystem.has_option(&["sync"]) {
        Some("the file system is mounted with `sync`")
    } else {
        filesystem
            .has_sync_attribute
            .is_true()
            .then_some("the directory is synchronous (`chattr +S`)")
    }
}

/// Whether the file system of a data directory syncs every write.
pub(crate) fn syncs_every_write(environment: &RecordedEnvironment) -> bool {
    environment.filesystems().any(|filesystem| synchronous_setting(filesystem).is_some())
}

/// Whether a data directory is on an overlay that returns from every sync without writing.
pub(crate) fn ignores_syncs(environment: &RecordedEnvironment) -> bool {
    environment
        .filesystems()
        .any(|filesystem| filesystem.has_option(&["volatile", "fsync=volatile"]))
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    #[test]
    fn only_settings_that_were_read_and_differ_from_the_defaults_are_named() {
        let usual = json!({"kernel": {"dirty_ratio": 20, "dirty_bytes": "unknown"}}).into();
        assert_eq!((dirty_s_max(&usual), warnings(&usual).count()), (35.0, 0));
        let tuned = json!({
            "kernel": {"dirty_expire_centisecs": 60_000, "dirty_ratio": 0, "dirty_bytes": 9},
            "filesystem": {"kind": "ext4", "has_journal": false},
        })
        .into();
        assert_eq!((dirty_s_max(&tuned), warnings(&tuned).count()), (605.0, 2));
        assert_eq!(
            unusual_write_back(&tuned, 60.0, 1e9).unwrap(),
            "vm.dirty_expire_centisecs=60000 (default 3000), vm.dirty_bytes=9 (default 0)"
        );
        assert!(
            dirty_s_max(&json!({"kernel": {"dirty_writeback_centisecs": 0}}).into()).is_infinite()
        );
    }

    #[test]
    fn a_write_back_setting_counts_only_if_the_run_could_have_met_it() {
        let is_named = |key: &str, value: u64, seconds, bytes| {
            let environment = json!({"kernel": {"memory_bytes": 20e9, key: value}}).into();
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
        let severities = |filesystem: Value| -> Vec<Severity> {
            directory_warnings(&filesystem.into()).map(|warning| warning.severity).collect()
        };
        let mounted = |options: &str| severities(json!({"mount_options": options}));
        for options in ["rw,dirsync", "rw,async", "rw,wsync", "rw,dax=never", "discard=async"] {
            assert_eq!(mounted(options), [], "{options}");
        }
        for options in ["rw,sync,relatime", "rw,dax=always"] {
            assert_eq!(mounted(options), [Severity::OtherMode], "{options}");
        }
        let attribute = json!({"has_sync_attribute": true});
        assert_eq!(severities(attribute), [Severity::OtherMode]);
    }
}
