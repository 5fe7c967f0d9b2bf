//! Puts the points of all series on one axis of time, so that their changes can be matched and
//! their charts aligned.

use super::series::{Point, Series};

/// The time axis of a history: its runs in order. Each run has a position (*slot*) of its own,
/// except that consecutive runs of one commit share a slot if they have no series in common, as the
/// jobs of a CI matrix do.
pub(super) struct Timeline<'a> {
    /// The first point of each slot (position on the time axis).
    pub(super) slots: Vec<&'a Point>,
    /// For each series, the slot (position on the time axis) of each of its points.
    pub(super) slots_of: Vec<Vec<usize>>,
}

impl<'a> Timeline<'a> {
    pub(super) fn of(trends: &'a [Series]) -> Timeline<'a> {
        // A run is identified by its start time, its rank among the runs of the same second, and
        // its commit.
        let mut points: Vec<((&str, usize, &str), usize, usize)> = Vec::new();
        for (series, trend) in trends.iter().enumerate() {
            let seconds = trend.points.chunk_by(|a, b| a.started_at == b.started_at);
            let ranked = seconds.flat_map(|second| second.iter().enumerate());
            points.extend(ranked.enumerate().map(|(index, (rank, point))| {
                ((point.started_at.as_str(), rank, point.commit.as_str()), series, index)
            }));
        }
        points.sort_by_key(|(order, ..)| *order);

        let mut slots: Vec<&Point> = Vec::new();
        let mut slots_of: Vec<Vec<usize>> =
            trends.iter().map(|trend| vec![0; trend.points.len()]).collect();
        // For each series, how many slots there were when its latest point was placed.
        let mut placed_at = vec![0; trends.len()];
        for run in points.chunk_by(|a, b| a.0 == b.0) {
            let (_, series, index) = run[0];
            let first = &trends[series].points[index];
            let joins_slot = slots.last().is_some_and(|slot| slot.commit == first.commit)
                && run.iter().all(|&(_, series, _)| placed_at[series] < slots.len());
            if !joins_slot {
                slots.push(first);
            }
            for &(_, series, index) in run {
                slots_of[series][index] = slots.len() - 1;
                placed_at[series] = slots.len();
            }
        }
        Timeline { slots, slots_of }
    }
}
