//! The environment as a result records it. Only the facts that some code reads have a field. All
//! others, including those of other releases, are kept as they are stored.

mod cluster;
mod disks;
mod fact;

use std::collections::BTreeMap;

use serde_json::Value;

pub use self::cluster::Cluster;
pub use self::disks::{DiskIdentity, OtherWork};
pub use self::fact::Fact;
use self::fact::{Field, table};
use super::machine::{self, Facts};

table! {
    /// The facts about the machines on which a result was measured. The top-level facts are those
    /// of the first broker's host and data directory.
    RecordedEnvironment {
        /// The facts about the CPUs.
        cpu: Cpu,
        /// The facts about the kernel.
        kernel: Kernel,
        /// The resource limits of the process.
        limits: Limits,
        /// The data directory's file system.
        filesystem: Filesystem,
        /// The block device that holds the data directory.
        device: Device,
        /// The disk behind the data directory.
        disk: Fact<DiskIdentity>,
        /// The disks of a btrfs pool that has several.
        pool_members: Fact<Vec<String>>,
        /// Whether `O_DIRECT` works in the data directory.
        direct_io: DirectIo,
        /// Whether the process may use io_uring.
        io_uring: IoUring,
        /// The number of usable CPUs, or the cgroup's CPU quota if that is lower.
        effective_cpus: Fact<f64>,
        /// Whether the hypervisor takes free memory back.
        free_page_reporting: Fact<bool>,
        /// A digest of the machine's identity and of ackmark's version and build profile.
        fingerprint: Fact<String>,
        /// The run's data directories.
        data_directories: Fact<Vec<DataDirectory>>,
        /// The work that the disks did for others before the run, if there was any.
        other_work: Fact<Vec<OtherWork>>,
        /// The remote hosts that ran the nodes, if there were any.
        hosts: Fact<Vec<RecordedEnvironment>>,
        /// The address of an entry of `hosts`.
        address: Fact<String>,
        /// The load generator's machine, if the nodes ran on remote hosts.
        driver: Fact<Box<RecordedEnvironment>>,
        /// The measured cluster, if the run did not start it.
        cluster: Fact<Cluster>,
        /// The version of Apache Kafka, if the run started it.
        kafka_version: Fact<String>,
        /// The topic or the topic settings that the user gave.
        topic: Fact<String>,
        /// Substitute values for workload keys. Comparisons and histories match the result with
        /// others by these values, instead of by those that it ran with.
        series_settings: Fact<BTreeMap<String, Value>>,
    }
}

table! {
    /// The facts about a machine's CPUs.
    Cpu {
        /// The processor's model name.
        model: Fact<String>,
        /// The number of logical CPUs that are online.
        online_count: Fact<u64>,
        /// The number of logical CPUs in the process's affinity mask.
        allowed_count: Fact<u64>,
        /// Whether the machine is a virtual one.
        hypervisor: Fact<bool>,
    }
}

table! {
    /// The facts about a machine's kernel.
    Kernel {
        /// The kernel's release, as `uname -r` prints it.
        release: Fact<String>,
        /// The memory that the kernel reports.
        memory_bytes: Fact<f64>,
        /// `vm.dirty_expire_centisecs`.
        dirty_expire_centisecs: Fact<u64>,
        /// `vm.dirty_writeback_centisecs`.
        dirty_writeback_centisecs: Fact<u64>,
        /// `vm.dirty_background_ratio`.
        dirty_background_ratio: Fact<u64>,
        /// `vm.dirty_ratio`.
        dirty_ratio: Fact<u64>,
        /// `vm.dirty_background_bytes`.
        dirty_background_bytes: Fact<u64>,
        /// `vm.dirty_bytes`.
        dirty_bytes: Fact<u64>,
    }
}

table! {
    /// The resource limits of a process. A resource that is not limited has no value.
    Limits {
        /// The cgroup's CPU quota, in CPUs.
        cgroup_cpus: Fact<f64>,
        /// The cgroup's memory limit.
        cgroup_memory_bytes: Fact<f64>,
    }
}

table! {
    /// The facts about a data directory's file system.
    Filesystem {
        /// The directory that was examined.
        directory: Fact<String>,
        /// The file system's type, such as `xfs`.
        kind: Fact<String>,
        /// The kind of storage behind the file system, such as `memory`.
        storage_class: Fact<String>,
        /// The mount options, separated by commas.
        mount_options: Fact<String>,
        /// The file system's size.
        total_bytes: Fact<u64>,
        /// Whether the file system has a journal.
        has_journal: Fact<bool>,
        /// Whether the directory is synchronous (`chattr +S`).
        has_sync_attribute: Fact<bool>,
    }
}

table! {
    /// The facts about a block device.
    Device {
        /// The kernel's name for the whole device.
        name: Fact<String>,
        /// The device's model.
        model: Fact<String>,
        /// The device's kernel driver.
        driver: Fact<String>,
    }
}

table! {
    /// The facts about `O_DIRECT` in a data directory.
    DirectIo {
        /// Whether direct I/O reaches a device.
        available: Fact<bool>,
    }
}

