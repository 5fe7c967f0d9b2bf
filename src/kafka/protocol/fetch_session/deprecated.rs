//! Method names of earlier releases.

use super::{
    FetchKind, FetchSession, FetchSessionCache, FetchSessionHandler, LogOffsets, PartitionRead,
    PartitionResult, ReadOutcome, SessionRequest,
};
use crate::kafka::types::{ErrorCode, MonotonicTime, TopicPartition};

impl<C: Ord + Copy, S> FetchSessionCache<C, S> {
    #[doc(hidden)]
    pub fn claim(
        &mut self,
        connection: C,
        session: (i32, i32),
        now: MonotonicTime,
    ) -> Result<FetchKind, ErrorCode> {
        self.classify(connection, session, now)
    }
}

impl<A, N> FetchSession<A, N> {
    #[doc(hidden)]
    pub fn opened(
        &mut self,
        partition: TopicPartition,
        params: A,
        sent: Option<LogOffsets>,
        had_result: bool,
    ) {
        self.add_initial(partition, params, sent, had_result);
    }

    #[doc(hidden)]
    pub fn change(&mut self, partition: TopicPartition, params: A) -> Option<u64> {
        self.update(partition, params)
    }

    #[doc(hidden)]
    pub fn ask(&mut self, start: impl FnMut(PartitionRead<'_, A>) -> u64) {
        self.start_reads(start);
    }

    #[doc(hidden)]
    pub fn found(
        &mut self,
        partition: TopicPartition,
        number: u64,
        offsets: LogOffsets,
        outcome: ReadOutcome<N>,
    ) {
        self.complete_read(partition, number, offsets, outcome);
    }

    #[doc(hidden)]
    pub fn moved(&mut self, partition: TopicPartition, number: u64, offsets: LogOffsets) {
        self.update_offsets(partition, number, offsets);
    }

    #[doc(hidden)]
    pub fn has_news(&self) -> bool {
        self.has_results()
    }

    #[doc(hidden)]
    pub fn answer(&mut self) -> Vec<PartitionResult<N>> {
        let mut response = Vec::new();
        self.take_response(|result| response.push(result));
        response
    }

    #[doc(hidden)]
    pub fn questions(&self) -> impl Iterator<Item = (TopicPartition, u64)> {
        self.pending_reads()
    }
}

impl<F> FetchSessionHandler<F> {
    #[doc(hidden)]
    pub fn begin_anew(&mut self) {
        self.reset();
    }
}

impl<F: Copy> FetchSessionHandler<F> {
    #[doc(hidden)]
    pub fn may_ask(&self) -> bool {
        self.may_send()
    }

    #[doc(hidden)]
    pub fn ask(&mut self, new: Vec<(TopicPartition, F)>) -> Option<SessionRequest<'_, F>> {
        self.next_request(new)
    }

    #[doc(hidden)]
    pub fn answered(&mut self, id: i32) {
        self.handle_response(id);
    }
}
