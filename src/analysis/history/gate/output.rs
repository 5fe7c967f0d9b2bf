//! The text of `gate --history`.

use crate::analysis::compare::gate::{Decision, Judged};
use crate::analysis::compare::percent;
use crate::analysis::compare::summary::{self, Detail, Doubt};
use crate::analysis::compare::text as gate_text;
use crate::analysis::report::document::{self, Block, Table, UNLIMITED};
use crate::analysis::report::numbers;

use super::{Change, Judgement, Outcome, Row, not_compared};

/// The largest detectable regression that is printed exactly, as a fraction (1000 %). A larger one
/// is printed as "over" this value.
const DETECTABLE_SHOWN_MAX: f64 = 10.0;

impl Judgement {
    /// Renders the result, the failed metrics, the notes, the undecided metrics and, last, the line that
    /// scripts read. If metrics failed in a disturbed run, the disturbances come before all that.
    pub(crate) fn text(&self, detail: Detail) -> String {
        let disturbances: String = self
            .disturbances
            .iter()
            .map(|what| {
                format!(
                    "Disturbed: {what}.
"
                )
            })
            .collect();
        let mut text = match self.decision {
            Outcome::Judged(Decision::Regression) => disturbances + &self.headline(),
            _ => self.headline() + &disturbances,
        };
        text.extend(self.lines(Decision::Regression));
        text.extend(self.floors.map(|floors| format!("{floors}\n")));
        match self.decision {
            Outcome::Judged(Decision::Regression) => text.push_str(self.advice()),
            Outcome::Accepted if self.runs > 0 => text.push_str(&self.accepted_metrics()),
            _ => {}
        }
        text.extend(self.notes.iter().map(|note| format!("  ! {note}\n")));
        if self.decision == Outcome::NotCompared {
            let is_disturbed = !self.disturbances.is_empty();
            let mismatch = self.mismatch.as_ref();
            text.extend(
                mismatch.map(|mismatch| {
                    not_compared::text(mismatch, &self.limits, detail, is_disturbed)
                }),
            );
        }
        text.extend(summary::undecided(self.figures.iter().filter_map(Row::doubt), detail));
        if detail == Detail::EveryMetric {
            text.extend(self.lines(Decision::Pass));
            text.extend(self.noisy_metrics());
            text.extend(self.disturbed_metrics());
            text.extend(self.lines(Decision::NotJudged));
        }
        text + &match self.decision {
            Outcome::NotCompared => {
                "gate: NOT COMPARED, the history has no comparable run\n".to_owned()
            }
            Outcome::Accepted => "gate: ACCEPTED as the new level\n".to_owned(),
            Outcome::Judged(_) => {
                gate_text::outcome(self.figures.iter().map(|row| row.judged.decision))
            }
        }
    }

    fn headline(&self) -> String {
        let history = format!("the history of {}", self.workload);
        let plural = if self.runs == 1 { "" } else { "s" };
        match self.decision {
            Outcome::NotCompared if self.mismatch.is_none() => {
                format!("Result: NOT COMPARED. This is the first run in {history}.\n")
            }
            Outcome::NotCompared if self.runs > 0 => {
                format!("Result: NOT COMPARED. Some cells have other settings than in {history}.\n")
            }
            Outcome::NotCompared => {
                format!("Result: NOT COMPARED. No run in {history} is comparable with this one.\n")
            }
            Outcome::Accepted => format!("Result: ACCEPTED into {history}.\n"),
            Outcome::Judged(_) => summary::headline(
                self.figures.iter().map(|row| &row.judged),
                &format!("{} run{plural} in {history}", self.runs),
            ),
        }
    }

