use super::*;

fn latencies() -> [Block; 1] {
    let mut table =
        Table::new(&[""]).group("at 1 MB/s, ms", &["p50", "p90"]).group("busy", &["p50", "p90"]);
    table.push(["page cache", "0.28", "0.35", "0.96", "1.5"]);
    table.push(["fsync", "0.72", "0.94", "7.3"]);
    [table.into()]
}

#[test]
fn column_groups_stand_above_their_columns() {
    let expected = [
        "            at 1 MB/s, ms       busy",
        "                p50   p90   p50  p90",
        "page cache     0.28  0.35  0.96  1.5",
        "fsync          0.72  0.94   7.3",
    ];
    assert_eq!(text(&latencies(), 36).lines().collect::<Vec<_>>(), expected);
    assert!(page("", &latencies()).contains("<th colspan=\"2\">busy<"));
}

#[test]
fn a_wide_table_continues_below_with_its_labels() {
    for width in 25..36 {
        let text = text(&latencies(), width);
        assert!(text.lines().all(|line| line.len() <= width), "{text}");
        assert!(text.ends_with("page cache  0.96  1.5\nfsync        7.3\n"), "{text}");
    }
}

#[test]
fn words_in_a_table_wrap_within_their_column() {
    let mut table = Table::new(&[]).numbers(&["took"]).words(&["cause"]);
    table.push(["67 ms", "the flush of a segment that had rolled"]);
    let expected = " took  cause\n67 ms  the flush of a segment\n       that had rolled\n";
    assert_eq!(text(&[table.into()], 32), expected);
}

#[test]
fn labelled_paragraphs_hang_and_numbers_keep_their_units() {
    let items = [("Drive", "writes 1,430 MB/s, unsynced"), ("Stalls", "none")];
    let block = Block::Labelled(items.map(|(label, text)| (label.into(), text.into())).into());
    let expected = "Drive   writes\n        1,430 MB/s,\n        unsynced\nStalls  none\n";
    assert_eq!(text(&[block], 22), expected);
}

#[test]
fn a_section_with_nothing_to_say_is_left_out() {
    let table = Table::new(&["absent"]).with_note("absent");
    let empty = Block::section("absent", vec![table.into(), Block::Warnings(Vec::new())]);
    let blocks = [Block::paragraph("a"), empty, Block::paragraph("b")];
    assert_eq!(text(&blocks, 80), "a\n\nb\n");
    assert!(!page("", &blocks).contains("absent"));
}

#[test]
fn no_text_becomes_markup() {
    let markup = "\"><script>";
    let own = || markup.to_owned();
    let mut table = Table::new(&[markup])
        .group(markup, &[markup])
        .titled(markup)
        .with_note(markup)
        .with_id(markup);
    let label = Entry { aside: own(), hint: own(), link: own(), swatch: own(), ..markup.into() };
    table.push_at(own(), vec![label, Entry::stored(own(), markup, markup)]);
    let lists = vec![Block::Labelled(vec![(own(), own())]), Block::Warnings(vec![own()])];
    let blocks = [
        Block::section(markup, vec![table.into(), Block::note(markup)]),
        Block::folded(markup, lists),
    ];
    let page = page(markup, &blocks);
    assert!(!page.contains("<script") && !page.contains("\"&gt;"), "{page}");
}
