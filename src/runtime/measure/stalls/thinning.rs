//! Keeps a bounded, evenly spaced sample of a sequence of unknown length.

#[derive(Debug, Default)]
pub(crate) struct Thinning {
    offered: u64,
    halvings: u32,
}

impl Thinning {
    /// Adds every n-th offered `item` to `kept`, where n starts at 1. Once `kept` holds `most`
    /// items, every second one is dropped and n doubles.
    pub(crate) fn offer<T>(&mut self, item: T, kept: &mut Vec<T>, most: usize) {
        if self.offered.trailing_zeros() >= self.halvings {
            kept.push(item);
            if kept.len() >= most {
                let mut stays = false;
                kept.retain(|_| {
                    stays = !stays;
                    stays
                });
                self.halvings += 1;
            }
        }
        self.offered += 1;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_sample_is_bounded_and_spans_the_sequence() {
        let (mut thinning, mut kept) = (Thinning::default(), Vec::new());
        (0..100).for_each(|item| thinning.offer(item, &mut kept, 8));
        assert_eq!(kept, [0, 16, 32, 48, 64, 80, 96]);
    }
}
