//! Finds the known key that a misspelt one probably means.

/// The number of letters of the shorter key for which one edit is allowed, so that short words do
/// not resemble every short key.
const LETTERS_PER_EDIT: usize = 3;

/// Returns the candidate whose spelling is closest to `written`, if it is at most `edits_max` edits
/// away. Each of `candidates` is a spelling and what it stands for. Among equally close candidates,
/// the first is chosen.
///
/// An edit inserts, removes or replaces a letter, or swaps two neighbouring letters.
pub(crate) fn nearest<T>(
    written: &str,
    candidates: impl IntoIterator<Item = (impl AsRef<str>, T)>,
    edits_max: usize,
) -> Option<T> {
    let close = candidates.into_iter().filter_map(|(known, candidate)| {
        Some((edits(written, known.as_ref(), edits_max)?, candidate))
    });
    close.min_by_key(|(count, _)| *count).map(|(_, candidate)| candidate)
}

/// Returns the number of edits from `written` to `known`, unless it is too high for a typo.
fn edits(written: &str, known: &str, edits_max: usize) -> Option<usize> {
    let limit = edits_max.min(written.len().min(known.len()) / LETTERS_PER_EDIT);
    // Comparing the lengths first bounds the work for a very long key.
    if written.len().abs_diff(known.len()) > limit {
        return None;
    }
    let distance = strsim::osa_distance(written, known);
    (distance <= limit).then_some(distance)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_closest_key_within_the_limit_is_found() {
        let keys = ["acks", "log.dirs", "log.dir", "linger.ms", "linger.us"];
        for (written, edits_max, expected) in [
            ("akcs", 3, Some("acks")),
            ("arms", 3, None),
            ("log.dor", 3, Some("log.dir")),
            ("linger.ns", 3, Some("linger.ms")),
            ("lingre.m", 2, Some("linger.ms")),
            ("lingre.m", 1, None),
            ("", 3, None),
        ] {
            assert_eq!(nearest(written, keys.map(|key| (key, key)), edits_max), expected);
        }
    }
}
