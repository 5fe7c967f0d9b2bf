//! Sends GetReplicaLogInfo requests to brokers in the background. Each response is queued as a
//! request to the controller's state machine.

use std::io;
use std::time::Duration;

use tokio::net::TcpStream;
use tokio::sync::{mpsc, oneshot};

use super::connection::{QueuedRequest, read_frame, write_frame};
use crate::cluster::shard::controller_api::replica_logs;
use crate::kafka::protocol::controller::{QueryId, ReplicaLogs, ReplicaLogsAnswer, Request};
use crate::kafka::protocol::metadata::Endpoint;
use crate::kafka::types::{BrokerId, TopicPartition};
use crate::runtime::measure::delay;

/// The timeout of a GetReplicaLogInfo request, after which the state machine retries it.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
/// The largest response accepted, in bytes. A thousand partitions take about 40 KiB.
const RESPONSE_BYTES_MAX: usize = 1 << 20;

/// A request for the log ends of one broker's replicas.
#[derive(Debug)]
pub(super) struct LogInfoQuery {
    pub(super) query: QueryId,
    pub(super) broker: BrokerId,
    pub(super) endpoint: Endpoint,
    pub(super) partitions: Vec<TopicPartition>,
}

/// Sends the request and queues its result, or its failure after the timeout.
pub(super) async fn query(question: LogInfoQuery, queue: mpsc::Sender<QueuedRequest>) {
    let answer = tokio::time::timeout(REQUEST_TIMEOUT, exchange(&question)).await;
    // All failures are treated alike: the request is retried.
    let answer = answer.ok().and_then(Result::ok).flatten();
    let logs = ReplicaLogs { query: question.query, broker: question.broker, answer };
    let (done, _) = oneshot::channel();
    // The queue is gone only when the controller is stopping.
    let _ = queue.send(QueuedRequest::new(Request::ReplicaLogs(logs), done)).await;
}

/// Sends the request and returns the broker's answer. Returns `None` if the broker disconnects or
/// sends an invalid response.
async fn exchange(question: &LogInfoQuery) -> io::Result<Option<ReplicaLogsAnswer>> {
    let Endpoint { host, port, .. } = &question.endpoint;
    let mut stream = TcpStream::connect((host.as_str(), *port)).await?;
    stream.set_nodelay(true)?;
    let Some(frame) = replica_logs::request(&question.partitions) else { return Ok(None) };
    let broker = stream.peer_addr()?;
    delay::cross(broker).await?;
    let mut buffer = bytes::BytesMut::new();
    let frame = match write_frame(&mut stream, &[frame]).await {
        Ok(()) => read_frame(&mut stream, &mut buffer, RESPONSE_BYTES_MAX).await,
        Err(closed) => Err(closed),
    };
    let Ok(Some(frame)) = frame else { return Ok(None) };
    delay::cross(broker).await?;
    Ok(replica_logs::answer(frame))
}
