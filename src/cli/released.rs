//! Checks that the command lines in the last release's README and guides are still accepted.

use std::ffi::OsString;

use clap::FromArgMatches as _;

use super::{Arguments, command, spacing};

fn parse(line: &str) -> Result<Arguments, clap::Error> {
    let words = std::iter::once("ackmark").chain(line.split(' ')).map(OsString::from);
    let words = spacing::join_split_values(&command(), words);
    Arguments::from_arg_matches(&command().try_get_matches_from(words)?)
}

#[test]
fn every_released_command_line_is_accepted() {
    let lines = std::fs::read_to_string("fixtures/releases/27354fc8/command-lines.txt").unwrap();
    assert_eq!(lines.lines().count(), 46);
    for line in lines.lines() {
        parse(line).unwrap_or_else(|error| panic!("ackmark {line}\n{error}"));
    }
    assert!(parse("survey /mnt/nvme --no-such-flag").is_err());
}