    /// Says what to do about a regression. Accepting a disturbed run would make its baseline too slow.
    fn advice(&self) -> &'static str {
        match self.disturbances.is_empty() && !self.failed().all(Row::has_steal) {
            true => "If the change is intended, accept it with --accept.\n",
            false => {
                "Run again once the disturbance has ended. The failed values enter no baseline.\n"
            }
        }
    }

    fn lines(&self, decision: Decision) -> impl Iterator<Item = String> {
        self.figures.iter().filter(move |row| row.judged.decision == decision).map(Row::line)
    }

    fn doubted(&self, doubt: Doubt) -> impl Iterator<Item = &Row> {
        self.figures.iter().filter(move |row| row.doubt().is_some_and(|(own, _)| own == doubt))
    }

    fn accepted_metrics(&self) -> String {
        let is_moved = |row: &&Row| row.change.as_ref().is_some_and(|change| change.accepted);
        let line = |row: &Row| format!("new baseline {}: {}\n", row.judged.cell, row.judged.figure);
        let lines: String = self.figures.iter().filter(is_moved).map(line).collect();
        lines + "Metrics that stayed within their own noise keep their baselines.\n"
    }

    /// Renders a table of the metrics that stolen CPU time left inconclusive, if there are any.
    fn disturbed_metrics(&self) -> Option<String> {
        self.doubted(Doubt::StolenCpu).next()?;
        let mut table = Table::new(&["slow while CPU time was stolen", "this run"])
            .numbers(&["stolen", "usually"]);
        for Row { judged: Judged { cell, figure, limit, .. }, change } in
            self.doubted(Doubt::StolenCpu)
        {
            let change = change.as_ref()?;
            let steal = change.steal?;
            let [stolen, usually] =
                [steal.to_percent, steal.from_percent].map(|percent| format!("{percent:.0} %"));
            table.push([format!("{cell}: {figure}"), change.text(*limit), stolen, usually]);
        }
        let legend =
            "The hypervisor may have slowed these metrics. Run again, or use dedicated CPUs.";
        Some(document::text(&[table.into(), Block::Paragraph(legend.to_owned())], UNLIMITED))
    }

    /// Renders a table of the metrics that noise left inconclusive, if there are any.
    fn noisy_metrics(&self) -> Option<String> {
        self.doubted(Doubt::Noise).next()?;
        let mut table = Table::new(&["too noisy to judge at the limit", "this run"])
            .numbers(&["limit", "detects"]);
        for Row { judged: Judged { cell, figure, limit, .. }, change } in self.doubted(Doubt::Noise)
        {
            let change = change.as_ref()?;
            let detects = match change.detectable > DETECTABLE_SHOWN_MAX {
                true => format!("over {} %", percent::limit(DETECTABLE_SHOWN_MAX)),
                false => format!("{} %", percent::regression(change.detectable, *limit)),
            };
            let shown_limit = format!("{} %", percent::limit(*limit));
            table.push([format!("{cell}: {figure}"), change.text(*limit), shown_limit, detects]);
        }
        let legend = "detects: the smallest regression that fails at once. A smaller one may fail if it lasts.";
        Some(document::text(&[table.into(), Block::Paragraph(legend.to_owned())], UNLIMITED))
    }
}

impl Row {
    fn line(&self) -> String {
        let change = self.change.as_ref().map(|change| change.text(self.judged.limit));
        gate_text::figure(&self.judged, change)
    }

    /// Returns why the metric is undecided, if it is, and how it changed.
    fn doubt(&self) -> Option<(Doubt, Option<summary::Change>)> {
        let doubt = match (self.judged.decision, &self.change) {
            (Decision::Pass | Decision::Regression, _) => return None,
            (Decision::NotJudged, _) | (_, None) => Doubt::NotJudged,
            (_, Some(change)) if change.steal.is_some() => Doubt::StolenCpu,
            _ => Doubt::Noise,
        };
        let change = self.change.as_ref().map(|change| summary::Change {
            ratio: change.new / change.base,
            is_rate: change.is_rate,
            limit: self.judged.limit,
        });
        Some((doubt, change))
    }
}

impl Change {
    /// Formats the change, as in `66.4 us -> 76.1 us, +15 % (noise 3.0 %, baseline of 12 runs)`.
    fn text(&self, limit: f64) -> String {
        let [base, new] =
            [self.base, self.new].map(|value| numbers::rate_or_latency(value, self.is_rate));
        let noise =
            self.noise.map_or("unknown".to_owned(), |noise| format!("{:.1} %", 100.0 * noise));
        let (percent, runs) = (percent::change(self.new / self.base, limit), self.runs);
        let plural = if runs == 1 { "" } else { "s" };
        format!("{base} -> {new}, {percent} % (noise {noise}, baseline of {runs} run{plural})")
    }
}
