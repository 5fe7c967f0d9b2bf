//! Limits the total size of the records in a fetch response, whose reads run on any shard and
//! finish in any order.

use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

/// The bytes of records that the reads of one fetch or fetch session may hold in memory. A read
/// returns at least one batch, so one read at a time may exceed the limit.
#[derive(Debug, Default)]
pub(in crate::cluster::shard) struct ResponseBudget {
    limit: AtomicUsize,
    used: AtomicUsize,
}

/// Bytes taken from a budget, which are returned when the reservation is dropped.
#[derive(Debug, Default)]
pub(in crate::cluster::shard) struct Reservation {
    budget: Option<Arc<ResponseBudget>>,
    bytes: usize,
}

impl ResponseBudget {
    pub(in crate::cluster::shard) fn new(limit: usize) -> Arc<ResponseBudget> {
        Arc::new(ResponseBudget { limit: limit.into(), ..ResponseBudget::default() })
    }

    /// Sets the limit in bytes. Reservations that were made under an earlier limit still count
    /// against it.
    pub(in crate::cluster::shard) fn set_limit(&self, bytes: usize) {
        self.limit.store(bytes, Relaxed);
    }

    pub(in crate::cluster::shard) fn is_spent(&self) -> bool {
        self.used.load(Relaxed) >= self.limit.load(Relaxed)
    }

    /// Reserves `wanted` bytes, or as many as are left; `None` if there are none.
    pub(in crate::cluster::shard) fn reserve(
        self: &Arc<Self>,
        wanted: usize,
    ) -> Option<Reservation> {
        let limit = self.limit.load(Relaxed);
        let take = |used: usize| (used < limit).then(|| used + wanted.min(limit - used));
        let used = self.used.fetch_update(Relaxed, Relaxed, take).ok()?;
        Some(Reservation { budget: Some(Arc::clone(self)), bytes: wanted.min(limit - used) })
    }
}

impl Reservation {
    pub(in crate::cluster::shard) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Changes the reservation to `bytes`, and returns whether that succeeded. Growing fails if the
    /// budget is already exceeded.
    pub(in crate::cluster::shard) fn resize(&mut self, bytes: usize) -> bool {
        let Some(budget) = &self.budget else { return false };
        let limit = budget.limit.load(Relaxed);
        let resize =
            |used: usize| (bytes <= self.bytes || used <= limit).then(|| used - self.bytes + bytes);
        let is_resized = budget.used.fetch_update(Relaxed, Relaxed, resize).is_ok();
        if is_resized {
            self.bytes = bytes;
        }
        is_resized
    }

    /// Takes over the bytes of another reservation of the same budget.
    pub(in crate::cluster::shard) fn absorb(&mut self, other: &mut Reservation) {
        if let Some(budget) = other.budget.take() {
            self.budget = Some(budget);
            self.bytes += std::mem::take(&mut other.bytes);
        }
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        if let Some(budget) = &self.budget {
            budget.used.fetch_sub(self.bytes, Relaxed);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_one_of_several_concurrent_reads_exceeds_the_limit() {
        let budget = ResponseBudget::new(10);
        let [mut first, mut second] = [6, 6].map(|wanted| budget.reserve(wanted).unwrap());
        assert_eq!((first.bytes(), second.bytes()), (6, 4));
        assert!(second.resize(100));
        assert!(!first.resize(100) && first.resize(5));
        first.absorb(&mut second);
        drop(second);
        assert!(budget.is_spent() && budget.reserve(1).is_none());
        drop(first);
        assert_eq!(budget.reserve(11).unwrap().bytes(), 10);
    }
}
