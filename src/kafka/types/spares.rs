//! Empty lists kept for their capacity, so that the request path does not allocate.

const LISTS_MAX: usize = 4096;
const CAPACITY_MAX: usize = 256;

/// A bounded stack of empty lists.
#[derive(Debug)]
pub(crate) struct Spares<T>(Vec<Vec<T>>);

impl<T> Default for Spares<T> {
    fn default() -> Spares<T> {
        Spares(Vec::new())
    }
}

impl<T> Spares<T> {
    pub(crate) fn take(&mut self) -> Vec<T> {
        self.0.pop().unwrap_or_default()
    }

    /// Drops the elements of `list` and keeps its memory.
    pub(crate) fn put(&mut self, mut list: Vec<T>) {
        if (1..=CAPACITY_MAX).contains(&list.capacity()) && self.0.len() < LISTS_MAX {
            list.clear();
            self.0.push(list);
        }
    }

    /// Takes back the memory of `list` if it has no elements.
    pub(crate) fn reclaim_if_empty(&mut self, list: &mut Vec<T>) {
        if list.is_empty() {
            self.put(std::mem::take(list));
        }
    }
}
