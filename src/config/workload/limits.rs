//! Limits on what a small workload file can expand into, checked before it is expanded.

use std::time::Duration;

use saphyr_parser::{Event, Marker, Parser};

use crate::config::units::show_duration;

/// The most bytes by which a batch of one record is larger than its value.
pub(crate) const BATCH_OVERHEAD_BYTES: u64 = 128;
const CELLS_MAX: usize = 10_000;
/// The most measurements in a run, counted as the combinations of the matrix's values times the
/// repeats.
const MEASUREMENTS_MAX: usize = 100_000;
/// The most injections of one fault in one cell.
const REPETITIONS_MAX: u32 = 100_000;
const YAML_DEPTH_MAX: usize = 8;
const YAML_NODES_MAX: usize = 256;

/// Checks the numbers of cells and measurements. `lists` has each key of the matrix with its number
/// of values.
pub(super) fn check_cells(lists: &[(String, usize)], repeats: usize) -> Result<(), String> {
    let cells = lists.iter().map(|(_, count)| (*count).max(1)).fold(1, usize::saturating_mul);
    if cells > CELLS_MAX {
        let varied = lists.iter().filter(|(_, count)| *count > 1);
        let varied: Vec<String> = varied.map(|(key, count)| format!("{count} {key}")).collect();
        return Err(format!("{} values: must make at most {CELLS_MAX} cells", varied.join(" x ")));
    }
    if cells * repeats > MEASUREMENTS_MAX {
        return Err(format!(
            "{cells} cells x {repeats} load.repeats: must be at most {MEASUREMENTS_MAX}"
        ));
    }
    Ok(())
}

pub(super) fn check_repetitions(every: Duration, during: Duration) -> Result<(), String> {
    let shortest = during / REPETITIONS_MAX;
    if every >= shortest {
        return Ok(());
    }
    let shortest = show_duration(shortest);
    Err(format!("must be at least {shortest}: a fault repeats at most {REPETITIONS_MAX} times"))
}

/// Checks the depth and size of a YAML text before it is loaded, because the loader recurses into
/// collections and copies what an alias refers to. Syntax errors are left to the loader.
pub(crate) fn check_yaml(text: &str) -> Result<(), (Marker, String)> {
    let (mut depth, mut nodes) = (0, 0);
    let mut anchored_collections = Vec::new();
    for (event, span) in Parser::new_from_str(text).map_while(Result::ok) {
        match event {
            Event::SequenceStart(anchor, _) | Event::MappingStart(anchor, _) => {
                anchored_collections.push(anchor);
                (depth, nodes) = (depth + 1, nodes + 1);
            }
            Event::SequenceEnd | Event::MappingEnd => depth -= 1,
            Event::Alias(anchor) if anchored_collections.contains(&anchor) => {
                return Err((span.start, "an alias must refer to a single value".to_owned()));
            }
            Event::Alias(_) | Event::Scalar(..) => nodes += 1,
            _ => {}
        }
        if depth > YAML_DEPTH_MAX {
            return Err((span.start, format!("must be nested at most {YAML_DEPTH_MAX} deep")));
        }
        if nodes > YAML_NODES_MAX {
            return Err((
                span.start,
                format!("must have at most {YAML_NODES_MAX} keys and values"),
            ));
        }
    }
    Ok(())
}
