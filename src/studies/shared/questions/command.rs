//! Edits the survey's command line, and formats it for a shell.

/// Returns `words` without `flag` and its value.
pub(super) fn without(words: &[String], flag: &str) -> Vec<String> {
    let is_kept = |(at, word): &(usize, &String)| {
        word.split('=').next() != Some(flag) && (*at == 0 || words[at - 1] != flag)
    };
    words.iter().enumerate().filter(is_kept).map(|(_, word)| word.clone()).collect()
}

/// Formats `words` with `flags` added, continuing the line with a backslash after `width` columns.
pub(super) fn with(words: &[String], flags: &str, width: usize) -> String {
    let mut words: Vec<_> = words.iter().map(|word| quoted(word)).collect();
    let options_end = words.iter().position(|word| word == "--").unwrap_or(words.len());
    words.insert(options_end, flags.to_owned());
    let mut lines: Vec<String> = Vec::new();
    for word in words {
        match lines.last_mut() {
            Some(line) if line.len() + word.len() + 3 <= width => line.extend([" ", word.as_str()]),
            _ => lines.push(format!("  {word}")),
        }
    }
    lines.join(" \\\n")
}

pub(crate) fn quoted(word: &str) -> String {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "-_./=,:".contains(c);
    match !word.is_empty() && word.chars().all(is_plain) {
        true => word.to_owned(),
        false => format!("'{}'", word.replace('\'', r"'\''")),
    }
}
