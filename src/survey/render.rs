//! A summary as one screen of text.

use super::summary::{Summary, Table};
use crate::report::document::{self, Block};

const WIDTH: usize = 100;

pub(crate) fn screen(summary: &Summary) -> String {
    let heading = [&summary.host, &summary.setup, &summary.uncertainty];
    let mut blocks = vec![Block::group(heading.map(Block::note).into())];
    for (number, section) in (1..).zip(&summary.sections) {
        let mut body = Vec::from_iter(section.answers.iter().map(Block::paragraph));
        body.extend(section.tables.iter().filter(|it| it.on_screen).map(Table::block));
        blocks.push(Block::section(format!("{number}. {}", section.question), body));
    }
    blocks.push(Block::Warnings(summary.cautions.clone()));
    blocks.push(Block::paragraph(&summary.conclusion));
    document::text(&blocks, WIDTH)
}

/// The tables and methods that [`screen`] leaves out.
pub(crate) fn details(summary: &Summary) -> String {
    let mut blocks = Vec::new();
    for (number, section) in (1..).zip(&summary.sections).filter(|(_, it)| !it.method.is_empty()) {
        let tables = section.tables.iter().filter(|it| !it.on_screen).map(Table::block);
        let body = tables.chain([Block::note(&section.method)]).collect();
        blocks.push(Block::section(format!("Details of question {number}"), body));
    }
    document::text(&blocks, WIDTH)
}

/// Lines after the first are indented by the width of `prefix`.
pub(super) fn wrapped(prefix: &str, text: &str) -> String {
    document::hanging(prefix, text, WIDTH)
}
