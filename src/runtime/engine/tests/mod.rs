//! The behaviour that every engine must have, tested against each of them. Any difference between
//! engines that an app could notice needs a test here.

mod disk;
mod failures;
mod host;
#[cfg(feature = "glommio")]
#[path = "../../../../tests/support/seccomp.rs"]
pub(super) mod seccomp;
mod sockets;
mod tls;
mod turns;

use std::time::Duration;

pub(super) use self::failures::Endless;
use self::host::Remote;
use super::{EngineError, Limits, LoopOptions};

/// The signature of an engine's `run` function.
type Run = fn(Remote, Limits, LoopOptions) -> Result<Remote, EngineError>;

/// The connection limits for most tests. The timeout for a half-received frame is so long that it
/// expires only in the tests that lower it.
pub(super) const LIMITS: Limits =
    Limits { frame_bytes_max: 8 << 20, half_frame_idle_max: Duration::from_secs(600) };

macro_rules! on_each_engine {
    ($($room:ident: $($scenario:ident)+;)+) => {
        mod uring {
            $($(#[test]
            fn $scenario() {
                super::$room::$scenario(crate::runtime::engine::uring::run);
            })+)+
        }
        mod epoll {
            $($(#[test]
            fn $scenario() {
                super::$room::$scenario(crate::runtime::engine::epoll::run);
            })+)+
        }
        mod glommio {
            $($(#[test]
            fn $scenario() {
                super::$room::$scenario(crate::runtime::engine::glommio::run);
            })+)+
        }
    };
}

/// Repeats some scenarios with `Idle::Spin`, under which the loop busy-polls briefly before it
/// sleeps.
mod spinning {
    use super::*;
    use crate::kafka::types::Idle;
    use crate::runtime::engine::{epoll, glommio, uring};

    fn scenarios(engine: Run) {
        sockets::echoes_frames(engine);
        sockets::keeps_connections_apart(engine);
        disk::writes_direct_by_every_route(engine);
        turns::fires_the_deadline_not_before_its_time(engine);
        turns::sleeps_past_a_deadline_taken_back(engine);
        turns::wakes_for_other_threads(engine);
        turns::ends_when_the_app_is_finished(engine);
    }

    #[test]
    fn on_uring() {
        scenarios(|app, limits, options| {
            uring::run(app, limits, LoopOptions { idle: Idle::Spin, ..options })
        });
    }

    #[test]
    fn on_epoll() {
        scenarios(|app, limits, options| {
            epoll::run(app, limits, LoopOptions { idle: Idle::Spin, ..options })
        });
    }

    #[test]
    fn on_glommio() {
        scenarios(|app, limits, options| {
            glommio::run(app, limits, LoopOptions { idle: Idle::Spin, ..options })
        });
    }
}

on_each_engine! {
    sockets:
        echoes_frames
        joins_frames_that_arrive_in_pieces
        keeps_connections_apart
        answers_a_thousand_pipelined_frames_in_order
        sends_head_and_payload_as_one_frame
        holds_frames_until_the_batch_ends
        sends_held_frames_before_it_blocks_closes_or_ends
        carries_frames_between_two_shards
        closes_only_the_connection_with_a_bad_length
        tells_that_a_connect_was_refused
        tells_that_the_peer_closed
        tells_that_the_peer_reset
        sees_an_end_that_arrives_with_the_last_frame
        queues_for_a_slow_reader_and_drains
        queues_what_exceeds_a_limited_send_buffer
        sends_what_is_queued_before_it_closes
        closes_at_last_towards_a_peer_that_takes_nothing
        closes_a_paused_connection_whose_peer_takes_nothing
        ends_a_connection_at_once_when_nothing_is_queued
        ignores_sends_to_a_connection_that_is_gone
        stops_reading_while_paused
        closes_a_connection_idle_in_the_middle_of_a_frame
        leaves_a_connection_idle_between_frames_alone;
    tls:
        speaks_tls
        refuses_who_does_not_prove_who_it_is
        refuses_who_speaks_no_tls;
    disk:
        writes_buffered_by_every_route
        writes_direct_by_every_route
        writes_pieces_in_order
        syncs_without_data
        keeps_many_writes_in_flight
        reads_only_up_to_the_end
        reads_direct_up_to_the_end
        tells_that_a_write_failed
        refuses_a_file_it_does_not_know
        finishes_what_is_in_flight_on_a_closed_file
        takes_nothing_new_on_a_closed_file
        finishes_what_is_in_flight_when_the_app_ends;
    turns:
        fires_the_deadline_not_before_its_time
        fires_a_deadline_that_has_passed
        sleeps_past_a_deadline_taken_back
        wakes_for_other_threads
        goes_on_through_signals
        ends_when_the_app_is_finished;
}
