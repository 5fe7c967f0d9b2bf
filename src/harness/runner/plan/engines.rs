//! Chooses the brokers' engine for a workload that names none, and notes any use of `epoll` in the
//! result.

use std::time::Duration;

use super::cell::HWM_GATE;
use crate::config::workload::{Note, Workload};
use crate::harness::deployment::external::External;
use crate::harness::deployment::hosts::{Hosts, Machine};
use crate::kafka::types::{Engine, SystemKind};
use crate::load::client::traffic::statuses;
use crate::runtime::engine::uring;
use crate::runtime::measure::warning::{Severity, Warning};

const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

/// Selects `epoll` for a `workload` that names no engine, if a broker's host denies io_uring or if
/// the `external` cluster uses `epoll`.
///
/// If the brokers or the load generator use `epoll`, adds a note to the workload and returns that
/// note.
pub(crate) fn resolve(
    workload: &mut Workload,
    hosts: Option<&Hosts>,
    external: Option<&External>,
) -> Option<String> {
    let is_open = !workload.names_engine && workload.matrix.systems.contains(&SystemKind::Ackmark);
    let denies = |host: &Machine| host.facts.environment.io_uring.denied.is_true();
    let takes_epoll = is_open
        && match (external, hosts) {
            (Some(external), _) => runs_on_epoll(external),
            (None, Some(hosts)) => {
                hosts.machines().iter().take(workload.cluster.brokers).any(denies)
            }
            (None, None) => uring::is_denied(),
        };
    if takes_epoll {
        workload.set_engine(Engine::Epoll);
    }
    let users = match (workload.matrix.engines.contains(&Engine::Epoll), uring::is_denied()) {
        (false, false) => return None,
        (false, true) => "the load generator uses it",
        (true, false) => "brokers use it, with helper threads for asynchronous writes",
        (true, true) => {
            "the load generator and the brokers use it, with helper threads for asynchronous \
             writes"
        }
    };
    let is_denied = uring::is_denied() || (takes_epoll && external.is_none());
    let cause = if is_denied { " (io_uring is denied)" } else { "" };
    let note = Note::Distortion { brief: format!("engine epoll{cause}"), detail: users };
    workload.notes.push(note.clone());
    Some(note.to_string())
}

/// Converts one of a workload's notes to a warning of its result.
pub(in crate::harness::runner) fn typed_note(note: &Note) -> Warning {
    let text = note.to_string();
    match note {
        Note::Distortion { brief, .. } => {
            Warning::new(Severity::Distortion, text).with_brief(brief)
        }
        Note::Setting(_) | Note::KafkaDefault { .. } => Warning::background(text),
    }
}

fn runs_on_epoll(external: &External) -> bool {
    external.knows(HWM_GATE)
        && statuses(external.access(), external.bootstrap(), REQUEST_TIMEOUT)
            .values()
            .any(|status| status.get("engine").is_some_and(|engine| engine == Engine::Epoll.name()))
}
