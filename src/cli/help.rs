//! The layout of `ackmark --help`: commands grouped by task, the three main ones first.

use clap::Command;

/// The title of each group in `ackmark --help`, with its space-separated commands.
const GROUPS: [(&str, &str); 7] = [
    ("Main commands", "survey isr-cost gate"),
    ("Run your own load", "run drive workloads"),
    ("Analyse results", "report compare trend pack"),
    ("Measure a disk or a component", "probe bench-floor bench-controller"),
    (
        "Run and administer a cluster",
        "cluster broker controller peer topics brokers groups quorum elect-leaders \
         reassign-partitions features",
    ),
    ("Test correctness under faults", "simulate torture"),
    ("Set up Kafka, an editor or a shell", "fetch-kafka schema completions man"),
];

const TEMPLATE: &str = "\
{about-with-newline}
{usage-heading} {usage}

{before-help}Options:
{options}{after-help}";

/// Returns `command` with a help text that lists its subcommands in groups. Of
/// [`super::AFTER_HELP`], the text keeps only the first examples and the exit statuses, since each
/// subcommand's help has its own examples.
pub(super) fn grouped(command: Command) -> Command {
    let sections = GROUPS.map(|(title, names)| {
        section(title, names.split(' ').filter_map(|name| command.find_subcommand(name)))
    });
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
    fn every_command_is_in_one_group_and_the_main_ones_come_first() {
        let command = crate::cli::command();
        let visible = command.get_subcommands().filter(|member| !member.is_hide_set());
        let mut visible: Vec<&str> = visible.map(Command::get_name).collect();
        let mut listed: Vec<&str> = GROUPS.iter().flat_map(|(_, names)| names.split(' ')).collect();
        assert_eq!(listed[..3], ["survey", "isr-cost", "gate"]);
        let help = grouped(command.clone()).render_help().to_string();
        let places: Vec<_> =
            listed.iter().map(|name| help.find(&format!("\n  {name}  "))).collect();
        assert!(places[0].is_some() && places.is_sorted(), "{help}");
        visible.sort_unstable();
        listed.sort_unstable();
        assert_eq!(listed, visible);
    }
}
