//! Queries one voter for its own view of the quorum. DescribeQuorum cannot do that, because it
//! always returns the leader's view.

use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use super::message::{Call, Envelope, Reply, encode_call, parse_reply};
use super::quorum::QuorumView;
use crate::kafka::types::crc;

/// Returns the quorum's state as the voter at `address` sees it. `timeout` applies to the connect
/// and to each read and write.
pub(in crate::cluster::node::controller) fn view_of(
    address: SocketAddr,
    cluster_id: &str,
    timeout: Duration,
) -> io::Result<QuorumView> {
    let mut stream = TcpStream::connect_timeout(&address, timeout)?;
    stream.set_read_timeout(Some(timeout))?;
    stream.set_write_timeout(Some(timeout))?;
    let cluster = crc::crc32c(cluster_id.as_bytes());
    let call = Envelope { cluster, to: None, call: Call::View };
    let frame = encode_call(&call).map_err(io::Error::other)?;
    let length = i32::try_from(frame.len()).map_err(io::Error::other)?;
    stream.write_all(&[&length.to_be_bytes()[..], &frame].concat())?;
    let mut length = [0; 4];
    stream.read_exact(&mut length)?;
    let length = u64::try_from(i32::from_be_bytes(length)).map_err(io::Error::other)?;
    let mut answer = Vec::new();
    stream.take(length).read_to_end(&mut answer)?;
    match parse_reply(&answer).map_err(io::Error::other)? {
        Reply::View(view) => Ok(view),
        _ => Err(io::ErrorKind::InvalidData.into()),
    }
}
