//! Groups the changes found in individual series into events. An event is one change of the code,
//! the environment, the settings or the method, with all the metrics that it moved.

use std::cmp::Reverse;
use std::ops::RangeInclusive;

use super::changes::RUNS_MIN;
use super::series::{Drift, Series, SettingChange, Step, StepRange};
use super::timeline::Timeline;
use super::titles::{self, Title};

/// The length, in runs, below which a drift (a gradual change) may really be a step that noise has
/// blurred.
const BLURRED_STEP_RUNS_MAX: usize = 2 * RUNS_MIN;

/// A history's series (each is one metric's values over the runs), with their common time axis,
/// their titles and the events that changed them.
pub(super) struct Overview<'a> {
    pub(super) trends: &'a [Series],
    pub(super) timeline: Timeline<'a>,
    /// The title of each series, in the order of `trends`.
    pub(super) titles: Vec<Title>,
    /// The events, oldest first. An event's number is its index plus one.
    pub(super) events: Vec<Event<'a>>,
}

/// A group of changes, each found in one metric's series, that may have a common cause.
pub(super) struct Event<'a> {
    /// The changes that make up the event, each in one series. There is at least one. The first
    /// gives the event its kind (such as step or drift) and its position on the time axis.
    pub(super) findings: Vec<Finding<'a>>,
}

/// A change in one series.
pub(super) struct Finding<'a> {
    /// The index of the series.
    pub(super) series: usize,
    /// The positions (slots) on the time axis shared by all series in which the change may lie, or
    /// over which a drift extends.
    pub(super) slots: RangeInclusive<usize>,
    /// The most likely position of the change on the shared time axis, or the first position of a
    /// drift.
    pub(super) slot: usize,
    pub(super) kind: Kind<'a>,
}

