//! Converts a workload, and the name and factors (varied settings) of each cell of its matrix, to
//! the form in which a result stores them.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::series_settings::PAYLOAD_DIGEST;
use crate::config::cells::Cell as Planned;
use crate::config::keys::rebalance::varied::Varied;
use crate::config::keys::replication::load::FlushTable;
use crate::config::keys::table::{Described, Table};
use crate::config::units::{show_duration, show_size};
use crate::config::workload::{
    Cluster, Fault, GroupEvent, GroupExperiment, Load, Matrix, Mode, PRESET, Pacing, Preset,
    Workload,
};

use super::schema;
use crate::config::keys;
use crate::kafka::types::{Engine, SystemKind};

/// Converts `workload` to its form in a result, which uses the workload file's keys and spells out
/// every default.
pub fn workload(workload: &Workload) -> schema::Workload {
    let object = |value: Value| match value {
        Value::Object(map) => map.into_iter().collect(),
        _ => BTreeMap::new(),
    };
    let (cluster, load, matrix) = (&workload.cluster, &workload.load, &workload.matrix);
    let group = workload.group.as_ref();
    let events = group.map_or(&[][..], |group| &group.events);
    let mut varied = described_matrix(matrix);
    varied.extend(group.map(|group| group.varied.described()).unwrap_or_default());
    let mut described = schema::Workload {
        name: workload.name.clone(),
        cluster: described_cluster(cluster),
        election: cluster.election.described(),
        load: described_load(load),
        matrix: varied,
        flush: FlushTable::of(matrix.flush).described(),
        fault: workload.faults.iter().map(|one| object(fault(one))).collect(),
        group: group.map(described_group).unwrap_or_default(),
        offsets_topic: group.map(|_| cluster.offsets_topic.described()).unwrap_or_default(),
        group_event: events.iter().map(|one| object(group_event(one))).collect(),
    };
    add_presets(workload, &mut described);
    described
}

/// Replaces the defaults in `described` with the values that the workload's presets (named bundles
/// of settings) set. If the presets give a `[cluster]` key different values, the default stays, and
/// the `preset` observation of each cell of the matrix records that cell's value.
fn add_presets(workload: &Workload, described: &mut schema::Workload) {
    let keys = workload.matrix.presets.iter().flat_map(|preset| preset.keys());
    for key in keys.filter(|key| !workload.cluster.preset_overrides.contains(key)) {
        let mut values = Vec::new();
        for block in workload.blocks() {
            let own = workload.cluster_of(&block.cells[0]);
            let value = described_cluster(&own).remove(key).or_else(|| own.described().remove(key));
            let unseen = value.filter(|value| !values.contains(value));
            values.extend(unseen);
        }
        if let Some(list) = described.matrix.get_mut(key) {
            *list = values.into();
        } else if let [only] = &values[..] {
            described.cluster.insert(key.to_owned(), only.clone());
        }
    }
}

fn fault(fault: &Fault) -> Value {
    json!({
        "kind": fault.kind.name(),
        "target": fault.target.to_string(),
        "at": show_duration(fault.at),
        "every": fault.every.map(show_duration),
        "for": fault.lasts.map(show_duration),
        "by": fault.kind.by().map(show_duration),
        "to": fault.kind.to(),
    })
}

/// Converts the consumer group's settings to their form in a result, leaving out the keys that are
/// stored under the workload's `matrix`.
fn described_group(experiment: &GroupExperiment) -> Described {
    let mut described = experiment.group.described();
    described.retain(|key, _| !Varied::KEYS.contains(&key.as_str()));
    described
}

fn group_event(event: &GroupEvent) -> Value {
    json!({
        "kind": event.kind.name(),
        "target": event.target.name(),
        "count": event.count,
        "at": show_duration(event.at),
        "every": show_duration(event.every),
        "for": event.lasts.map(show_duration),
    })
}

/// Converts the cluster's settings to their form in a result, leaving out the keys that are stored
/// under the workload's `matrix`.
fn described_cluster(cluster: &Cluster) -> Described {
    let mut described = cluster.described();
    described.retain(|key, _| !Matrix::KEYS.contains(&key.as_str()));
    // Unlike other sizes, this one has been stored as text since schema version 1.
    let fetch_bytes_max = show_size(cluster.replica_fetch_bytes_max as u64);
    described.insert("replica_fetch_bytes_max".to_owned(), fetch_bytes_max.into());
    // These two come from the command line, and are recorded because runs that differ in them are
    // not comparable.
    described.insert("data_directories".to_owned(), (cluster.more_data_dirs.len() + 1).into());
    described.insert("preconditioned".to_owned(), cluster.precondition_bytes.is_some().into());
    described
}

/// Converts the load's settings to their form in a result, leaving out the keys that are stored
/// under the workload's `matrix`.
fn described_load(load: &Load) -> Described {
    let mut described = load.described();
    described.retain(|key, _| !Matrix::KEYS.contains(&key.as_str()));
    if load.mode != Mode::Open {
        described.insert("arrival".to_owned(), Value::Null);
    }
    if load.until_steady {
        described.insert("duration".to_owned(), "steady".into());
    }
    if let Some(samples) = &load.samples {
        described.insert(PAYLOAD_DIGEST.to_owned(), samples.digest().into());
    }
    if load.injected_slowdown > 0.0 {
        described.insert("injected_slowdown".to_owned(), load.injected_slowdown.into());
    }
    described
}

