//! Records how a cell's repeats were run, where its workload does not say.

use super::observed::Observation;
use super::schema::Cell;

/// The observation that holds the procedure's name.
const FACTOR: &str = "method";

/// How a cell's repeats were run, if not each on a topic of its own.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Procedure {
    /// Many short repeats (slices) on one topic, whose logs already existed before the first of
    /// them.
    StandingTopic,
    /// One uninterrupted run, with retention and the segment size that the user would use.
    UnbrokenRun,
}

impl Procedure {
    fn name(self) -> &'static str {
        match self {
            Procedure::StandingTopic => "standing topic",
            Procedure::UnbrokenRun => "full-size unbroken run",
        }
    }
}

impl Cell {
    /// Returns whether each repeat was an uninterrupted run, which stored results call by several
    /// names.
    pub(crate) fn is_unbroken_run(&self) -> bool {
        self.observation(FACTOR).is_some_and(|seen| seen.asked.contains("unbroken run"))
    }

    pub(crate) fn set_procedure(&mut self, procedure: Procedure) {
        self.observed.retain(|seen| seen.factor != FACTOR);
        self.observed.push(Observation::confirmed(
            FACTOR,
            procedure.name(),
            "the topic was created and loaded before the measurement",
        ));
    }
}