#[derive(Clone, Copy)]
pub(super) enum Kind<'a> {
    Step(&'a Step, &'a StepRange),
    Drift(&'a Drift),
    /// A change of the environment: its description, and the step that coincides with it, if any.
    Environment(&'a str, Option<&'a Step>),
    Settings(&'a SettingChange),
    /// A change of the method's revision: the old revision and the new one.
    Method(&'a str, &'a str),
}

/// A metric's value before and after a change, and whether it got worse.
#[derive(Clone, Copy)]
pub(super) struct Movement {
    pub(super) before: f64,
    pub(super) after: f64,
    pub(super) is_worse: bool,
}

impl<'a> Overview<'a> {
    pub(super) fn of(trends: &'a [Series]) -> Overview<'a> {
        let timeline = Timeline::of(trends);
        let mut ungrouped: Vec<Finding<'a>> = (trends.iter().zip(&timeline.slots_of).enumerate())
            .flat_map(|(series, (trend, slots))| findings(series, trend, slots))
            .collect();
        let titles = titles::of(trends);
        let mut events: Vec<Event<'a>> = Vec::new();
        while let Some(event) = take_largest_event(&mut ungrouped) {
            let is_alone = event.findings.len() == 1;
            let mut findings = Vec::new();
            for finding in event.findings {
                match events.iter_mut().find(|larger| larger.explains(&finding, is_alone, &titles))
                {
                    Some(larger) => larger.findings.push(finding),
                    None => findings.push(finding),
                }
            }
            if !findings.is_empty() {
                events.push(Event { findings });
            }
        }
        events.sort_by_key(|event| event.findings[0].slot);
        Overview { trends, timeline, titles, events }
    }

    /// Yields the events with their numbers, newest first.
    pub(super) fn newest_first(&self) -> impl Iterator<Item = (usize, &Event<'a>)> {
        self.events.iter().enumerate().rev().map(|(index, event)| (index + 1, event))
    }
}

impl<'a> Event<'a> {
    /// Yields those of the event's changes in which a metric's value moved, each with its values
    /// before and after.
    pub(super) fn movements(&self) -> impl Iterator<Item = (&Finding<'a>, Movement)> {
        self.findings.iter().filter_map(|finding| Some((finding, finding.movement()?)))
    }

    pub(super) fn is_worse(&self) -> bool {
        self.movements().any(|(_, movement)| movement.is_worse)
    }

    /// Returns whether `stray`, a change that was not grouped with this event, is really this
    /// event's step as seen in a noisier metric of the same cell (combination of settings).
    ///
    /// That is so if `stray` is a step one run away that no other series shares (`is_alone`), or a
    /// short drift across the event's step.
    fn explains(&self, stray: &Finding<'_>, is_alone: bool, titles: &[Title]) -> bool {
        let [first, _, ..] = &self.findings[..] else { return false };
        let (start, end) = (*stray.slots.start(), *stray.slots.end());
        let is_near = match (first.kind, stray.kind) {
            (Kind::Step(..), Kind::Step(..)) => {
                is_alone && (start.saturating_sub(1)..=end + 1).contains(&first.slot)
            }
            (Kind::Step(..), Kind::Drift(_)) => {
                stray.width() < BLURRED_STEP_RUNS_MAX && (start + 1..=end).contains(&first.slot)
            }
            _ => false,
        };
        let is_worse = stray.movement().map(|movement| movement.is_worse);
        let has_moved_alike = self.movements().any(|(finding, movement)| {
            titles[finding.series] == titles[stray.series] && Some(movement.is_worse) == is_worse
        });
        let has_series = self.findings.iter().any(|finding| finding.series == stray.series);
        is_near && has_moved_alike && !has_series
    }
}

impl Finding<'_> {
    fn movement(&self) -> Option<Movement> {
        match self.kind {
            Kind::Step(&Step { before, after, is_worse, .. }, _)
            | Kind::Environment(_, Some(&Step { before, after, is_worse, .. }))
            | Kind::Drift(&Drift { before, after, is_worse, .. }) => {
                Some(Movement { before, after, is_worse })
            }
            Kind::Environment(_, None) | Kind::Settings(_) | Kind::Method(..) => None,
        }
    }

    /// Returns whether this change can have the same cause as the change `other`: both are of one
    /// kind, and the range of runs in which this one may lie includes the most likely position of
    /// `other` (for a drift, its middle).
    fn fits(&self, other: &Finding<'_>) -> bool {
        match (self.kind, other.kind) {
            (Kind::Step(..), Kind::Step(..)) | (Kind::Method(..), Kind::Method(..)) => {
                self.slots.contains(&other.slot)
            }
            (Kind::Drift(_), Kind::Drift(_)) => {
                self.slots.contains(&other.slots.start().midpoint(*other.slots.end()))
            }
            (Kind::Environment(what, _), Kind::Environment(other_what, _)) => {
                self.slots.contains(&other.slot) && what == other_what
            }
            (Kind::Settings(change), Kind::Settings(other_change)) => {
                self.slots.contains(&other.slot) && change.what == other_change.what
            }
            _ => false,
        }
    }

    fn width(&self) -> usize {
        self.slots.end() - self.slots.start()
    }
}

impl Movement {
    pub(super) fn percent(&self) -> f64 {
        100.0 * (self.after / self.before - 1.0).abs()
    }
}

/// Lists the changes found in `trend`, the series with the index `series`. `slots` holds the
/// position of each of its points on the time axis that all series share.
fn findings<'a>(series: usize, trend: &'a Series, slots: &[usize]) -> Vec<Finding<'a>> {
    // Returns the earliest position on the shared time axis of a change that first shows at the
    // point `at`. That is just after the series' previous point, since the series may have skipped
    // the runs in between.
    let after_point_before = |at: usize| at.checked_sub(1).map_or(0, |before| slots[before] + 1);
    let finding = |first: usize, at: usize, last: usize, kind| {
        let (slot, last) = (*slots.get(at)?, *slots.get(last)?);
        Some(Finding { series, slots: first.min(slot)..=last.max(slot), slot, kind })
    };
    let instant = |at: usize, kind| finding(after_point_before(at.min(slots.len())), at, at, kind);
    let steps = trend.steps.iter().zip(&trend.step_ranges).map(|(step, range)| {
        let first = after_point_before((range.preceding + 1).min(range.earliest).min(slots.len()));
        finding(first, step.at, range.latest, Kind::Step(step, range))
    });
    let drifts = (trend.drifts.iter())
        .map(|drift| finding(slots[drift.first], drift.first, drift.last, Kind::Drift(drift)));
    let environments = (trend.environment_changes.iter())
        .map(|change| instant(change.at, Kind::Environment(&change.what, change.step.as_ref())));
    let methods = (trend.method_changes.iter())
        .map(|change| instant(change.at, Kind::Method(&change.before, &change.after)));
    let settings =
        trend.setting_changes.iter().map(|change| instant(change.at, Kind::Settings(change)));
    steps.chain(drifts).chain(environments).chain(settings).chain(methods).flatten().collect()
}

/// Removes from `ungrouped` the largest group of changes that can all have the same cause as one of
/// them, and returns it as an event. Of equally large groups, it takes the one whose central change
/// is narrowed down to the fewest runs.
fn take_largest_event<'a>(ungrouped: &mut Vec<Finding<'a>>) -> Option<Event<'a>> {
    let centre = (0..ungrouped.len()).min_by_key(|&index| {
        let centre = &ungrouped[index];
        (Reverse(ungrouped.iter().filter(|finding| finding.fits(centre)).count()), centre.width())
    })?;
    let centre = ungrouped.remove(centre);
    let (mut findings, others): (Vec<_>, Vec<_>) =
        std::mem::take(ungrouped).into_iter().partition(|finding| finding.fits(&centre));
    *ungrouped = others;
    findings.insert(0, centre);
    findings.sort_by_key(Finding::width);
    Some(Event { findings })
}
