//! Serves one connection to the controller, one request at a time, as Kafka does. Brokers therefore
//! long-poll the metadata log on a separate connection.
//!
//! An invalid frame closes only its own connection.

use std::io;
use std::rc::Rc;
use std::time::Duration;

use bytes::{BufMut, Bytes, BytesMut};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::{mpsc, oneshot};

use super::fetch::MetadataReader;
use super::raft::{Quorum, is_raft_frame};
use crate::cluster::shard::controller_api::{self, Asked};
use crate::kafka::protocol::controller::{Request, Response};
use crate::kafka::types::MonotonicTime;
use crate::kafka::wire::{self, Listener, RequestHead, WireError};
use crate::runtime::measure::clock;

/// The time without a request after which a client is disconnected. The value is the default of
/// Kafka's `connections.max.idle.ms`.
const IDLE_MAX: Duration = Duration::from_secs(600);
/// The time limit for receiving a frame once its first byte has arrived, and for sending each chunk
/// of a frame.
const FRAME_TIME_MAX: Duration = Duration::from_secs(30);
/// The buffer space, in bytes, reserved for each read. A frame's buffer grows only as data arrives,
/// regardless of the length that the frame declares.
const READ_BYTES: usize = 64 << 10;
/// The size in bytes of the chunks in which a frame is sent. The peer must accept each chunk within
/// [`FRAME_TIME_MAX`].
const WRITE_BYTES: usize = 1 << 20;

/// A request queued for the controller's state machine.
#[derive(Debug)]
pub(super) struct QueuedRequest {
    pub(super) body: Request,
    pub(super) answer: oneshot::Sender<Response>,
    /// When the request was put into the queue.
    pub(super) asked: MonotonicTime,
    /// When an ElectLeaders request times out.
    pub(super) deadline: Option<MonotonicTime>,
}

impl QueuedRequest {
    pub(super) fn new(body: Request, answer: oneshot::Sender<Response>) -> QueuedRequest {
        QueuedRequest { body, answer, asked: clock::now(), deadline: None }
    }
}

/// The state that all connections share: the request queue, the metadata log's reader and the
/// quorum.
#[derive(Clone)]
pub(super) struct Service {
    pub(super) queue: mpsc::Sender<QueuedRequest>,
    pub(super) reader: MetadataReader,
    pub(super) quorum: Quorum,
    pub(super) request_bytes_max: usize,
}

