//! Sorting and collecting that compile to little code, for use off the hot path.
//!
//! The standard library instantiates a whole sort for every comparison closure, and for every
//! iterator that is collected into a B-tree. Here all sorts share one instantiation, at the price
//! of two allocations and a dynamic call per comparison.

use std::cmp::Ordering;

/// Stable sorts with the same results as the slice's own.
pub(crate) trait ColdSort<T> {
    fn cold_sort_by(&mut self, compare: impl Fn(&T, &T) -> Ordering);

    fn cold_sort_by_key<K: Ord>(&mut self, key: impl Fn(&T) -> K) {
        self.cold_sort_by(|a, b| key(a).cmp(&key(b)));
    }
}

impl<T> ColdSort<T> for [T] {
    fn cold_sort_by(&mut self, compare: impl Fn(&T, &T) -> Ordering) {
        let mut sources = sorted_indexes(self.len(), &|a, b| compare(&self[a], &self[b]));
        // Rotate each cycle of the permutation, marking the finished positions as fixed points.
        for start in 0..self.len() {
            let mut position = start;
            while sources[position] != start {
                self.swap(position, sources[position]);
                position = std::mem::replace(&mut sources[position], position);
            }
            sources[position] = position;
        }
    }
}

#[inline(never)]
fn sorted_indexes(length: usize, compare: &dyn Fn(usize, usize) -> Ordering) -> Vec<usize> {
    let mut indexes: Vec<_> = (0..length).collect();
    indexes.sort_by(|a, b| compare(*a, *b));
    indexes
}

pub(crate) trait ColdCollect: Iterator + Sized {
    /// Fills a B-tree by insertion. The `FromIterator` bound only guides type inference.
    fn cold_collect<C: Default + Extend<Self::Item> + FromIterator<Self::Item>>(self) -> C {
        let mut collection = C::default();
        collection.extend(self);
        collection
    }
}

impl<I: Iterator> ColdCollect for I {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_short_list_is_ordered_as_by_the_stable_sort() {
        for length in 0..=5 {
            for digits in 0..5_u32.pow(length) {
                let item = |place| (digits / 5_u32.pow(place) % 5, place);
                let mut cold: Vec<_> = (0..length).map(item).collect();
                let mut expected = cold.clone();
                cold.cold_sort_by_key(|(key, _)| *key);
                expected.sort_by_key(|(key, _)| *key);
                assert_eq!(cold, expected);
            }
        }
    }
}
