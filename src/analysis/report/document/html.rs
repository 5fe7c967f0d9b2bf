//! Lays out blocks as one HTML page, which runs no script and loads nothing.

use askama::Template;

use super::table::{Bar, Entry, Kind, MISSING, Table};
use super::{Block, Picture, Section};
use crate::analysis::report::html::chart::percent;
use crate::analysis::report::html::paint;

/// The length in bytes above which a table entry's text may wrap. Such an entry keeps a readable
/// minimum width.
const SHORT_TEXT_BYTES_MAX: usize = 24;

/// The template of an HTML report. Both fields hold markup that is already escaped.
#[derive(Template)]
#[template(path = "document.html")]
struct Page {
    title: String,
    body: String,
}

/// Renders a whole HTML page, with `title` as its first heading.
pub(crate) fn page(title: &str, blocks: &[Block]) -> String {
    Page { title: escaped(title), body: plain("h1", "", title) + &fragment(blocks, 2) }.to_string()
}

/// Renders a whole HTML page whose `blocks` have their own top-level headings, as an [`article`]
/// does.
pub(crate) fn page_of_articles(title: &str, blocks: &[Block]) -> String {
    Page { title: escaped(title), body: fragment(blocks, 2) }.to_string()
}

/// Renders one run's report as markup for [`Block::Html`]. The JSON pointers of its table entries
/// refer to the file `source`.
pub(crate) fn article(id: &str, source: &str, title: &str, blocks: &[Block]) -> String {
    let content = plain("h1", "", title) + &fragment(blocks, 2);
    element("article", &[("class", "run"), ("id", id), ("data-run", source)], &content)
}

/// Renders `blocks` as markup. The outermost sections get the heading level `level`, such as 2 for
/// `h2`.
fn fragment(blocks: &[Block], level: usize) -> String {
    blocks.iter().filter(|item| !item.is_empty()).map(|item| block(item, level) + "\n").collect()
}

