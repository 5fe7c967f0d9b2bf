//! A measured value with its range and the marks that qualify it.

use serde::Serialize;

use super::estimate::Estimate;
use super::summary::number;

/// The ratio from which a reader is assumed to take one value as better than another. The value is
/// a convention.
const CLEAR_DIFFERENCE_FACTOR: f64 = 1.25;

#[derive(Clone, Copy, Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct Figure {
    #[serde(flatten)]
    pub(crate) estimate: Estimate,
    /// Whether the top of `range` is more than three times its bottom, or 1.5 times for a maximum
    /// throughput.
    #[cfg_attr(test, schemars(default))]
    pub(crate) too_noisy: bool,
    /// Whether the cell did not run as its label says.
    #[cfg_attr(test, schemars(default))]
    pub(crate) marked: bool,
    /// Whether one or two stalls decide the value. Present only for the tail latency of a long
    /// continuous run.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) few_stalls: Option<bool>,
    /// Whether the value is only a lower bound, because some records were never acknowledged.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    #[cfg_attr(test, schemars(default))]
    pub(crate) lower_bound: bool,
}

impl From<Estimate> for Figure {
    fn from(estimate: Estimate) -> Figure {
        Figure {
            estimate,
            too_noisy: estimate.is_too_noisy(),
            marked: false,
            few_stalls: None,
            lower_bound: false,
        }
    }
}

impl Figure {
    pub(crate) fn of(rounds: &[Option<f64>]) -> Option<Figure> {
        Estimate::of(rounds).map(Figure::from)
    }

    pub(crate) fn value(self) -> f64 {
        self.estimate.value
    }

    pub(crate) fn marked_if(self, marked: bool) -> Figure {
        Figure { marked, ..self }
    }

    /// Widens the range as [`Estimate::widened`] does, and updates `too_noisy`.
    pub(crate) fn widened(self, half_width: f64) -> Figure {
        let estimate = self.estimate.widened(half_width);
        Figure { estimate, too_noisy: estimate.is_too_noisy(), ..self }
    }

    /// Returns the ratio of this value to `other`, treating their errors as independent.
    pub(crate) fn over(self, other: Figure) -> Figure {
        Figure::from(self.estimate.over(other.estimate)).marked_if(self.marked || other.marked)
    }

    /// Formats the value, followed by at most one of the marks `+` (a lower bound), `~` (decided by
    /// few stalls) and `?` (very noisy), and by `*` if the cell did not run as labelled.
    pub(crate) fn text(self) -> String {
        let doubt = match self.few_stalls {
            _ if self.lower_bound => "+",
            Some(true) => "~",
            None if self.too_noisy => "?",
            _ => "",
        };
        format!("{}{doubt}{}", number(self.value()), if self.marked { "*" } else { "" })
    }

    /// Returns whether the reports show the value with `~`, `?` or `*`, or with an unknown range.
    pub(crate) fn is_uncertain(self) -> bool {
        self.few_stalls.unwrap_or(self.too_noisy) || self.marked || self.estimate.range.is_none()
    }

    /// Returns the word that stands before the value in the summary, in place of the reports' marks.
    pub(crate) fn qualifier(self) -> &'static str {
        match (self.lower_bound, self.is_uncertain()) {
            (true, _) => "over ",
            (false, true) => "roughly ",
            (false, false) => "",
        }
    }

    /// Formats the value for the summary, with its [`Figure::qualifier`].
    pub(crate) fn in_words(self) -> String {
        format!("{}{}", self.qualifier(), number(self.value()))
    }

    /// Formats the value as [`Figure::in_words`] does, but shows the range instead where the value
    /// would mislead.
    ///
    /// That is the case if a few stalls decide the value, and it looks clearly different from one
    /// of `others` although their ranges overlap.
    pub(crate) fn among(self, others: &[Option<Figure>]) -> String {
        let is_by_chance = self.few_stalls == Some(true) && !self.lower_bound;
        let Some((low, high)) = self.estimate.range.filter(|_| is_by_chance) else {
            return self.in_words();
        };
        let misleads = others.iter().flatten().any(|other| {
            let ratio = other.value() / self.value();
            let (other_low, other_high) =
                other.estimate.range.unwrap_or((other.value(), other.value()));
            ratio.max(1.0 / ratio) >= CLEAR_DIFFERENCE_FACTOR
                && other_low <= high
                && low <= other_high
        });
        if misleads { format!("{}-{}", number(low), number(high)) } else { self.in_words() }
    }

    /// Yields the legend entry of each uncertainty mark that occurs in `figures`.
    pub(crate) fn legend(figures: &[Figure]) -> impl Iterator<Item = &'static str> {
        // A no-break space keeps each mark on the line of its meaning.
        let meanings = ["~\u{a0}decided by few stalls", "?\u{a0}very noisy", "+\u{a0}or more"];
        meanings
            .into_iter()
            .filter(|meaning| figures.iter().any(|figure| figure.text().contains(&meaning[..1])))
    }

    /// Formats the range as `(0.9-1.6)`, or as `(?)` if it is unknown.
    pub(crate) fn range_text(self) -> String {
        match self.estimate.range {
            Some((low, high)) if !self.lower_bound => format!("({}-{})", number(low), number(high)),
            _ => "(?)".to_owned(),
        }
    }

    /// Formats the value with its unit and range: `1.2 ms (0.9-1.6)` for a `unit` of `" ms"`.
    pub(crate) fn quantity(self, unit: &str) -> String {
        let mark = if self.marked { "*" } else { "" };
        format!("{}{unit}{mark} {}", number(self.value()), self.range_text())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tail(value: f64, range: (f64, f64), has_few_stalls: bool) -> Figure {
        let figure = Figure::from(Estimate { value, range: Some(range), rounds: 9 });
        Figure { few_stalls: Some(has_few_stalls), ..figure }
    }

    #[test]
    fn a_tail_shows_its_range_only_where_a_rare_stall_would_rank_it() {
        let steady = tail(26.0, (22.0, 30.0), false);
        let stalled_once = tail(632.0, (16.0, 670.0), true);
        assert_eq!(stalled_once.among(&[Some(steady), Some(stalled_once), None]), "16-670");
        assert_eq!(steady.among(&[Some(stalled_once)]), "26");
        assert_eq!(tail(632.0, (16.0, 670.0), false).among(&[Some(steady)]), "632");
        assert_eq!(tail(632.0, (90.0, 670.0), true).among(&[Some(steady)]), "roughly 632");
        assert_eq!(stalled_once.among(&[Some(tail(600.0, (20.0, 650.0), true))]), "roughly 632");
    }
}
