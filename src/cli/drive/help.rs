//! Replaces the help of two flags that `ackmark drive` has in common with `ackmark survey`, because
//! their values and defaults differ on a running cluster.

use clap::Arg;

pub(super) fn durability(flag: Arg) -> Arg {
    flag.value_name("MODE").hide_possible_values(true).help(
        "Durability mode to give the verdict on: page-cache, or fsync for a topic with \
         flush.messages=1 [default: page-cache]",
    )
}

pub(super) fn partitions(flag: Arg) -> Arg {
    flag.help(
        "Number of partitions of the topic [default: one for each broker, or those of --topic]",
    )
}
