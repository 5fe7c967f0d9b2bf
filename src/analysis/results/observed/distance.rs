//! Checks that an emulated network round trip took as long as the workload asked, from how long the
//! processes really delayed their frames.

use std::time::Duration;

use super::{Context, Observation, Verdict};
use crate::config::units::duration_from_str;
use crate::runtime::measure::delay::{Holds, Setting};

/// The minimum tolerance for an emulated round trip. The achieved time may differ from the
/// requested one by this or by 10 %, whichever is larger.
const TOLERANCE_MIN: Duration = Duration::from_micros(50);
/// The minimum number of frames that a process must have delayed, to emulate a round trip, for its
/// delays to be judged by themselves. If no process has that many, all are pooled.
const OWN_FRAMES_MIN: u64 = 100;
const POOLED_FRAMES_MIN: u64 = 10;

pub(super) fn round_trip(context: &Context<'_>) -> Observation {
    let asked = duration_from_str(context.asked).unwrap_or_default();
    let processes = match (&context.evidence.holds, asked.is_zero()) {
        (Some(processes), false) => processes,
        (Some(_), true) => return context.compared(context.asked, "no delay is injected"),
        (None, true) => return context.unobserved("does not apply: the network is real"),
        (None, false) => {
            let detail =
                "round trips can be emulated only for nodes that the run starts on this machine";
            return context.found(Verdict::Invalid, "0s", detail);
        }
    };
    let setting = if context.key == "zone_rtt" { Setting::ZoneRtt } else { Setting::ControllerRtt };
    let links = (setting, asked);
    let mut pooled = Holds::default();
    processes.iter().for_each(|(_, holds)| pooled.merge(holds));
    let each = processes.iter().filter_map(|(name, holds)| {
        Some((name.as_str(), holds.round_trip(links, OWN_FRAMES_MIN)?))
    });
    let worst = each.max_by_key(|(_, achieved)| achieved.abs_diff(asked));
    let all = || Some(("all processes", pooled.round_trip(links, POOLED_FRAMES_MIN)?));
    let Some((name, achieved)) = worst.or_else(all) else {
        let found = context.unobserved("too few frames were delayed to measure this round trip");
        let is_idle = setting == Setting::ZoneRtt && pooled.round_trip(links, 1).is_none();
        let verdict = if is_idle { Verdict::NotExercised } else { Verdict::Unobserved };
        return Observation { verdict, ..found };
    };
    let holds = achieved.abs_diff(asked) <= TOLERANCE_MIN.max(asked / 10);
    let shown = match achieved.as_micros() {
        micros @ ..1_000 => format!("{micros} us"),
        micros => format!("{:.1} ms", micros as f64 / 1e3),
    };
    let detail = match holds {
        true => format!("median emulated round trip {shown} in {name}"),
        false => format!(
            "frames were not passed on in time by {name}, probably for lack of CPU; lower the \
             load or the jitter, or use more cores"
        ),
    };
    let observed_ns = u64::try_from(achieved.as_nanos()).ok();
    Observation { observed_ns, ..context.judged(holds, shown, detail) }
}
