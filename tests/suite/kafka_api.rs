//! `docs/reference/kafka-api.md` lists the served APIs; `UPDATE_EXPECT=1` rewrites the table.

use std::fmt::Write;
use std::path::Path;

use ackmark::internals::wire::{ApiKey, Listener};
use expect_test::expect_file;

const BEGIN: &str = "<!-- apis -->\n";
const END: &str = "<!-- end of apis -->";

fn table() -> String {
    let mut table = "| API | key | brokers | controllers |\n|---|---|---|---|\n".to_owned();
    for &api in ApiKey::ALL {
        let ranges = [Listener::Broker, Listener::Controller].map(|it| api.advertised_range(it));
        if ranges == [None, None] {
            continue;
        }
        let [brokers, controllers] = ranges.map(|range| {
            range.map_or("–".to_owned(), |range| match range.min == range.max {
                true => range.min.to_string(),
                false => format!("{} to {}", range.min, range.max),
            })
        });
        let _ = writeln!(table, "| {api} | {} | {brokers} | {controllers} |", api.code());
    }
    table
}

#[test]
fn the_page_lists_what_is_served() {
    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("docs/reference/kafka-api.md");
    let page = std::fs::read_to_string(&file).expect("the page");
    let (before, rest) = page.split_once(BEGIN).expect("where the table begins");
    let (_, after) = rest.split_once(END).expect("where it ends");
    expect_file![file].assert_eq(&format!("{before}{BEGIN}{}{END}{after}", table()));
}
