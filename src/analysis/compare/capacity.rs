//! The regression gate for two capacity searches. Each capacity is known only to lie between the
//! highest load that held and the lowest load that failed.

use super::comparable::{Kind, Obstacle};
use super::gate::{Decision, Judged, Judgement, Limits};
use super::reason::Reason;
use super::report::{CellReport, Report};
use super::row::{Metric, Row};
use super::verdict::Verdict;
use crate::analysis::results::capacity::CapacityFigure;

/// Returns an obstacle to the comparison for each setting in which the two searches differ, and one
/// if they measured different metrics.
pub(crate) fn obstacles(base: &CapacityFigure, new: &CapacityFigure) -> Vec<Obstacle> {
    let mut values = vec![("the metric", Some(&base.name), Some(&new.name))];
    let added = new.settings.keys().filter(|key| !base.settings.contains_key(*key));
    let keys = base.settings.keys().chain(added);
    values.extend(keys.map(|key| (key.as_str(), base.settings.get(key), new.settings.get(key))));
    let differing = values.into_iter().filter(|(_, base, new)| base != new);
    differing
        .map(|(key, base, new)| {
            let [base, new] = [base, new].map(|value| value.map_or("not set", String::as_str));
            Obstacle {
                kind: Kind::Workload,
                what: format!("{key} is {base} in BASE and {new} in NEW"),
            }
        })
        .collect()
}

/// Judges the new capacity against the baseline's. `report` compares the two stored runs, but their
/// loads differ, so its cells are replaced by one row for the capacity.
pub(crate) fn judge(
    [base, new]: [&CapacityFigure; 2],
    report: Report,
    limits: Limits,
) -> Judgement {
    let limit = limits.max_regression;
    let (verdict, decision) = decide(base, new, limit);
    let row = Row {
        base: Some(base.holds_per_s),
        new: Some(new.holds_per_s),
        ratio: Some(new.holds_per_s / base.holds_per_s),
        ratio_low: base.fails_per_s.map(|fails| new.holds_per_s / fails),
        ratio_high: new.fails_per_s.map(|fails| fails / base.holds_per_s),
        verdict,
        ..Row::new(Metric::Rate, (1, 1))
    };
    let reason = (decision == Decision::Inconclusive).then(|| {
        Reason::note(
            "NEW did not fail at a load that BASE held; run a verdict at that load to decide",
        )
    });
    let figures =
        vec![Judged { cell: new.name.clone(), figure: row.name.clone(), limit, decision, reason }];
    let cells = vec![CellReport { name: new.name.clone(), rows: vec![row], floors: None }];
    let report = Report { cells, only_in_base: Vec::new(), only_in_new: Vec::new(), ..report };
    Judgement { decision, limits, figures, floors: None, report }
}

fn decide(base: &CapacityFigure, new: &CapacityFigure, limit: f64) -> (Verdict, Decision) {
    let is_below = |one: &CapacityFigure, other: &CapacityFigure| {
        one.holds_per_s < other.holds_per_s
            && one.fails_per_s.is_some_and(|fails| fails <= other.holds_per_s)
    };
    let verdict = match (is_below(new, base), is_below(base, new)) {
        (true, _) => Verdict::Worse,
        (_, true) => Verdict::Better,
        _ => Verdict::TooNoisy,
    };
    let decision = match verdict {
        _ if new.holds_per_s >= (1.0 - limit) * base.holds_per_s => Decision::Pass,
        Verdict::Worse => Decision::Regression,
        _ => Decision::Inconclusive,
    };
    (verdict, decision)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn figure(holds_per_s: f64, fails_per_s: Option<f64>) -> CapacityFigure {
        CapacityFigure { name: String::new(), settings: [].into(), holds_per_s, fails_per_s }
    }

    #[test]
    fn a_capacity_regresses_only_if_it_fails_at_a_load_that_held() {
        for (holds, fails, expected) in [
            (150.0, None, Decision::Pass),
            (95.0, Some(99.0), Decision::Pass),
            (90.5, Some(99.0), Decision::Pass),
            (89.5, Some(99.0), Decision::Regression),
            (85.0, Some(105.0), Decision::Inconclusive),
            (50.0, None, Decision::Inconclusive),
            (80.0, Some(100.0), Decision::Regression),
            (1.0, Some(1.0), Decision::Regression),
        ] {
            let (_, decision) = decide(&figure(100.0, Some(120.0)), &figure(holds, fails), 0.1);
            assert_eq!(decision, expected, "{holds}");
        }
    }

    #[test]
    fn a_setting_that_only_one_search_has_is_an_obstacle() {
        let (base, mut new) = (figure(1.0, None), figure(2.0, None));
        assert_eq!(obstacles(&base, &new), []);
        new.settings.insert("preset".to_owned(), "fast".to_owned());
        assert_eq!(obstacles(&base, &new)[0].what, "preset is not set in BASE and fast in NEW");
    }
}
