//! The document model of the reports, which separates their content from its rendering.
//!
//! A topic returns [`Block`]s. [`text()`] lays them out for a terminal, and [`page`] as an HTML
//! report. All strings are plain text, which the renderers wrap and escape. Both leave out empty
//! blocks, so a topic need not check whether it has anything to say.

mod html;
mod table;
#[cfg(test)]
mod tests;
mod text;

pub(crate) use self::html::{article, escaped, page, page_of_articles};
pub(crate) use self::table::{Bar, Entry, Table};
pub(crate) use self::text::{UNLIMITED, WIDTH, text};
use super::html::chart::Chart;

#[derive(Debug)]
pub(crate) enum Block {
    Section(Section),
    /// The main finding, which the HTML report prints in large type.
    Headline(String),
    Paragraph(String),
    /// A legend or a note on the method, which the HTML report prints in small type.
    Note(String),
    /// Paragraphs that each stand beside a label.
    Labelled(Vec<(String, String)>),
    List(Vec<String>),
    Warnings(Vec<String>),
    /// Lines that are never wrapped, such as those that scripts read.
    Verbatim(String),
    /// Links to sections, each with the section's id and the link's text. They appear only in HTML.
    Links(Vec<(String, String)>),
    /// The legend of a table's bars, in the form of [`Picture::legend`]. It appears only in HTML.
    Legend(Vec<(String, String)>),
    Table(Table),
    /// A chart, which appears only in HTML.
    Picture(Box<Picture>),
    /// Blocks that the HTML report shows side by side in a wide window.
    Gallery(Vec<Block>),
    /// Markup that a template has already escaped. It appears only in HTML.
    Html(String),
}

/// Blocks that belong together. A terminal shows them without blank lines between them.
#[derive(Debug, Default)]
pub(crate) struct Section {
    pub(crate) title: String,
    /// The section's anchor in the HTML report.
    pub(crate) id: String,
    pub(crate) fold: Option<Fold>,
    pub(crate) blocks: Vec<Block>,
}

/// Makes a section collapsible in the HTML report.
#[derive(Debug, Default)]
pub(crate) struct Fold {
    pub(crate) is_open: bool,
    /// A short summary that stays visible beside the title while the section is collapsed.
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

    /// Returns a section without a title.
    pub(crate) fn group(blocks: Vec<Block>) -> Block {
        Block::section("", blocks)
    }

    /// Returns a section that the HTML report shows collapsed.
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
