//! Resolves and checks `load.duration = "steady"`.

use std::time::Duration;

use super::Load;
use crate::config::read::ConfigError;
use crate::config::typed::Reader;
use crate::config::units::show_duration;

/// If `load.duration` is "steady", sets the duration to `load.duration_max`, and sets
/// `until_steady`. That is an error if the workload is `timed`, which means that it has faults or a
/// consumer group, whose events need a fixed duration.
pub(super) fn resolve(
    reader: &Reader<'_, Load>,
    load: &mut Load,
    timed: bool,
) -> Result<(), ConfigError> {
    let round = show_duration(load.steady_round);
    if load.steady_round < Duration::from_secs(1) {
        return Err(reader.clash("steady_round", round, "duration", "must be at least 1s".into()));
    }
    if !load.duration.is_zero() {
        return Ok(());
    }
    if timed {
        let problem = "must be a time such as \"30s\" in a workload with faults or a group";
        return Err(reader.clash("duration", "steady".into(), "duration", problem.into()));
    }
    let rounds = Load::STEADY_ROUNDS;
    if load.duration_max < rounds * load.steady_round {
        let problem =
            format!("must be at least {rounds} times load.steady_round, which is {round}");
        return Err(reader.clash(
            "duration_max",
            show_duration(load.duration_max),
            "steady_round",
            problem,
        ));
    }
    (load.duration, load.until_steady) = (load.duration_max, true);
    Ok(())
}
