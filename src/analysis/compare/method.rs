//! Describes a cell's *method*: how logs were stored, how records were batched and how a survey
//! measured. A change of method can move metrics without being a regression.

use crate::analysis::results::client_marks::{
    ALL_PARTITIONS, APPLICATION_SETTINGS, CONSUMER_LAG, JAVA_DEFAULTS, OMB_PRODUCERS,
    RECORD_WINDOW, REUSED_BODIES, SIZED_THREADS, SOCKET_BUFFERS,
};
use crate::analysis::results::method::SIZED_LINGER;
use crate::analysis::results::schema::{Cell, RunResult};
use crate::kafka::types::LogLayout;

use super::comparable::{Kind, Obstacle};
use super::marks::{Mark, Method};

/// The observations that give a cell a mark without a value, in the order of a method's text.
const MARKED_BY: [(&str, Mark); 9] = [
    (RECORD_WINDOW, Mark::RecordWindow),
    (APPLICATION_SETTINGS, Mark::Application),
    (JAVA_DEFAULTS, Mark::JavaDefaults),
    (REUSED_BODIES, Mark::ReusedBodies),
    (SIZED_THREADS, Mark::SizedThreads),
    (ALL_PARTITIONS, Mark::AllPartitions),
    (CONSUMER_LAG, Mark::LimitedLag),
    (OMB_PRODUCERS, Mark::OmbProducers),
    (SOCKET_BUFFERS, Mark::SizedBuffers),
];

/// Returns the method of `cell`, such as its log layout, segment preparation and batching, or
/// `None` if that equals the [`original`] one.
pub(crate) fn of(cell: &Cell) -> Option<Method> {
    let mut marks = match &cell.storage {
        Some(storage) => {
            let layout = match storage.log_layout == LogLayout::Journal.name() {
                true if cell.factors.preset.is_some()
                    && cell.factors.log_layout != storage.log_layout =>
                {
                    Mark::PresetJournal
                }
                true => Mark::Journal,
                false => Mark::Other(storage.log_layout.clone()),
            };
            vec![layout, Mark::Other(storage.segment_preparation.clone())]
        }
        None => original(&cell.name).marks,
    };
    marks.extend(batches_as_kafka(cell).then_some(Mark::BrokerLinger));
    marks.extend(measured_by(cell));
    marks.extend(cell.observation("client").map(|client| Mark::client(&client.asked)));
    for (factor, mark) in MARKED_BY {
        marks.extend(cell.observation(factor).map(|_| mark));
    }
    Some(Method { marks }).filter(|method| *method != original(&cell.name))
}

/// Returns the marks of how a survey measured `cell`: its procedure, the number of independent
/// producers and any linger that the survey chose. There are none if the cell records no procedure.
fn measured_by(cell: &Cell) -> Vec<Mark> {
    let Some(procedure) = cell.procedure_name() else { return Vec::new() };
    let producers = cell.observation("producers").and_then(|seen| seen.asked.parse().ok());
    let linger = cell.observation(SIZED_LINGER).map(|seen| Mark::SizedLinger(seen.asked.clone()));
    [Mark::Other(procedure.to_owned())]
        .into_iter()
        .chain(producers.map(Mark::Producers))
        .chain(linger)
        .collect()
}

/// Returns whether the producers' settings were read by the rules of their application or library.
pub(crate) fn is_of_application(method: &Method) -> bool {
    method.marks.contains(&Mark::Application)
}

/// Returns whether the producers lingered per broker, as Kafka's client does. Only cells that
/// `linger_scope` affects record it, and releases without that key lingered per partition.
fn batches_as_kafka(cell: &Cell) -> bool {
    cell.observation("linger_scope").is_some_and(|scope| scope.asked == "broker")
}

/// Returns whether `base` and `new` may differ in the setting `key` merely because a survey
/// measured them by different methods. This applies to the durations and size limits that a survey
/// chooses itself.
pub(super) fn explains(key: &str, base: &RunResult, new: &RunResult) -> bool {
    const SIZES: [&str; 6] = [
        "load.duration",
        "load.warmup",
        "cluster.segment_bytes",
        "cluster.retention_bytes",
        "cluster.memory_bytes_max",
        "cluster.message_bytes_max",
    ];
    let [base_method, new_method] = [base, new]
        .map(|result| result.cells.iter().find(|cell| cell.is_unbroken_run()).map(Cell::procedure));
    SIZES.contains(&key) && base.workload.name == new.workload.name && base_method != new_method
}

/// Returns the log layout and segment preparation that the cell called `name` used in the releases
/// that did not record them.
pub(crate) fn original(name: &str) -> Method {
    let preparation = if name.contains("page-cache") { "fallocate" } else { "zero-fill" };
    Method { marks: ["segments", preparation].map(|name| Mark::Other(name.to_owned())).into() }
}

