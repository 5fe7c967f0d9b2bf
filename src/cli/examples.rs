//! Repeats the examples of `ackmark --help` in the help of each subcommand.

use clap::Command;

pub(super) fn add_to(subcommand: Command) -> Command {
    let examples = of(subcommand.get_name()).join("\n");
    if examples.is_empty() {
        return subcommand;
    }
    let notes = subcommand.get_after_help().map(|notes| format!("\n\n{notes}")).unwrap_or_default();
    subcommand.after_help(format!("Examples:\n{examples}{notes}"))
}

fn of(subcommand: &str) -> Vec<&'static str> {
    let is_example = |line: &&str| line.split_whitespace().take(2).eq(["ackmark", subcommand]);
    super::AFTER_HELP.lines().filter(is_example).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::command;

    #[test]
    fn every_subcommand_shows_an_example_that_parses() {
        for subcommand in command().get_subcommands().filter(|subcommand| !subcommand.is_hide_set())
        {
            let examples = of(subcommand.get_name());
            assert!(!examples.is_empty(), "{subcommand} has no example");
            for example in examples {
                assert!(
                    subcommand.clone().render_help().to_string().contains(example),
                    "{example}"
                );
                let words =
                    example.split_whitespace().take_while(|word| !["|", ">"].contains(word));
                command().try_get_matches_from(words).unwrap();
            }
        }
    }
}
