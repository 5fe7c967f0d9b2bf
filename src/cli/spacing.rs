//! Accepts spaces that users type inside a flag's value: after a comma, and before a rate's unit.

use std::ffi::OsString;

/// Returns the arguments with split values joined again, so that `--only light, half` means `--only
/// light,half`, with or without quotes.
pub(super) fn join_split_values(
    command: &clap::Command,
    words: impl Iterator<Item = OsString>,
) -> Vec<OsString> {
    let arguments = command.get_subcommands().flat_map(clap::Command::get_arguments);
    let lists = arguments.filter(|argument| argument.get_value_delimiter().is_some());
    let lists: Vec<_> = lists.filter_map(clap::Arg::get_long).collect();
    let mut words = words.peekable();
    let mut closed: Vec<OsString> = Vec::new();
    while let Some(word) = words.next_if(|word| word != "--") {
        let Some(text) = word.to_str() else {
            closed.push(word);
            continue;
        };
        let flag = match text.strip_prefix("--") {
            Some(rest) => rest.split_once('=').map(|(flag, _)| flag),
            None => closed.last().and_then(|before| before.to_str()?.strip_prefix("--")),
        };
        let is_list = flag.is_some_and(|flag| lists.contains(&flag));
        let mut value = text.to_owned();
        if is_list || matches!(flag, Some("set" | "need")) {
            while let Some(next) =
                words.next_if(|next| next.to_str().is_some_and(|next| continues(&value, next)))
            {
                value = format!("{value} {}", next.to_string_lossy());
            }
        }
        if is_list {
            value = value.split(',').map(str::trim).collect::<Vec<_>>().join(",");
        }
        closed.push(value.into());
    }
    closed.extend(words);
    closed
}

/// Returns whether `next` belongs to the argument `value`: as a list item after a comma, or as the
/// unit of a rate.
fn continues(value: &str, next: &str) -> bool {
    let number = value.strip_prefix("--need=").unwrap_or(value).trim_end_matches(['k', 'K', 'M']);
    let is_unit = next.strip_suffix("/s").is_some_and(|unit| unit.chars().all(char::is_alphabetic));
    (value.ends_with(',') && !next.starts_with('-')) || (is_unit && number.parse::<f64>().is_ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_lists_and_rates_are_closed_up() {
        let command = crate::cli::command();
        let closed = |line: &str| join_split_values(&command, line.split('|').map(OsString::from));
        for (typed, meant) in [
            ("--only|light, half|dir", "--only|light,half|dir"),
            ("--only=light,|half,|isr|dir", "--only=light,half,isr|dir"),
            ("--durability|fsync, page cache", "--durability|fsync,page cache"),
            ("--set|rate=1k/s,|5k/s|ci", "--set|rate=1k/s, 5k/s|ci"),
            ("--need|20k|msg/s|dir", "--need|20k msg/s|dir"),
        ] {
            assert_eq!(closed(typed), meant.split('|').collect::<Vec<_>>());
        }
        for line in
            ["--out|a, b,|c", "--only|light,|--dry-run", "--need|5MB|mnt/s", "--|--only|a,|b"]
        {
            assert_eq!(closed(line), line.split('|').collect::<Vec<_>>());
        }
    }
}
