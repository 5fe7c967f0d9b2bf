//! Generates `docs/reference/commands.md`; `UPDATE_EXPECT=1` rewrites it.

use clap::Command;

/// The number of commands that must describe an option in the same words for the page to list it
/// only once.
const SHARING_COMMANDS_MIN: usize = 2;
/// The indentation of an option's description.
const DESCRIPTION_INDENT: &str = "          ";
const HELP: &str = "--help";

/// One command's help, in pieces. An option with its description is one piece.
struct Help {
    command: String,
    pieces: Vec<String>,
}

/// Returns the help of `command`, followed by that of each visible subcommand.
fn helps(name: &str, command: &Command) -> Vec<Help> {
    let text = command.clone().term_width(100).render_long_help().to_string();
    let mut pieces: Vec<String> = Vec::new();
    for line in text.lines().map(str::trim_end) {
        let continues = line.is_empty() || line.starts_with(DESCRIPTION_INDENT);
        match pieces.last_mut().filter(|_| continues) {
            Some(piece) => piece.push_str(&format!("{line}\n")),
            None => pieces.push(format!("{line}\n")),
        }
    }
    let mut all = vec![Help { command: name.to_owned(), pieces }];
    for inner in
        command.get_subcommands().filter(|inner| !inner.is_hide_set() && inner.get_name() != "help")
    {
        all.extend(helps(&format!("{name} {}", inner.get_name()), inner));
    }
    all
}

/// Returns the long name of the option that `piece` describes, if it describes one.
fn flag(piece: &str) -> Option<&str> {
    let is_option = piece.starts_with("  -") || piece.starts_with("      --");
    piece.split_whitespace().find(|word| is_option && word.starts_with("--"))
}

/// Returns whether `piece` is an entry in a list of commands or of examples.
fn is_list_entry(piece: &str) -> bool {
    piece.strip_prefix("  ").is_some_and(|entry| entry.starts_with(char::is_lowercase))
}

/// Returns the descriptions of the options that several commands share, without that of `--help`.
fn shared_options(helps: &[Help]) -> Vec<&str> {
    let pieces = || helps.iter().flat_map(|help| &help.pieces).map(|piece| piece.trim_end());
    let mut shared = Vec::new();
    for option in pieces().filter(|piece| flag(piece).is_some_and(|flag| flag != HELP)) {
        let commands = pieces().filter(|piece| *piece == option).count();
        if commands >= SHARING_COMMANDS_MIN && !shared.contains(&option) {
            shared.push(option);
        }
    }
    shared
}

/// Returns the page's section on one command. It leaves out `--help`, the `shared` options, the
/// lists of commands and of examples, and any heading, such as `Options:`, that has nothing else
/// below it.
fn section(help: &Help, shared: &[&str]) -> String {
    let (mut own, mut shared_flags) = (String::new(), Vec::new());
    let mut pending_heading: Option<&str> = None;
    for (index, piece) in help.pieces.iter().enumerate() {
        let next = help.pieces.get(index + 1).map_or("", String::as_str);
        if is_list_entry(piece) || is_list_entry(next) {
            continue;
        }
        let precedes_option = flag(next).is_some();
        match flag(piece) {
            Some(HELP) => {}
            Some(flag) if shared.contains(&piece.trim_end()) => {
                shared_flags.push(format!("`{flag}`"));
            }
            // Unless it names a required option, the usage line only repeats the list of arguments.
            _ if piece.starts_with("Usage: ") && !piece.contains("--") => {}
            _ if piece.starts_with(' ') => {
                own.push_str(pending_heading.take().unwrap_or_default());
                own.push_str(piece);
            }
            _ if precedes_option => pending_heading = Some(piece.as_str()),
            _ => {
                pending_heading = None;
                own.push_str(piece);
            }
        }
    }
    let own = own.trim_end();
    let mut text = format!("\n## {}\n\n```text\n{own}\n```\n", help.command);
    if !shared_flags.is_empty() {
        text += &format!("\n[Shared options](#shared-options): {}.\n", shared_flags.join(", "));
    }
    text
}

#[test]
fn a_line_that_ends_in_a_colon_is_left_out_only_as_an_empty_heading() {
    let command = Command::new("floor").about("The last line is `floor:\nPASS`");
    let text = section(&helps("floor", &command)[0], &[]);
    assert!(text.contains("The last line is `floor:\nPASS`"), "{text}");
    assert!(!text.contains("Options:"), "{text}");
    let command = command.arg(clap::Arg::new("pairs").long("pairs"));
    let text = section(&helps("floor", &command)[0], &[]);
    assert!(text.contains("Options:\n      --pairs"), "{text}");
}

#[test]
fn a_list_of_examples_is_left_out_but_the_notes_after_it_stay() {
    let command = Command::new("floor").after_help("Examples:\n  ackmark floor\n\nIt needs fio.");
    let text = section(&helps("floor", &command)[0], &[]);
    assert!(!text.contains("Examples:") && !text.contains("ackmark floor"), "{text}");
    assert!(text.contains("It needs fio."), "{text}");
}

#[test]
fn the_reference_has_the_help_of_every_command() {
    let mut command = super::help::grouped(super::command());
    command.build();
    let helps = helps("ackmark", &command);
    let shared = shared_options(&helps);
    let sections: String = helps.iter().map(|help| section(help, &shared)).collect();
    let page = format!(
        "# Commands\n\nThis page is generated from each command's `--help`.\n{sections}\n\
         ## Shared options\n\n```text\n{}\n```\n",
        shared.join("\n\n")
    );
    expect_test::expect_file![concat!(env!("CARGO_MANIFEST_DIR"), "/docs/reference/commands.md")]
        .assert_eq(&page);
}
