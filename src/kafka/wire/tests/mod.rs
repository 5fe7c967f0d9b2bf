//! Tests of the whole module, through its public functions.

mod bad_input;
mod embedded_protocol;
mod flat;
mod group_record;
pub(super) mod hot_samples;
mod mutation;
mod object_event;
mod produce_and_fetch;
mod round_trip;
pub(super) mod samples;
