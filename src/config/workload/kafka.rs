//! What Apache Kafka's nodes cannot be told or made to do, and so no workload may ask of them.

use crate::experiment::factor::{Factor, Level};
use crate::experiment::replication::factors::{FACTORS, Factors};
use crate::types::{DurabilityMode, SystemKind};

use super::{FaultKind, Workload};

/// Whether a key of the matrix means nothing to Kafka: its cells would differ in nothing but their
/// names. The rules and settings that a matrix varies are this product's own.
fn is_own(factor: &Factor<Factors>) -> bool {
    matches!(factor.level, Level::Topic | Level::Cluster) || factor.key == "engine"
}

/// Why `workload` cannot run on Kafka's nodes, if it is to and cannot.
pub(super) fn problem(workload: &Workload) -> Option<String> {
    let Workload { cluster, matrix, faults, .. } = workload;
    if !matrix.systems.contains(&SystemKind::Kafka) {
        return None;
    }
    if workload.group.is_some() {
        return Some(
            "a [group] needs brokers that tell when they commit, which kafka's do not".into(),
        );
    }
    let is_known =
        |mode: &DurabilityMode| matches!(mode, DurabilityMode::PageCache | DurabilityMode::Fsync);
    if let Some(mode) = matrix.durabilities.iter().find(|mode| !is_known(mode)) {
        return Some(format!("kafka has page-cache and fsync only, not durability {mode}"));
    }
    let mut own = FACTORS.iter().filter(|factor| is_own(factor));
    if let Some(Factor { key, .. }) = own.find(|factor| matrix.varies(factor.key)) {
        return Some(format!("kafka does not know matrix.{key}, which lists several values"));
    }
    if cluster.controllers != 1 {
        return Some("kafka is started with one controller: cluster.controllers must be 1".into());
    }
    let is_of_processes = |kind: FaultKind| {
        matches!(
            kind,
            FaultKind::Kill | FaultKind::Pause | FaultKind::Stop | FaultKind::ReplaceDisk
        )
    };
    let other = faults.iter().find(|fault| !is_of_processes(fault.kind))?;
    Some(format!(
        "kafka's nodes take the faults replace-disk, kill, pause and stop, not {}",
        other.kind.name()
    ))
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;

    #[test]
    fn what_kafka_lacks_is_refused_where_it_is_asked_for() {
        let told = |matrix: &str, rest: &str| {
            let text = format!(
                "name = \"n\"\n[matrix]\nsystem = [\"ackmark\", \"kafka\"]\n{matrix}\n{rest}"
            );
            let read = Workload::from_text(Path::new("n.toml"), &text);
            read.map(|_| ()).map_err(|error| error.to_string())
        };
        assert_eq!(told("durability = [\"page-cache\", \"fsync\"]", ""), Ok(()));
        for (matrix, rest, words) in [
            ("durability = [\"direct\"]", "", "not durability direct"),
            ("hwm_gate = [\"kip966\", \"legacy\"]", "", "does not know matrix.hwm_gate"),
            ("", "[cluster]\ncontrollers = 3", "must be 1"),
            (
                "",
                "[[fault]]\nkind = \"disk-full\"\ntarget = \"leader\"\nat = \"1s\"",
                "kill, pause and stop, not disk-full",
            ),
        ] {
            let error = told(matrix, rest).expect_err(words);
            assert!(error.contains("matrix.system") && error.contains(words), "{error}");
        }
    }
}
