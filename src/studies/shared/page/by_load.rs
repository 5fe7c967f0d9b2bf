//! Draws a verdict's latency against its load, for one verdict or for two that are compared.

use super::pictures::{Axis, Curve, picture};
use crate::analysis::report::document::Block;
use crate::analysis::report::html::chart::Mark;
use crate::studies::shared::findings::verdict;
use crate::studies::shared::questions::mode_label;
use crate::studies::shared::stored::Survey;
use crate::studies::shared::workloads::ALL_MODES;

const NOTE: &str = "The times include the producers' linger, as in the verdict. Loads other than \
                    the required one ran only briefly.";

/// Draws the p50 at the required load and at the other loads that were tried. Each survey comes
/// with a suffix for its names in the legend, and a second survey is dashed. Returns `None` unless
/// all are verdicts, and one tried several loads.
pub(crate) fn section(surveys: &[(&str, &Survey)]) -> Option<Block> {
    let needs = surveys.iter().map(|(_, survey)| survey.record.need.as_ref());
    let need = *needs.collect::<Option<Vec<_>>>()?.first()?;
    let mut curves = Vec::new();
    for (dashes, (suffix, survey)) in surveys.iter().enumerate() {
        for (colour, mode) in ALL_MODES.into_iter().enumerate() {
            let rates = verdict::p50_by_rate(survey, mode.name()).into_iter();
            let points = rates.map(|(rate, p50)| (survey.record.megabytes(rate), p50.value()));
            let name = format!("{}{suffix}", mode_label(mode.name()));
            let curve = Curve::new(format!("m{colour} d{dashes}"), name, points.collect());
            curves.push(Curve { has_dots: true, ..curve });
        }
    }
    curves.retain(|curve| !curve.points.is_empty());
    if curves.iter().all(|curve| curve.points.len() == 1) {
        return None;
    }
    let loads = curves.iter().flat_map(|curve| &curve.points).map(|(load, _)| *load);
    let x = Axis::linear("offered MB/s", loads);
    let at = (x.share)(need.bytes_per_s / 1e6);
    let mark = Mark { from: at, to: at, label: "need".to_owned(), level: 0 };
    let title = format!("p50 of acks={}", need.acks);
    let picture = picture(title, &x, Axis::latency(&curves)?, &curves, vec![mark]);
    let gallery = Block::Gallery(vec![picture.into()]);
    Some(Block::section("Latency against throughput", vec![Block::note(NOTE), gallery]))
}