fn block(block: &Block, level: usize) -> String {
    match block {
        Block::Section(inner) => section(inner, level),
        Block::Headline(text) => plain("p", "headline", text),
        Block::Paragraph(text) => plain("p", "", text),
        Block::Note(text) => plain("p", "note", text),
        Block::Labelled(items) => {
            let item = |(label, text): &(String, String)| {
                format!("<div><dt>{}</dt><dd>{}</dd></div>", escaped(label), escaped(text))
            };
            element("dl", &[], &items.iter().map(item).collect::<String>())
        }
        Block::List(items) => list("", items),
        Block::Warnings(items) => list("notes", items),
        Block::Verbatim(text) => element("pre", &[("tabindex", "0")], &escaped(text)),
        Block::Links(links) => {
            let links: Vec<_> = links.iter().map(|(id, text)| link(id, &escaped(text))).collect();
            element("nav", &[], &links.join(" "))
        }
        Block::Legend(keys) => legend(keys),
        Block::Table(inner) => table(inner),
        Block::Picture(inner) => picture(inner),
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

fn list(class: &str, items: &[String]) -> String {
    let items: String = items.iter().map(|item| plain("li", "", item)).collect();
    element("ul", &[("class", class)], &items)
}

fn link(id: &str, markup: &str) -> String {
    element("a", &[("href", &format!("#{id}"))], markup)
}

fn picture(picture: &Picture) -> String {
    let caption = plain("figcaption", "", &picture.title);
    format!("<figure>{caption}{}{}</figure>", picture.chart, legend(&picture.legend))
}

fn legend(keys: &[(String, String)]) -> String {
    let key = |(classes, name): &(String, String)| {
        element("span", &[], &(paint::symbol(classes) + &escaped(name)))
    };
    element("p", &[("class", "legend")], &keys.iter().map(key).collect::<Vec<_>>().join(" "))
}

fn table(table: &Table) -> String {
    // The first row's JSON pointer (its location in `result.json`) is not repeated on the rows that
    // share it, which keeps large pages small.
    let shared = table.rows.first().map_or("", |row| row.at.as_str());
    let mut rows = String::new();
    for (index, row) in table.rows.iter().enumerate() {
        if let Some(heading) = table.heading_above(index) {
            let span = table.columns.len().to_string();
            let cell = element("th", &[("class", "across"), ("colspan", &span)], &escaped(heading));
            rows += &element("tr", &[], &cell);
        }
        let cells =
            row.entries.iter().zip(&table.columns).map(|(entry, column)| cell(entry, column.kind));
        let at = if row.at == shared { "" } else { row.at.as_str() };
        rows += &element("tr", &[("data-at", at)], &cells.into_iter().collect::<String>());
    }
    let grid =
        element("table", &[("data-at", shared)], &(head(table) + &element("tbody", &[], &rows)));
    let label = if table.title.is_empty() { "table" } else { table.title.as_str() };
    let scrolling =
        [("class", "scroll"), ("tabindex", "0"), ("role", "region"), ("aria-label", label)];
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
        rows += &element("tr", &[("class", "groups")], &groups.into_iter().collect::<String>());
    }
    if table.columns.iter().any(|column| !column.heading.is_empty()) {
        let headings = table.columns.iter().map(|column| {
            let class = if column.kind == Kind::Number { "" } else { "t" };
            element("th", &[("class", class)], &escaped(&column.heading).replace('\n', "<br>"))
        });
        rows += &element("tr", &[], &headings.into_iter().collect::<String>());
    }
    if rows.is_empty() { rows } else { element("thead", &[], &rows) }
}

fn cell(entry: &Entry, kind: Kind) -> String {
    let mut content = if entry.text == MISSING { "–".to_owned() } else { escaped(&entry.text) };
    if let Some(number) = content.strip_suffix(" us").filter(|_| kind == Kind::Number) {
        content = format!("{number} µs");
    }
    if !entry.link.is_empty() {
        content = link(&entry.link, &content);
    }
    if !entry.swatch.is_empty() {
        content = paint::symbol(&entry.swatch) + &content;
    }
    if !entry.aside.is_empty() {
        content += &format!(" {}", plain("span", "aside", &entry.aside));
    }
    content.extend(entry.bar.as_ref().map(bar));
    let (path, value) = entry.source.clone().unwrap_or_default();
    let name = if kind == Kind::Label { "th" } else { "td" };
    let class = match kind {
        _ if matches!(entry.bar, Some(Bar::Stacked(_) | Bar::Span { .. })) => "bar",
        Kind::Label | Kind::Words if entry.text.len() > SHORT_TEXT_BYTES_MAX => "t long",
        Kind::Words => "t",
        Kind::Label | Kind::Number => "",
    };
    let attributes: [(&str, &str); 4] =
        [("class", class), ("data-of", &path), ("data-value", &value), ("title", &entry.hint)];
    element(name, &attributes, &content)
}

fn bar(bar: &Bar) -> String {
    let shapes = match bar {
        Bar::Range { value, low, high } => return gauge(*value, *low, *high),
        Bar::Stacked(parts) => {
            let mut end = 0.0;
            let parts = parts.iter().map(|(classes, width)| {
                let start = end;
                end += width;
                segment(classes, start, *width)
            });
            parts.collect()
        }
        Bar::Span { class, start, width } => segment(class, *start, *width),
    };
    format!(r#"<svg height="14">{shapes}</svg>"#)
}

/// Renders a bar of the length `value`, with a line from `low` to `high`.
fn gauge(value: f64, low: f64, high: f64) -> String {
    let (bar, low, high) = (segment("k1", 0.0, value), length(low), length(high));
    let range =
        format!(r#"<line x1="{low}" x2="{high}" y1="50%" y2="50%" stroke="currentColor"/>"#);
    format!(r#"<svg class="gauge" display="block" width="96" height="9">{bar}{range}</svg>"#)
}

/// Renders a part of a bar. `start` and `width` are fractions of the bar's box.
fn segment(classes: &str, start: f64, width: f64) -> String {
    let (class, fill) = (escaped(classes), paint::colour(classes));
    let (x, width) = (length(start), length(width));
    format!(r#"<rect class="{class}" fill="{fill}" x="{x}" width="{width}" height="14"/>"#)
}

fn length(fraction: f64) -> String {
    percent(fraction.clamp(0.0, 1.0))
}

/// Renders an element around the escaped `text`, or nothing if `text` is empty.
fn plain(name: &str, class: &str, text: &str) -> String {
    if text.is_empty() { String::new() } else { element(name, &[("class", class)], &escaped(text)) }
}

/// Renders an element around `markup`. Attributes with an empty value are left out.
fn element(name: &str, attributes: &[(&str, &str)], markup: &str) -> String {
    let given = attributes.iter().filter(|(_, value)| !value.is_empty());
    let given: String =
        given.map(|(key, value)| format!(" {key}=\"{}\"", escaped(value))).collect();
    format!("<{name}{given}>{markup}</{name}>")
}

/// Escapes `text` for use as an element's content or as a quoted attribute's value.
pub(crate) fn escaped(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;").replace('"', "&quot;")
}
