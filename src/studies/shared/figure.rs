//! A measured value with its range and the marks that qualify it.

use serde::{Deserialize, Serialize};

use super::estimate::Estimate;
use super::summary::number;

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct Figure {
    #[serde(flatten)]
    pub(crate) estimate: Estimate,
    /// Whether the top of `range` is more than three times its bottom.
    #[serde(default)]
    pub(crate) too_noisy: bool,
    /// Whether the cell did not run as its label says.
    #[serde(default)]
    pub(crate) marked: bool,
    /// Whether one or two stalls decide the value. Present only for the tail latency of a long
    /// continuous run.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) few_stalls: Option<bool>,
    /// Whether the value is only a lower bound, because some records were never acknowledged.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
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
}