table! {
    /// The facts about io_uring on a machine.
    IoUring {
        /// Whether a security policy or the kernel's settings deny io_uring to the process.
        denied: Fact<bool>,
    }
}

table! {
    /// The facts about one data directory.
    DataDirectory {
        /// The directory's path.
        path: Fact<String>,
        /// The remote host that has the directory.
        host: Fact<String>,
        /// The names of the nodes that keep their data in the directory.
        nodes: Fact<Vec<String>>,
        /// The directory's file system.
        filesystem: Filesystem,
        /// The block device that holds the directory.
        device: Device,
        /// The disk behind the directory.
        disk: Fact<DiskIdentity>,
        /// The devices below the directory that are set to `write through`.
        write_through_devices: Fact<Vec<String>>,
        /// The median time of a synced write, by its size: `4KiB` and `1MiB`.
        synced_write_p50_ns: Fact<BTreeMap<String, Fact<u64>>>,
        /// How the disk was filled before the run.
        preconditioning: Preconditioning,
    }
}

table! {
    /// How a disk was filled before a run.
    Preconditioning {
        /// The size of the filler file.
        ballast_bytes: Fact<u64>,
        /// The bytes that were written to the filler file.
        written_bytes: Fact<u64>,
        /// The fraction of the file system that was in use afterwards.
        fill: Fact<f64>,
    }
}

impl RecordedEnvironment {
    /// Returns the facts that describe the machine, with their values as they are stored.
    pub(crate) fn machine_facts(&self) -> Facts {
        machine::recorded(&self.to_json())
    }

    /// Returns the measured cluster, which is empty if the run started its own brokers.
    pub(crate) fn measured_cluster(&self) -> Cluster {
        self.cluster.get().cloned().unwrap_or_default()
    }

    /// Returns whether the nodes ran on other machines than the load generator.
    pub(crate) fn is_on_hosts(&self) -> bool {
        self.hosts.get().is_some()
    }

    /// Returns the facts about the machine that ran the load generator.
    pub(crate) fn of_load_generator(&self) -> &RecordedEnvironment {
        self.driver.get().map_or(self, Box::as_ref)
    }

    /// Yields the file system of each data directory, and last the top-level one.
    pub(crate) fn filesystems(&self) -> impl Iterator<Item = &Filesystem> {
        let of_directories = self.data_directories.items().iter();
        of_directories.map(|directory| &directory.filesystem).chain([&self.filesystem])
    }

    /// Records any `found` work, so that the result's report advises no faster disk.
    pub(crate) fn record_other_work(&mut self, found: &[OtherWork]) {
        if !found.is_empty() {
            self.other_work = found.to_vec().into();
        }
    }

    pub(crate) fn set_series_setting(&mut self, key: &str, value: Value) {
        let mut settings = self.series_settings.get().cloned().unwrap_or_default();
        settings.insert(key.to_owned(), value);
        self.series_settings = settings.into();
    }
}

impl DataDirectory {
    /// Returns the facts that describe the directory's file system and device, with their values as
    /// they are stored.
    pub(crate) fn machine_facts(&self) -> Facts {
        machine::recorded(&self.to_json())
    }
}

impl Filesystem {
    /// Returns whether the file system keeps its files in memory, as tmpfs does.
    pub(crate) fn is_memory(&self) -> bool {
        self.storage_class.text() == Some("memory")
    }

    /// Returns whether the file system is mounted with one of the options `names`.
    pub(crate) fn has_option(&self, names: &[&str]) -> bool {
        let options = self.mount_options.text().unwrap_or_default();
        options.split(',').any(|option| names.contains(&option))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn whatever_was_read_is_written_unchanged() {
        for stored in [
            json!(null),
            json!({}),
            json!({ "cpu": {}, "kernel": null, "device": "unknown", "later": [1] }),
            json!({ "limits": { "cgroup_cpus": 2, "cgroup_memory_bytes": "unlimited" } }),
            json!({ "cluster": { "bootstrap": "a:1", "id": null, "tls": false, "later": 1 } }),
            json!({ "hosts": [{ "disk": { "later": 1 } }, 7], "driver": { "topic": null } }),
        ] {
            assert_eq!(RecordedEnvironment::from(stored.clone()).to_json(), stored);
        }
    }

    #[test]
    fn a_word_in_place_of_a_number_is_shown_but_is_no_value() {
        let limits = Limits::from(json!({ "cgroup_cpus": "unlimited" }));
        assert_eq!(limits.cgroup_cpus.get(), None);
        assert_eq!(limits.cgroup_cpus.to_string(), "unlimited");
        assert_eq!(limits.cgroup_memory_bytes.to_string(), "unknown");
    }

    #[test]
    fn a_fact_that_is_set_is_written_and_one_that_is_inferred_is_not() {
        let mut environment = RecordedEnvironment::from(json!({ "device": "unknown" }));
        environment.device.name = "sda".into();
        environment.topic = Fact::inferred("orders".to_owned());
        assert_eq!(environment.to_json(), json!({ "device": { "name": "sda" } }));
    }
}
