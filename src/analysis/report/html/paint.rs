//! Turns the CSS classes of a chart's shapes into SVG attributes.
//!
//! Jenkins serves archived pages under a content security policy that removes style sheets and
//! `style` attributes. Shapes therefore get their position, width, dashes and colour from SVG's own
//! attributes. The style sheet, which takes precedence, only adapts the colours to the theme.

use crate::analysis::report::document::escaped;

/// The colour of each class. A page without its style sheet still has a dark background in a dark
/// theme, so these colours must be visible on both white and near black.
const COLOURS: [(&[&str], &str); 11] = [
    (&["c0", "m0", "p50"], "#0072b2"),
    (&["c1", "m1", "p99"], "#c44e00"),
    (&["c2", "m2"], "#00795a"),
    (&["c3", "m3"], "#99408b"),
    (&["k0", "m4", "max", "delay"], "#7b8494"),
    (&["k1"], "#3d8fc9"),
    (&["k2", "m6"], "#2d9c7b"),
    (&["k3"], "#b27cc0"),
    (&["k4", "m7"], "#d2601a"),
    (&["m5"], "#a68c00"),
    (&["base"], "#8886"),
];

/// The stroke width in pixels of each class that differs from an ordinary line. The first match
/// applies.
const WIDTHS: [(&[&str], u8); 8] = [
    (&["knee"], 13),
    (&["dot", "storage"], 6),
    (&["dot", "max"], 4),
    (&["dot"], 6),
    (&["band"], 5),
    (&["pause"], 5),
    (&["range"], 1),
    (&["delay"], 1),
];

fn has(classes: &str, class: &str) -> bool {
    classes.split(' ').any(|own| own == class)
}

/// Returns the colour of a shape with `classes`, or the colour of the text if they name none.
pub(crate) fn colour(classes: &str) -> &'static str {
    let found = COLOURS.iter().find(|(names, _)| names.iter().any(|name| has(classes, name)));
    found.map_or("currentColor", |(_, colour)| colour)
}

/// Returns the attributes of the colour and the dash pattern of `classes`.
fn stroke(classes: &str) -> String {
    let dashes = match classes {
        _ if has(classes, "dot") || has(classes, "knee") => "",
        _ if has(classes, "d1") => r#" stroke-dasharray="7 5""#,
        _ if has(classes, "d2") => r#" stroke-dasharray="2 5""#,
        _ => "",
    };
    format!(r#"stroke="{}"{dashes}"#, colour(classes))
}

/// Returns the attributes of a chart's line with `classes`. The line inherits a width of 2 pixels
/// and round ends from its plot.
pub(crate) fn line(classes: &str) -> String {
    let width = WIDTHS.iter().find(|(names, _)| names.iter().all(|name| has(classes, name)));
    let width = width.map_or(String::new(), |(_, width)| format!(r#" stroke-width="{width}""#));
    let ends = match classes {
        _ if has(classes, "storage") => r#" stroke-linecap="square""#,
        _ if has(classes, "band") => r#" stroke-linecap="butt" opacity=".75""#,
        _ if has(classes, "pause") => r#" stroke-linecap="butt""#,
        _ => "",
    };
    // The plot is stretched to its box, and `vector-effect` is not inherited.
    format!(r#"{}{width}{ends} vector-effect="non-scaling-stroke""#, stroke(classes))
}

/// Renders a legend symbol: a sample of the line, the dots or the bar that is drawn with `classes`.
pub(crate) fn symbol(classes: &str) -> String {
    let fill = format!(r#"fill="{}""#, colour(classes));
    let (width, shape) = match classes {
        _ if has(classes, "box") => (13, format!(r#"<path {fill} d="M0 0h13v13H0z""#)),
        _ if has(classes, "storage") => (6, format!(r#"<path {fill} d="M0 4h6v6H0z""#)),
        _ if has(classes, "point") => (6, format!(r#"<circle {fill} cx="3" cy="7" r="3""#)),
        _ => (27, format!(r#"<path {} stroke-width="3" d="M0 7.5h27""#, stroke(classes))),
    };
    let classes = escaped(classes);
    format!(r#"<svg class="key {classes}" width="{width}" height="13">{shape}/></svg> "#)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the relative luminance of a colour such as `#0072b2`, as WCAG 2 defines it.
    fn luminance(colour: &str) -> f64 {
        let channel = |at: usize| {
            let value = f64::from(u8::from_str_radix(&colour[at..at + 2], 16).unwrap()) / 255.0;
            if value <= 0.04045 { value / 12.92 } else { ((value + 0.055) / 1.055).powf(2.4) }
        };
        0.2126 * channel(1) + 0.7152 * channel(3) + 0.0722 * channel(5)
    }

    #[test]
    fn every_opaque_colour_has_a_contrast_of_three_on_both_default_backgrounds() {
        for (_, colour) in COLOURS.iter().filter(|(_, colour)| colour.len() == "#rrggbb".len()) {
            let [own, light, dark] = [*colour, "#ffffff", "#121212"].map(|c| luminance(c) + 0.05);
            assert!(light / own >= 3.0 && own / dark >= 3.0, "{colour}");
        }
    }

    #[test]
    fn every_class_that_the_style_sheet_colours_has_a_colour_without_it() {
        let sheet = include_str!("../../../../templates/style.css");
        let rules = sheet.split('}').filter_map(|rule| rule.split_once("{--own:"));
        let selectors = rules.flat_map(|(selectors, _)| selectors.split(','));
        let classes: Vec<&str> = selectors.filter_map(|one| one.rsplit('.').next()).collect();
        let uncoloured = classes.iter().filter(|class| colour(class) == "currentColor");
        assert_eq!(uncoloured.collect::<Vec<_>>(), [&"pause"], "{classes:?}");
    }

    #[test]
    fn a_dashed_line_has_a_dashed_symbol_and_solid_dots() {
        let dashes = r##"stroke="#c44e00" stroke-dasharray="7 5""##;
        assert!(line("c1 d1").contains(dashes) && symbol("c1 d1").contains(dashes));
        assert!(line("c1 d1 dot").starts_with(r##"stroke="#c44e00" stroke-width="6""##));
    }
}