/// Describes the matrix, with `rate` split into absolute rates and percentages of the saturation
/// rate.
fn described_matrix(matrix: &Matrix) -> Described {
    let mut described = matrix.described();
    described.remove("rate");
    let rates: Vec<u64> = matrix.pacings.iter().filter_map(Pacing::rate_per_s).collect();
    let shares: Vec<u32> = matrix.pacings.iter().filter_map(Pacing::percent).collect();
    described.insert("rate_per_s".to_owned(), rates.into());
    described.insert("rate_percent".to_owned(), shares.into());
    described
}

/// Names a cell by its acks, its durability, the other factors that vary and its part.
pub fn cell_name(workload: &Workload, cell: &Planned) -> String {
    let name = mode_name(workload, cell);
    let rate = match (cell.pacing.percent(), cell.pacing.rate_per_s()) {
        (Some(percent), _) => format!("{percent}%"),
        (None, Some(rate)) => format!("{rate}/s"),
        (None, None) => return name,
    };
    if workload.matrix.pacings.len() > 1 { format!("{name} {rate}") } else { name }
}

/// Returns a cell's name without its rate.
pub(super) fn mode_name(workload: &Workload, cell: &Planned) -> String {
    let factors = factors(workload, cell);
    // A host that denies io_uring forces `epoll`, so that engine is named even if the workload does
    // not vary it.
    let is_epoll = factors.engine == Engine::Epoll.name() && cell.system == SystemKind::Ackmark;
    let is_said = |key: &str| match key {
        "engine" if is_epoll => true,
        // The default preset is left out of the name, so that a cell's history series continues
        // when a matrix adds another preset.
        PRESET => cell.preset != Preset::Default,
        _ => ALWAYS_NAMED.contains(&key) || workload.varies(key),
    };
    let said = keys::factors().filter(|factor| is_said(factor.key));
    let words = said.filter_map(|factor| factor.name(&factors));
    words.chain(workload.part.clone()).collect::<Vec<_>>().join(" ")
}

/// Factors that are part of a cell's name even if they do not vary.
const ALWAYS_NAMED: [&str; 2] = ["acks", "durability"];

/// Returns all factors of a cell, in their form in a result.
pub(super) fn factors(workload: &Workload, cell: &Planned) -> schema::Factors {
    let factors = schema::Factors::of(cell, &workload.cluster_of(cell));
    schema::Factors { part: workload.part.clone(), ..factors }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::path::Path;

    use super::*;

    #[test]
    fn a_preset_labels_its_own_cells_and_leaves_the_others_as_they_were() {
        let last = |keys: &str| {
            let text = format!("name = 'n'\nmatrix.durability = 'fsync'\n{keys}");
            let read = Workload::from_text(Path::new("n.toml"), &text).unwrap();
            let cell = read.cells().pop().unwrap();
            (cell_name(&read, &cell), factors(&read, &cell), workload(&read).cluster)
        };
        assert_eq!(last("matrix.preset = ['fast', 'default']"), last(""));
        assert_eq!(json!(last("").1).get("preset"), None);
        let (name, fast, cluster) = last("cluster.preset = 'fast'");
        assert_eq!(name, "acks=all fsync preset=fast");
        assert_ne!(cluster["segment_preparation"], "by-mode");
        assert_eq!(fast.without_preset_choices().fetch_pipeline, "classic");
        let overridden = last("cluster = { preset = 'fast', segment_preparation = 'by-mode' }").1;
        assert_ne!(overridden, fast);
        let stored = json!(overridden);
        assert_eq!((&stored["preset"], stored.get("group")), (&json!("fast"), None));
        assert_eq!(serde_json::from_value::<schema::Factors>(stored).unwrap(), overridden);
    }

    /// `compare`, `gate` and histories match cells by name.
    #[test]
    fn a_cell_s_name_has_every_factor_that_varies() {
        let text = r#"
            name = "n"
            [matrix]
            engine = ["uring", "glommio"]
            durability = ["page-cache", "fsync"]
            fetch_pipeline = ["classic", "pipelined"]
            serve_followers = ["before", "after"]
            commit_pipeline_depth = [1, 2]
            commit_delay = ["0s", "2ms"]
            hwm_gate = ["kip966", "legacy"]
            isr_wait = ["controller", "none"]
            isr_expand = ["kafka", "caught-up"]
            partitions = [1, 2]
            record_bytes = [1024, 100]
            rate = ["1k/s", "2k/s"]
            acks = [1, "all"]
        "#;
        let workload = Workload::from_text(Path::new("n.toml"), text).expect("a good workload");
        let cells = workload.cells();
        let names: BTreeSet<String> = cells.iter().map(|cell| cell_name(&workload, cell)).collect();
        assert_eq!((names.len(), cells.len()), (1 << 13, 1 << 13));
        assert_eq!(
            cell_name(&workload, &cells[cells.len() - 1]),
            "acks=all fsync glommio fetch.pipeline=pipelined serve.followers=after \
             commit.pipeline.depth=2 commit.delay=2ms hwm.gate=legacy isr.wait=none \
             isr.expand=caught-up partitions=2 100B 2000/s"
        );
        let plain = Workload::from_text(Path::new("n.toml"), "name = \"n\"").expect("defaults");
        assert_eq!(cell_name(&plain, &plain.cells()[0]), "acks=all page-cache");
    }
}