/// Returns a note for each cell whose method differs between the results. These notes do not
/// prevent a comparison, because a release must be comparable with the one before it.
pub(crate) fn changes(base: &RunResult, new: &RunResult) -> Vec<Obstacle> {
    let method = |result: &RunResult, cell: &Cell| {
        let is_older = !result.workload.cluster.contains_key("segment_preparation");
        let is_known = is_older || cell.storage.is_some();
        is_known.then(|| of(cell).unwrap_or_else(|| original(&cell.name)))
    };
    let change = |cell: &Cell| {
        let twin = base.cells.iter().find(|twin| super::comparable::are_twins(twin, cell))?;
        let batching = |cell: &Cell| {
            let linger = match batches_as_kafka(cell) {
                true => Mark::BrokerLinger,
                false => Mark::Other("linger per partition".to_owned()),
            };
            Method { marks: [vec![linger], measured_by(cell)].concat() }
        };
        let known = method(base, twin).zip(method(new, cell));
        let (before, after) = known.unwrap_or_else(|| (batching(twin), batching(cell)));
        let what = format!("change of method in {}: {before} -> {after}", cell.name);
        (before != after).then_some(Obstacle { kind: Kind::Workload, what })
    };
    new.cells.iter().filter_map(change).collect()
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use serde_json::json;

    use super::*;
    use crate::analysis::compare::comparable::obstacles;
    use crate::analysis::compare::upgrade;
    use crate::analysis::results::folder;
    use crate::analysis::results::method::Procedure;
    use crate::analysis::results::observed::Observation;

    /// Returns whether the regression gate's allowance for a changed load also covers a fixed rate,
    /// or `None` if the gate makes no such allowance.
    fn moves_rate(base: &RunResult, new: &RunResult) -> Option<bool> {
        let excuse = upgrade::Excuse::of_cells((base, &base.cells[0]), (new, &new.cells[0]));
        excuse.map(|excuse| excuse.moves_rate)
    }

    #[test]
    fn an_unbroken_run_is_comparable_with_the_slices_before_it_and_marked() {
        let base = folder::load(Path::new("fixtures/results/v2/paced.json")).unwrap();
        let mut new = base.clone();
        new.workload.load.insert("duration".to_owned(), json!("2m"));
        assert_ne!(obstacles(&base, &new), obstacles(&base, &base));
        new.cells[0].set_procedure(Procedure::UnbrokenRun);
        assert_eq!(obstacles(&base, &new), obstacles(&base, &base));
        assert!(changes(&base, &new)[0].what.ends_with("unbroken run"));

        let mut shrunken = base.clone();
        shrunken.workload.cluster.insert("segment_bytes".to_owned(), json!(1 << 20));
        shrunken.cells[0].set_procedure(Procedure::ShrunkenRun);
        assert_eq!(obstacles(&shrunken, &new), obstacles(&base, &base));
        assert_eq!(changes(&shrunken, &new).len(), 1);
    }

    #[test]
    fn a_linger_that_the_survey_chose_is_comparable_marked_and_excused() {
        let mut base = folder::load(Path::new("fixtures/results/v2/paced.json")).unwrap();
        base.cells[0].set_procedure(Procedure::StandingTopic);
        let mut new = base.clone();
        new.workload.load.insert("linger".to_owned(), json!("6ms"));
        assert_ne!(obstacles(&base, &new), obstacles(&base, &base));
        new.continue_linger_series_of(&base.workload, std::time::Duration::from_millis(6));
        assert_eq!(obstacles(&base, &new), obstacles(&base, &base));
        assert!(changes(&base, &new)[0].what.ends_with("linger of 6ms"));
        assert_eq!([&base, &new].map(|base| moves_rate(base, &new)), [Some(false), None]);
    }

    #[test]
    fn the_corrected_loads_of_librdkafka_and_of_applications_are_excused_once() {
        let mut base = folder::load(Path::new("fixtures/results/v2/paced.json")).unwrap();
        base.workload.load.insert("client".to_owned(), json!("java"));
        base.workload.load.insert("threads".to_owned(), json!(1));
        base.mark_producer_file();
        let (mut windowed, mut reread) = (base.clone(), base.clone());
        let window =
            json!({ "factor": RECORD_WINDOW, "asked": "5", "verdict": "unobserved", "detail": "" });
        windowed.cells[0].observed.push(serde_json::from_value(window).unwrap());
        reread.workload.load.insert("in_flight_max".to_owned(), json!(1));
        assert_ne!(obstacles(&upgrade::aligned(&base, &reread), &reread), obstacles(&base, &base));
        reread.mark_application_settings();
        let mut defaulted = reread.clone();
        defaulted.workload.load.insert("batch_bytes".to_owned(), json!(16_384));
        defaulted.mark_java_defaults();
        let earlier = upgrade::aligned(&reread, &defaulted);
        assert_eq!(obstacles(&earlier, &defaulted), obstacles(&base, &base));
        assert_eq!(
            [&earlier, &defaulted].map(|base| moves_rate(base, &defaulted)),
            [Some(true), None]
        );
        let mut also_sized = reread.clone();
        also_sized.continue_series_of_unsized_threads(1);
        assert!(also_sized.cells[0].observation(SIZED_THREADS).is_some());
        for new in [&windowed, &reread, &also_sized] {
            assert_eq!(obstacles(&upgrade::aligned(&base, new), new), obstacles(&base, &base));
            assert_eq!([&base, new].map(|base| moves_rate(base, new)), [Some(true), None]);
        }
        reread.workload = base.workload.clone();
        let same = upgrade::aligned(&base, &reread);
        assert_eq!(moves_rate(&same, &reread), None);
    }

    #[test]
    fn the_producers_of_an_omb_workload_are_comparable_with_its_connections_and_excused_once() {
        let mut base = folder::load(Path::new("fixtures/results/v2/paced.json")).unwrap();
        let load = [("client", json!("java")), ("producers", json!(0))];
        base.workload.load.extend(load.map(|(key, value)| (key.to_owned(), value)));
        base.cells.iter_mut().for_each(|cell| cell.factors.connections = Some(20));
        let mut new = base.clone();
        new.workload.load.insert("producers".to_owned(), json!(20));
        new.cells.iter_mut().for_each(|cell| cell.factors.connections = Some(1));
        assert_ne!(obstacles(&upgrade::aligned(&base, &new), &new), obstacles(&base, &base));
        new.cells[0].observed.push(Observation::confirmed(OMB_PRODUCERS, "", ""));
        let aligned = upgrade::aligned(&base, &new);
        assert_eq!(obstacles(&aligned, &new), obstacles(&base, &base));
        assert_eq!(aligned.cells[0].factors, new.cells[0].factors);
        assert_eq!([&aligned, &new].map(|base| moves_rate(base, &new)), [Some(true), None]);
    }

    #[test]
    fn kafkas_larger_socket_buffers_are_comparable_and_marked_and_excuse_nothing() {
        let base = folder::load(Path::new("fixtures/results/v2/paced.json")).unwrap();
        let mut new = base.clone();
        new.cells[0].observed.push(Observation::confirmed(SOCKET_BUFFERS, "", ""));
        assert_eq!(obstacles(&base, &new), obstacles(&base, &base));
        assert!(of(&new.cells[0]).unwrap().marks.contains(&Mark::SizedBuffers));
        assert_eq!(moves_rate(&base, &new), None);
    }

    #[test]
    fn a_share_on_all_partitions_is_comparable_with_an_earlier_one_and_excused_once() {
        let base = folder::load(Path::new("fixtures/results/v2/paced.json")).unwrap();
        let mut new = base.clone();
        new.mark_share_on_all_partitions();
        assert_eq!(obstacles(&base, &new), obstacles(&base, &base));
        assert_eq!([&base, &new].map(|base| moves_rate(base, &new)), [Some(true), None]);
    }

    #[test]
    fn reused_bodies_and_sized_threads_are_comparable_and_excused_once_if_the_load_differs() {
        let mut base = folder::load(Path::new("fixtures/results/v2/paced.json")).unwrap();
        base.workload.load.insert("threads".to_owned(), json!(1));
        let (mut reused, mut sized, mut same) = (base.clone(), base.clone(), base.clone());
        let mark =
            json!({ "factor": REUSED_BODIES, "asked": "", "verdict": "confirmed", "detail": "" });
        reused.cells[0].observed.push(serde_json::from_value(mark).unwrap());
        sized.workload.load.insert("threads".to_owned(), json!(4));
        sized.continue_series_of_unsized_threads(1);
        same.continue_series_of_unsized_threads(1);
        for (new, expected) in [(&reused, Some(false)), (&sized, Some(false)), (&same, None)] {
            assert_eq!(obstacles(&base, new), obstacles(&base, &base));
            assert_eq!([&base, new].map(|base| moves_rate(base, new)), [expected, None]);
        }
    }

    #[test]
    fn lingering_per_broker_is_a_change_of_method_against_earlier_releases() {
        let base = folder::load(Path::new("fixtures/results/v2/paced.json")).unwrap();
        for (scope, is_change) in [("broker", true), ("partition", false)] {
            let mut new = base.clone();
            new.workload.load.insert("linger_scope".to_owned(), json!(scope));
            let observation = json!({ "factor": "linger_scope", "asked": scope, "verdict": "unobserved", "detail": "" });
            new.cells[0].observed.push(serde_json::from_value(observation).unwrap());
            assert_eq!(obstacles(&base, &new), obstacles(&base, &base));
            assert_eq!(of(&new.cells[0]) != of(&base.cells[0]), is_change);
            let changes = changes(&base, &new);
            assert_eq!(changes.len(), usize::from(is_change));
            assert!(changes.iter().all(|change| change.what.ends_with("linger per broker")));
        }
    }
}
