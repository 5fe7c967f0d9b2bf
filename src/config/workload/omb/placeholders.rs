//! Fills the placeholders `${NAME}` and `${NAME:-DEFAULT}`, which forks of the OpenMessaging
//! Benchmark take from the environment.

use std::sync::LazyLock;

use regex_lite::{Captures, Regex};

/// The most levels of placeholders within defaults.
const DEPTH_MAX: usize = 4;

static PLACEHOLDER: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new(r"\$\{(?<name>[A-Za-z_][\w.]*)(:-(?<default>[^{}\n]*))?\}").expect("a valid pattern")
});

/// Returns `text` with each placeholder replaced by its `variable`, or by its default if that is
/// unset or empty. A placeholder without either stays.
pub(super) fn filled(text: &str, variable: impl Fn(&str) -> Option<String>) -> String {
    let fill = |found: &Captures<'_>| match (variable(&found["name"]), found.name("default")) {
        (Some(value), default) if !value.is_empty() || default.is_none() => value,
        (_, default) => default.map_or(&found[0], |default| default.as_str()).to_owned(),
    };
    (0..DEPTH_MAX)
        .fold(text.to_owned(), |text, _| PLACEHOLDER.replace_all(&text, fill).into_owned())
}

/// Returns why `text`, which was [`filled`], still has a placeholder, if it has one.
pub(super) fn problem(text: &str) -> Option<String> {
    text.contains("${").then(|| match PLACEHOLDER.captures(text) {
        Some(found) => format!(
            "its placeholder ${{{}}} has no default, and is not set in the environment",
            &found["name"]
        ),
        None => "a placeholder must be ${NAME} or ${NAME:-DEFAULT}".to_owned(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_environment_comes_before_the_default() {
        let variable = |name: &str| match name {
            "set" => Some("9".to_owned()),
            "empty" => Some(String::new()),
            _ => None,
        };
        let text =
            "${set:-1} ${unset:-2} ${empty:-3} ${unset:-${set}} ${unset:--1}${empty} ${unset}";
        assert_eq!(filled(text, variable), "9 2 3 9 -1 ${unset}");
    }
}
