//! A Kafka endpoint on loopback that acknowledges every batch and stores nothing, for measuring the
//! load generator alone. Its responses carry stage timestamps, so the load generator does all its
//! usual work.

use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use bytes::{Bytes, BytesMut};
use kafka_protocol::messages::create_topics_response::CreatableTopicResult;
use kafka_protocol::messages::metadata_response::{
    MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
};
use kafka_protocol::messages::{CreateTopicsResponse, MetadataResponse};
use kafka_protocol::protocol::StrBytes;

use crate::kafka::types::{BrokerStamps, ErrorCode, Offset};
use crate::kafka::wire::{
    self, Listener, ProducePartition, ProducePartitionResponse, ProduceRequest, ProduceResponse,
    ProduceTopic, ProduceTopicResponse, Request, Response,
};
use crate::runtime::measure::{clock, threads};

const FRAME_BYTES_MAX: usize = 16 << 20;

/// Calls `drive` with the address of a sink, which leads `partitions` partitions of any topic.
pub(crate) fn with_sink<T>(partitions: u32, drive: impl FnOnce(SocketAddr) -> T) -> io::Result<T> {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
    let sink = Sink { address: listener.local_addr()?, partitions };
    let is_over = &AtomicBool::new(false);
    thread::scope(|scope| {
        let accepting = threads::start_in(scope, "sink", move || -> io::Result<()> {
            for socket in listener.incoming().take_while(|_| !is_over.load(Ordering::Acquire)) {
                let socket = socket?;
                threads::start("sink", move || sink.serve(socket))?;
            }
            Ok(())
        })?;
        let result = drive(sink.address);
        is_over.store(true, Ordering::Release);
        // Wake the accepting thread. The connection is refused if that thread has already failed.
        let _ = TcpStream::connect(sink.address);
        accepting.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))?;
        Ok(result)
    })
}

#[derive(Clone, Copy)]
struct Sink {
    address: SocketAddr,
    partitions: u32,
}

impl Sink {
    /// Serves one connection until the peer closes it or sends a request that the sink does not
    /// support.
    fn serve(self, mut socket: TcpStream) -> io::Result<()> {
        socket.set_nodelay(true)?;
        let mut buffer = BytesMut::new();
        loop {
            let mut length = [0; 4];
            socket.read_exact(&mut length)?;
            let length = u32::from_be_bytes(length) as usize;
            if length > FRAME_BYTES_MAX {
                return Err(io::ErrorKind::InvalidData.into());
            }
            buffer.resize(length, 0);
            socket.read_exact(&mut buffer)?;
            let frame = buffer.freeze();
            let response = self.respond(frame.clone()).ok_or(io::ErrorKind::InvalidData)?;
            socket
                .write_all(&[&(response.len() as u32).to_be_bytes()[..], &response[..]].concat())?;
            buffer = frame.into();
        }
    }

    fn respond(self, frame: Bytes) -> Option<Bytes> {
        let (head, request) = wire::parse_request(Listener::Broker, frame).ok()?;
        let response = match &request {
            Request::Produce(request) => {
                return Some(wire::encode_produce_response(&head, &acknowledge(request)));
            }
            Request::ApiVersions(_) => Response::ApiVersions(wire::api_versions_response(
                Listener::Broker,
                &head,
                &request,
            )),
            Request::CreateTopics(_) => Response::CreateTopics(
                CreateTopicsResponse::default().with_topics(vec![CreatableTopicResult::default()]),
            ),
            Request::Metadata(_) => Response::Metadata(self.metadata()),
            _ => return None,
        };
        wire::encode_response(&head, &response).ok()
    }

    /// Returns the metadata of a cluster in which this sink is broker 0 and leads every partition.
    fn metadata(self) -> MetadataResponse {
        let broker = MetadataResponseBroker::default()
            .with_host(StrBytes::from_string(self.address.ip().to_string()))
            .with_port(self.address.port().into());
        let partition = |index| MetadataResponsePartition::default().with_partition_index(index);
        let partitions = (0..self.partitions.cast_signed()).map(partition).collect();
        let topic = MetadataResponseTopic::default().with_partitions(partitions);
        MetadataResponse::default().with_brokers(vec![broker]).with_topics(vec![topic])
    }
}

fn acknowledge(request: &ProduceRequest) -> ProduceResponse {
    let (clock, now) = (clock::clock_id(), clock::now());
    let stamps = BrokerStamps {
        clock,
        received: now,
        append_started: now,
        appended: now,
        durable: now,
        follower_served: now,
        follower_clock: clock,
        follower_received: now,
        follower_appended: now,
        follower_durable: now,
        follower_acknowledged: now,
        committed: now,
        answered: now,
    };
    let partition = |sent: &ProducePartition| ProducePartitionResponse {
        partition: sent.partition,
        error: ErrorCode::None,
        base_offset: Some(Offset::ZERO),
        log_start_offset: Some(Offset::ZERO),
        error_message: None,
        current_leader: None,
        stamps: Some(stamps),
    };
    let topic = |sent: &ProduceTopic| ProduceTopicResponse {
        name: sent.name.clone(),
        partitions: sent.partitions.iter().map(partition).collect(),
    };
    ProduceResponse { topics: request.topics.iter().map(topic).collect() }
}
