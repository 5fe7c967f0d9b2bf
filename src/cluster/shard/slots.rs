//! A generational slab. Each key includes a generation, so looking up the key of a removed entry
//! returns `None` even if its index was reused.

/// The key of one entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Slot {
    index: u32,
    generation: u32,
}

impl Slot {
    /// Returns the entry's index in the slab. Indexes stay small, because they are reused after
    /// removal.
    pub(super) fn index(self) -> u32 {
        self.index
    }
}

/// A slab of values, each stored with the generation of its index.
pub(super) struct Slots<T> {
    entries: Vec<(u32, Option<T>)>,
    free: Vec<u32>,
}

impl<T> Default for Slots<T> {
    fn default() -> Slots<T> {
        Slots { entries: Vec::new(), free: Vec::new() }
    }
}

impl<T> Slots<T> {
    pub(super) fn insert(&mut self, make: impl FnOnce(Slot) -> T) -> Slot {
        let index = self.free.pop().unwrap_or_else(|| {
            self.entries.push((0, None));
            self.entries.len() as u32 - 1
        });
        let entry = &mut self.entries[index as usize];
        let slot = Slot { index, generation: entry.0 };
        entry.1 = Some(make(slot));
        slot
    }

    pub(super) fn get(&self, slot: Slot) -> Option<&T> {
        let (generation, value) = self.entries.get(slot.index as usize)?;
        value.as_ref().filter(|_| *generation == slot.generation)
    }

    pub(super) fn get_mut(&mut self, slot: Slot) -> Option<&mut T> {
        let (generation, value) = self.entries.get_mut(slot.index as usize)?;
        value.as_mut().filter(|_| *generation == slot.generation)
    }

    /// The key of the entry that is at `index` now.
    pub(super) fn at(&self, index: u32) -> Option<Slot> {
        let (generation, value) = self.entries.get(index as usize)?;
        value.as_ref().map(|_| Slot { index, generation: *generation })
    }

    pub(super) fn remove(&mut self, slot: Slot) -> Option<T> {
        self.get(slot)?;
        let (generation, value) = &mut self.entries[slot.index as usize];
        *generation = generation.wrapping_add(1);
        self.free.push(slot.index);
        value.take()
    }

    /// The keys of all entries.
    pub(super) fn all(&self) -> Vec<Slot> {
        (0..self.entries.len()).filter_map(|index| self.at(index as u32)).collect()
    }

    pub(super) fn values(&self) -> impl Iterator<Item = &T> {
        self.entries.iter().filter_map(|(_, value)| value.as_ref())
    }

    pub(super) fn values_mut(&mut self) -> impl Iterator<Item = &mut T> {
        self.entries.iter_mut().filter_map(|(_, value)| value.as_mut())
    }

    /// Consumes the slab and returns its values in index order.
    pub(super) fn into_values(self) -> impl Iterator<Item = T> {
        self.entries.into_iter().filter_map(|(_, value)| value)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reused_index_has_another_key() {
        let mut slots = Slots::default();
        let first = slots.insert(|_| 'a');
        let other = slots.insert(|_| 'b');
        assert_eq!(slots.remove(first), Some('a'));
        let second = slots.insert(|_| 'c');
        assert_eq!(second.index(), first.index());
        assert_eq!(
            (slots.get(first), slots.get(second), slots.get(other)),
            (None, Some(&'c'), Some(&'b'))
        );
        assert_eq!((slots.remove(first), slots.get_mut(first)), (None, None));
        assert_eq!(slots.all(), [second, other]);
    }
}
