//! Capitalises, pluralises, lists and escapes words for the reports.

/// Returns `text` with its first letter in upper case.
pub(crate) fn capitalised(text: &str) -> String {
    let mut letters = text.chars();
    letters.next().map(|first| first.to_ascii_uppercase()).into_iter().chain(letters).collect()
}

/// Returns `count` with `noun` in the singular or the plural, such as `3 runs`.
pub(crate) fn counted(count: usize, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}

/// Joins `items` as `a`, `a and b` or `a, b and c`.
pub(crate) fn listed(items: &[impl AsRef<str>]) -> String {
    let items: Vec<&str> = items.iter().map(AsRef::as_ref).collect();
    match &items[..] {
        [] => String::new(),
        [only] => (*only).to_owned(),
        [first @ .., last] => format!("{} and {last}", first.join(", ")),
    }
}

/// Replaces line breaks and other control characters in `text` with escapes such as `\n`, so that
/// text from a user or a file cannot add a line to the output or control the terminal.
pub(crate) fn escape_controls(text: &mut String) {
    let is_control =
        |letter: char| letter.is_control() || matches!(letter, '\u{2028}' | '\u{2029}');
    if !text.contains(is_control) {
        return;
    }
    for letter in std::mem::take(text).chars() {
        match is_control(letter) {
            true => text.extend(letter.escape_default()),
            false => text.push(letter),
        }
    }
}
