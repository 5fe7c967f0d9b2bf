//! The help of the flags that `ackmark drive` has in common with the survey, where they mean more.
//!
//! Releases have shown the survey's defaults and values under `drive -h`, so that still names them.

use clap::Arg;

pub(super) fn durability(flag: Arg) -> Arg {
    let modes =
        Vec::from_iter(flag.get_possible_values().iter().map(|value| value.get_name().to_owned()));
    let own = "page-cache, or fsync for a topic with flush.messages=1 [default: page-cache]";
    let of_survey = format!("[default: fsync] [possible values: {}]", modes.join(", "));
    described(flag.value_name("MODE").hide_possible_values(true), own, &of_survey)
}

pub(super) fn partitions(flag: Arg) -> Arg {
    let own = "Partitions of the topic [default: one for each broker, or those of --topic]";
    described(flag, own, "[default: one for each shard]")
}

fn described(flag: Arg, own: &'static str, of_survey: &str) -> Arg {
    flag.long_help(own).help(format!("{own}. Only in `ackmark survey`: {of_survey}"))
}
