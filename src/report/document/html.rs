//! Lays out blocks as one HTML page, which runs no script and loads nothing.

use askama::Template;

use super::table::{Bar, Entry, Kind, MISSING, Table};
use super::{Block, Picture, Section};
use crate::report::html::chart::percent;

#[derive(Template)]
#[template(path = "document.html")]
struct Page<'a> {
    title: &'a str,
    body: String,
}

/// A whole page, with `title` as its first heading.
pub(crate) fn page(title: &str, blocks: &[Block]) -> String {
    Page { title, body: plain("h1", "", title) + &fragment(blocks, 2) }.to_string()
}

/// The outermost sections get headings of `level`.
fn fragment(blocks: &[Block], level: usize) -> String {
    blocks.iter().filter(|it| !it.is_empty()).map(|it| block(it, level) + "\n").collect()
}

fn block(block: &Block, level: usize) -> String {
    match block {
        Block::Section(it) => section(it, level),
        Block::Headline(text) => plain("p", "headline", text),
        Block::Paragraph(text) => plain("p", "", text),
        Block::Note(text) => plain("p", "note", text),
        Block::Labelled(items) => {
            let item = |(label, text): &(String, String)| {
                format!("<div><dt>{}</dt><dd>{}</dd></div>", escaped(label), escaped(text))
            };
            element("dl", &[], &String::from_iter(items.iter().map(item)))
        }
        Block::Warnings(items) => {
            let items = String::from_iter(items.iter().map(|item| plain("li", "", item)));
            element("ul", &[("class", "notes")], &items)
        }
        Block::Table(it) => table(it),
        Block::Picture(it) => picture(it),
        Block::Gallery(blocks) => element("div", &[("class", "gallery")], &fragment(blocks, level)),
        Block::Html(markup) => markup.clone(),
    }
}

fn section(section: &Section, level: usize) -> String {
    let Section { title, id, fold, blocks } = section;
    let body = fragment(blocks, level + usize::from(!title.is_empty()));
    let Some(fold) = fold else {
        let heading = plain(&format!("h{}", level.min(6)), "", title);
        return element("section", &[("id", id)], &(heading + &body));
    };
    let (title, gist) = (plain("b", "", title), plain("span", "gist", &fold.gist));
    let open = if fold.is_open { "open" } else { "" };
    let content = format!("<summary>{title} {gist}</summary>{body}");
    element("details", &[("class", "cell"), ("id", id), ("open", open)], &content)
}

fn picture(picture: &Picture) -> String {
    let keys = picture.legend.iter().map(|(class, name)| key(class) + &escaped(name));
    let legend = String::from_iter(keys.map(|key| element("span", &[], &key)));
    let caption = plain("figcaption", "", &picture.title);
    format!("<figure>{caption}{}<p class=\"legend\">{legend}</p></figure>", picture.chart)
}

/// A sample of the line or the dots that are drawn with `class`.
fn key(class: &str) -> String {
    let shape = if class.contains("point") { "" } else { "swatch " };
    element("i", &[("class", &format!("{shape}{class}"))], "")
}

fn table(table: &Table) -> String {
    let mut rows = String::new();
    for row in &table.rows {
        let cells =
            row.entries.iter().zip(&table.columns).map(|(it, column)| cell(it, column.kind));
        rows += &element("tr", &[("data-at", &row.at)], &String::from_iter(cells));
    }
    let grid = format!("<table>{}<tbody>{rows}</tbody></table>", head(table));
    let scrolling = [("class", "scroll"), ("role", "group"), ("tabindex", "0")];
    let content = plain("figcaption", "", &table.title)
        + &element("div", &scrolling, &grid)
        + &plain("p", "note", &table.note);
    element("figure", &[("id", &table.id)], &content)
}

fn head(table: &Table) -> String {
    let mut rows = String::new();
    if table.columns.iter().any(|column| !column.group.is_empty()) {
        let groups = table.columns.chunk_by(|a, b| a.group == b.group).map(|columns| {
            element("th", &[("colspan", &columns.len().to_string())], &escaped(&columns[0].group))
        });
        rows += &element("tr", &[("class", "groups")], &String::from_iter(groups));
    }
    if table.columns.iter().any(|column| !column.heading.is_empty()) {
        let headings = table.columns.iter().map(|column| {
            let class = if column.kind == Kind::Number { "" } else { "t" };
            element("th", &[("class", class)], &escaped(&column.heading).replace('\n', " "))
        });
        rows += &element("tr", &[], &String::from_iter(headings));
    }
    element("thead", &[], &rows)
}

fn cell(entry: &Entry, kind: Kind) -> String {
    let mut content = if entry.text == MISSING { "–".to_owned() } else { escaped(&entry.text) };
    if let Some(number) = content.strip_suffix(" us").filter(|_| kind == Kind::Number) {
        content = format!("{number} µs");
    }
    if !entry.link.is_empty() {
        content = element("a", &[("href", &format!("#{}", entry.link))], &content);
    }
    if !entry.swatch.is_empty() {
        content = key(&entry.swatch) + &content;
    }
    if !entry.aside.is_empty() {
        content += &format!(" {}", plain("span", "aside", &entry.aside));
    }
    content.extend(entry.bar.as_ref().map(bar));
    let (path, value) = entry.source.clone().unwrap_or_default();
    let (name, class) = match kind {
        Kind::Label => ("th", ""),
        Kind::Number => ("td", ""),
        Kind::Words => ("td", "t"),
    };
    let attributes: [(&str, &str); 4] =
        [("class", class), ("data-of", &path), ("data-value", &value), ("title", &entry.hint)];
    element(name, &attributes, &content)
}

fn bar(bar: &Bar) -> String {
    let length = |share: &f64| percent(share.clamp(0.0, 1.0));
    match bar {
        Bar::Range { value, low, high } => {
            let [value, low, high] = [value, low, high].map(length);
            format!("<i class=\"gauge\" style=\"--value:{value};--low:{low};--high:{high}\"></i>")
        }
        Bar::Stacked(parts) => {
            let parts = parts.iter().map(|(class, share)| {
                let style = format!("width:{}", length(share));
                element("i", &[("class", class), ("style", &style)], "")
            });
            element("span", &[("class", "bar")], &String::from_iter(parts))
        }
    }
}

/// An element around `text`, or nothing if that is empty.
fn plain(name: &str, class: &str, text: &str) -> String {
    if text.is_empty() { String::new() } else { element(name, &[("class", class)], &escaped(text)) }
}

/// An element around `markup`. Attributes with an empty value are left out.
fn element(name: &str, attributes: &[(&str, &str)], markup: &str) -> String {
    let given = attributes.iter().filter(|(_, value)| !value.is_empty());
    let given = String::from_iter(given.map(|(key, it)| format!(" {key}=\"{}\"", escaped(it))));
    format!("<{name}{given}>{markup}</{name}>")
}

fn escaped(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;").replace('"', "&quot;")
}
