//! Generates `docs/reference/commands.md`; `UPDATE_EXPECT=1` rewrites it.

use clap::Command;

/// Returns a Markdown section with the help of `command`, followed by one for each visible
/// subcommand.
fn sections(name: &str, command: &Command) -> String {
    let help = command.clone().term_width(100).render_long_help().to_string();
    let help = help.trim_end().lines().map(str::trim_end).collect::<Vec<_>>().join("\n");
    let mut text = format!("\n## {name}\n\n```text\n{help}\n```\n");
    for inner in
        command.get_subcommands().filter(|inner| !inner.is_hide_set() && inner.get_name() != "help")
    {
        text += &sections(&format!("{name} {}", inner.get_name()), inner);
    }
    text
}

#[test]
fn the_reference_has_the_help_of_every_command() {
    let mut command = super::command();
    command.build();
    let sections = sections("ackmark", &command);
    let page = format!("# Commands\n\nGenerated from each command's `--help`.\n{sections}");
    expect_test::expect_file![concat!(env!("CARGO_MANIFEST_DIR"), "/docs/reference/commands.md")]
        .assert_eq(&page);
}