/// Why a connection ends.
#[derive(Debug, thiserror::Error)]
pub(super) enum Closed {
    /// The peer disconnected or the network failed.
    #[error(transparent)]
    Io(#[from] io::Error),
    /// The frame's length is negative or above the limit.
    #[error("frame of {size_bytes} bytes: at most {size_bytes_max} are read")]
    FrameSize { size_bytes: i32, size_bytes_max: usize },
    /// The request is malformed or unsupported.
    #[error(transparent)]
    Wire(#[from] WireError),
    /// A Raft message came from another quorum or was addressed to another voter.
    #[error("a Raft message for another quorum or voter")]
    Voter,
    /// A frame was not received or sent within the time limit.
    #[error("a frame that did not end within {} s", FRAME_TIME_MAX.as_secs())]
    FrameTimeout,
    /// The controller is stopping, or is inactive and the response has no error field to say so.
    #[error("this controller does not answer")]
    NoResponse,
}

/// Serves a connection until it ends.
pub(super) async fn serve(mut stream: TcpStream, service: Rc<Service>) -> Result<(), Closed> {
    stream.set_nodelay(true)?;
    let mut buffer = BytesMut::new();
    let mut idle_max = IDLE_MAX;
    loop {
        let next = read_frame(&mut stream, &mut buffer, service.request_bytes_max);
        let Some(frame) = tokio::time::timeout(idle_max, next).await.unwrap_or(Ok(None))? else {
            return Ok(());
        };
        if is_raft_frame(&frame) {
            // A voter that has become a follower sends no Raft request until the next election, so
            // a connection between voters is never closed as idle.
            idle_max = Duration::MAX;
            let answer = service.quorum.respond(&frame).await.ok_or(Closed::Voter)?;
            write_frame(&mut stream, &[answer]).await?;
            continue;
        }
        let (head, request) = wire::parse_request(Listener::Controller, frame)?;
        let pieces = service.respond(&head, request).await?;
        write_frame(&mut stream, &pieces).await?;
    }
}

impl Service {
    async fn respond(
        &self,
        head: &RequestHead,
        request: wire::Request,
    ) -> Result<Vec<Bytes>, Closed> {
        let response = match request {
            wire::Request::Fetch(fetch) => {
                let response = self.reader.respond(&fetch).await;
                return Ok(wire::encode_fetch_response(head, &response));
            }
            wire::Request::ApiVersions(_) | wire::Request::UnsupportedApiVersions => {
                wire::Response::ApiVersions(wire::api_versions_response(
                    Listener::Controller,
                    head,
                    &request,
                ))
            }
            wire::Request::DescribeCluster(request) => {
                wire::Response::DescribeCluster(self.describe_cluster(&request))
            }
            wire::Request::DescribeQuorum(request) => {
                wire::Response::DescribeQuorum(self.describe_quorum(head, request).await)
            }
            request => self.enqueue(head, request).await?,
        };
        Ok(vec![wire::encode_response(head, &response)?])
    }

    async fn enqueue(
        &self,
        head: &RequestHead,
        request: wire::Request,
    ) -> Result<wire::Response, Closed> {
        let unserved = || WireError::UnknownApi(head.api.code());
        let deadline = match &request {
            wire::Request::ElectLeaders(request) => {
                let timeout_ms = u64::try_from(request.timeout_ms).unwrap_or(0);
                Some(clock::now().plus(Duration::from_millis(timeout_ms)))
            }
            _ => None,
        };
        let body = match controller_api::request(head.version, request).ok_or_else(unserved)? {
            Asked::Controller(body) => body,
            Asked::Refused(response) => return Ok(response),
        };
        let (answer, answered) = oneshot::channel();
        self.queue
            .send(QueuedRequest { deadline, ..QueuedRequest::new(body, answer) })
            .await
            .map_err(|_| Closed::NoResponse)?;
        let response = answered.await.map_err(|_| Closed::NoResponse)?;
        Ok(controller_api::response(head.version, response).ok_or_else(unserved)?)
    }
}

/// Reads the next frame and returns it without its length prefix. Returns `None` if the peer closed
/// the connection between two frames.
pub(super) async fn read_frame(
    stream: &mut TcpStream,
    buffer: &mut BytesMut,
    size_bytes_max: usize,
) -> Result<Option<Bytes>, Closed> {
    if buffer.is_empty() {
        buffer.reserve(READ_BYTES);
        if stream.read_buf(buffer).await? == 0 {
            return Ok(None);
        }
    }
    let rest = async {
        fill(stream, buffer, 4).await?;
        let length = [buffer[0], buffer[1], buffer[2], buffer[3]];
        let size_bytes = i32::from_be_bytes(length);
        let body_bytes = usize::try_from(size_bytes).ok().filter(|&size| size <= size_bytes_max);
        let body_bytes = body_bytes.ok_or(Closed::FrameSize { size_bytes, size_bytes_max })?;
        fill(stream, buffer, 4 + body_bytes).await?;
        let frame = buffer.split_to(4 + body_bytes).freeze();
        Ok(Some(frame.slice(4..)))
    };
    tokio::time::timeout(FRAME_TIME_MAX, rest).await.map_err(|_| Closed::FrameTimeout)?
}

async fn fill(stream: &mut TcpStream, buffer: &mut BytesMut, size: usize) -> Result<(), Closed> {
    while buffer.len() < size {
        buffer.reserve(READ_BYTES);
        if stream.read_buf(buffer).await? == 0 {
            return Err(io::Error::from(io::ErrorKind::UnexpectedEof).into());
        }
    }
    Ok(())
}

/// Sends `pieces` as one frame. They are copied into one buffer to avoid small TCP segments, which
/// is cheap because metadata is small.
pub(super) async fn write_frame(stream: &mut TcpStream, pieces: &[Bytes]) -> Result<(), Closed> {
    let size: usize = pieces.iter().map(Bytes::len).sum();
    let mut frame = BytesMut::with_capacity(4 + size);
    frame.put_i32(i32::try_from(size).map_err(|_| io::Error::from(io::ErrorKind::InvalidData))?);
    pieces.iter().for_each(|piece| frame.extend_from_slice(piece));
    for chunk in frame.chunks(WRITE_BYTES) {
        let written = tokio::time::timeout(FRAME_TIME_MAX, stream.write_all(chunk)).await;
        written.map_err(|_| Closed::FrameTimeout)??;
    }
    Ok(())
}
