//! Replaces the help of two flags that `ackmark drive` has in common with `ackmark survey`, because
//! their values and defaults differ on a running cluster.
//!
//! Releases have listed the survey's values and defaults under `drive -h`, so the short help still
//! names them.

use clap::Arg;

pub(super) fn durability(flag: Arg) -> Arg {
    let values = flag.get_possible_values();
    let modes: Vec<_> = values.iter().map(|value| value.get_name()).collect();
    let own = "Durability mode to give the verdict on: page-cache, or fsync for a topic with \
               flush.messages=1 [default: page-cache]";
    let of_survey = format!("[default: fsync] [possible values: {}]", modes.join(", "));
    described(flag.value_name("MODE").hide_possible_values(true), own, &of_survey)
}

pub(super) fn partitions(flag: Arg) -> Arg {
    let own =
        "Number of partitions of the topic [default: one for each broker, or those of --topic]";
    described(flag, own, "[default: one for each shard]")
}

fn described(flag: Arg, own: &'static str, of_survey: &str) -> Arg {
    flag.long_help(own).help(format!("{own}. Only in `ackmark survey`: {of_survey}"))
}
