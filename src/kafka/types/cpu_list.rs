//! Lists of CPUs as the kernel and `taskset` write them: `0-3,8`.

/// Parses a CPU list. Items that are neither a number nor a range are skipped.
pub(crate) fn parse(list: &str) -> Vec<usize> {
    let range = |text: &str| {
        let (first, last) = text.split_once('-').unwrap_or((text, text));
        Some(first.parse::<u16>().ok()?..=last.parse().ok()?)
    };
    list.trim().split(',').filter_map(range).flatten().map(usize::from).collect()
}

pub(crate) fn show(cpus: &[usize]) -> String {
    let mut cpus = cpus.to_vec();
    cpus.sort_unstable();
    cpus.dedup();
    let range = |run: &[usize]| match run {
        [first, .., last] => format!("{first}-{last}"),
        _ => run[0].to_string(),
    };
    cpus.chunk_by(|one, next| one + 1 == *next).map(range).collect::<Vec<_>>().join(",")
}
