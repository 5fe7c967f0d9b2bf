//! A list that grows without moving its items.
//!
//! A `Vec` that doubles copies megabytes into untouched memory in one call, which stalls a thread
//! that is measuring for tens of milliseconds.

const CHUNK_ITEMS: usize = 1_024;

#[derive(Clone, Debug)]
pub(crate) struct Chunked<T> {
    chunks: Vec<Vec<T>>,
}

impl<T> Chunked<T> {
    pub(crate) fn push(&mut self, item: T) {
        match self.chunks.last_mut() {
            Some(chunk) if chunk.len() < CHUNK_ITEMS => chunk.push(item),
            _ => {
                let mut chunk = Vec::with_capacity(CHUNK_ITEMS);
                chunk.push(item);
                self.chunks.push(chunk);
            }
        }
    }

    pub(crate) fn append(&mut self, other: Chunked<T>) {
        self.chunks.extend(other.chunks);
    }

    pub(crate) fn into_vec(self) -> Vec<T> {
        let mut items = Vec::with_capacity(self.chunks.iter().map(Vec::len).sum());
        self.chunks.into_iter().for_each(|chunk| items.extend(chunk));
        items
    }
}

impl<T> Default for Chunked<T> {
    fn default() -> Chunked<T> {
        Chunked { chunks: Vec::new() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn items_keep_their_order_and_address() {
        let mut list = Chunked::default();
        list.push(0);
        let first = list.chunks[0].as_ptr();
        (1..5_000).for_each(|item| list.push(item));
        assert_eq!(list.chunks[0].as_ptr(), first);
        assert_eq!(list.into_vec(), (0..5_000).collect::<Vec<_>>());
    }
}
