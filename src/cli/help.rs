//! The layout of `ackmark --help`: commands in groups, the most used first.

use clap::Command;

/// The title of each group in `ackmark --help`, with its space-separated commands.
const GROUPS: [(&str, &str); 6] = [
    ("Commands", "survey isr-cost run drive report compare"),
    ("Track performance in CI", "gate trend"),
    ("Workloads and results", "workloads schema pack model"),
    ("Measure a disk or a component", "probe bench-floor bench-controller"),
    (
        "Run and administer a cluster",
        "cluster broker controller peer topics brokers groups quorum elect-leaders \
         reassign-partitions features",
    ),
    ("Test correctness under faults", "simulate torture"),
];
/// The heading of the commands that no group lists.
const LAST_GROUP: &str = "Other commands";

const TEMPLATE: &str = "\
{about-with-newline}
{usage-heading} {usage}

{before-help}Options:
{options}{after-help}";

/// Returns `command` with a help text that lists its subcommands in groups. Of
/// [`super::AFTER_HELP`], the text keeps only the first examples and the exit statuses, since each
/// subcommand's help has its own examples.
pub(super) fn grouped(command: Command) -> Command {
    let visible = || command.get_subcommands().filter(|member| !member.is_hide_set());
    let mut sections = Vec::new();
    for (title, names) in GROUPS {
        let members = names.split(' ').filter_map(|name| command.find_subcommand(name));
        sections.push(section(title, members));
    }
    let listed = || GROUPS.iter().flat_map(|(_, names)| names.split(' '));
    let others = visible().filter(|member| listed().all(|name| name != member.get_name()));
    sections.push(section(LAST_GROUP, others));
    let mut paragraphs = super::AFTER_HELP.split("\n\n");
    let more = "`ackmark help COMMAND` shows a command's options and examples.";
    let after = [paragraphs.next(), Some(more), paragraphs.last()];
    let after = after.into_iter().flatten().collect::<Vec<_>>().join("\n\n");
    command.help_template(TEMPLATE).before_help(sections.join("\n\n")).after_help(after)
}

fn section<'a>(title: &str, members: impl Iterator<Item = &'a Command>) -> String {
    let summaries = members.enumerate().map(|(order, member)| member.clone().display_order(order));
    let mut list = Command::new("ackmark")
        .subcommands(summaries)
        .disable_help_subcommand(true)
        .max_term_width(100)
        .help_template("{all-args}")
        .disable_help_flag(true);
    let text = list.render_help().to_string();
    // Replace the first line, which is clap's own heading, with `title`.
    format!("{title}:\n{}", text.split_once('\n').unwrap_or_default().1.trim_end())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_command_is_listed_once_and_an_ungrouped_one_comes_last() {
        let command = crate::cli::command().subcommand(Command::new("novel").about("New"));
        let help = grouped(command.clone()).render_help().to_string();
        for subcommand in command.get_subcommands() {
            let count = help.matches(&format!("\n  {}  ", subcommand.get_name())).count();
            assert_eq!(count, usize::from(!subcommand.is_hide_set()), "{subcommand}: {help}");
        }
        assert!(help.contains("Commands:\n  survey "), "{help}");
        assert!(help.split_once(LAST_GROUP).unwrap().1.contains("novel"), "{help}");
    }
}
