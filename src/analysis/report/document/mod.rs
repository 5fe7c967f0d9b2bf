//! What a report says, apart from how it is shown.
//!
//! A topic returns [`Block`]s. [`text()`] lays them out for a terminal, and [`page`] as an HTML page.
//! All strings are plain text, which the renderers wrap and escape. Both leave out empty blocks, so
//! a topic need not check whether it has anything to say.

mod html;
mod table;
#[cfg(test)]
mod tests;
mod text;

pub(crate) use self::html::{article, page, page_of_articles};
pub(crate) use self::table::{Bar, Entry, Table};
pub(crate) use self::text::{UNLIMITED, WIDTH, text};
use super::html::chart::Chart;

#[derive(Debug)]
pub(crate) enum Block {
    Section(Section),
    /// The main finding, which a page prints large.
    Headline(String),
    Paragraph(String),
    /// A legend or a method, which a page prints small.
    Note(String),
    /// Paragraphs that each stand beside a label.
    Labelled(Vec<(String, String)>),
    List(Vec<String>),
    Warnings(Vec<String>),
    /// Lines that are never wrapped, such as those that scripts read.
    Verbatim(String),
    /// The id of a section and the text of a link to it. Shown on pages only.
    Links(Vec<(String, String)>),
    /// The key to a table's bars, in the form of [`Picture::legend`]. Shown on pages only.
    Legend(Vec<(String, String)>),
    Table(Table),
    /// Shown on pages only.
    Picture(Box<Picture>),
    /// Blocks that a wide page shows side by side.
    Gallery(Vec<Block>),
    /// Markup from a template, which has escaped it. Shown on pages only.
    Html(String),
}

/// Blocks that belong together. A terminal shows them without blank lines between them.
#[derive(Debug, Default)]
pub(crate) struct Section {
    pub(crate) title: String,
    /// The anchor on a page.
    pub(crate) id: String,
    pub(crate) fold: Option<Fold>,
    pub(crate) blocks: Vec<Block>,
}

/// Lets the reader of a page open and close a section.
#[derive(Debug, Default)]
pub(crate) struct Fold {
    pub(crate) is_open: bool,
    /// Stays visible beside the title.
    pub(crate) gist: String,
}

#[derive(Debug)]
pub(crate) struct Picture {
    pub(crate) title: String,
    pub(crate) chart: Chart,
    /// The CSS classes and the name of each line. The class `point` or `box` changes its symbol.
    pub(crate) legend: Vec<(String, String)>,
}

impl Block {
    pub(crate) fn section(title: impl Into<String>, blocks: Vec<Block>) -> Block {
        Block::Section(Section { title: title.into(), blocks, ..Section::default() })
    }

    /// A section without a title.
    pub(crate) fn group(blocks: Vec<Block>) -> Block {
        Block::section("", blocks)
    }

    /// A section that a page shows closed.
    pub(crate) fn folded(title: impl Into<String>, blocks: Vec<Block>) -> Block {
        let fold = Some(Fold::default());
        Block::Section(Section { title: title.into(), fold, blocks, ..Section::default() })
    }

    pub(crate) fn paragraph(text: impl Into<String>) -> Block {
        Block::Paragraph(text.into())
    }

    pub(crate) fn note(text: impl Into<String>) -> Block {
        Block::Note(text.into())
    }

    pub(crate) fn is_empty(&self) -> bool {
        match self {
            Block::Section(Section { blocks, .. }) | Block::Gallery(blocks) => {
                blocks.iter().all(Block::is_empty)
            }
            Block::Headline(text)
            | Block::Paragraph(text)
            | Block::Note(text)
            | Block::Verbatim(text)
            | Block::Html(text) => text.is_empty(),
            Block::Labelled(items) | Block::Links(items) | Block::Legend(items) => items.is_empty(),
            Block::List(items) | Block::Warnings(items) => items.is_empty(),
            Block::Table(table) => table.rows.is_empty(),
            Block::Picture(_) => false,
        }
    }
}

impl From<Table> for Block {
    fn from(table: Table) -> Block {
        Block::Table(table)
    }
}

impl From<Picture> for Block {
    fn from(picture: Picture) -> Block {
        Block::Picture(Box::new(picture))
    }
}
