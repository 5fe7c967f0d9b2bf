//! Generates `docs/reference/commands.md`; `UPDATE_EXPECT=1` rewrites it.

#[test]
fn the_reference_lists_every_command() {
    let help = super::help::grouped(super::command()).term_width(100).render_long_help();
    let help: String =
        help.to_string().lines().map(|line| line.trim_end().to_owned() + "\n").collect();
    let page = format!(
        "# Commands\n\nThis page is generated from `ackmark --help`. Each command's arguments, flags and \
         defaults are in `ackmark help COMMAND`, and in the manual pages that `ackmark man` \
         writes.\n\n```text\n{help}```\n"
    );
    expect_test::expect_file![concat!(env!("CARGO_MANIFEST_DIR"), "/docs/reference/commands.md")]
        .assert_eq(&page);
}
