//! Parses a complete HTTP/1.1 response from an OAuth token endpoint. Malformed headers are skipped
//! instead of being rejected.

use httparse::{EMPTY_HEADER, ParserConfig, Status};

pub(super) struct Response {
    pub(super) code: u16,
    pub(super) reason: String,
    /// The response's body, which is empty if its chunked encoding is malformed or truncated.
    pub(super) body: Vec<u8>,
}

impl Response {
    pub(super) fn parse(bytes: &[u8]) -> Option<Response> {
        let mut headers = vec![EMPTY_HEADER; bytes.split(|byte| *byte == b'\n').count()];
        let mut head = httparse::Response::new(&mut headers);
        let parsed = ParserConfig::default()
            .allow_multiple_spaces_in_response_status_delimiters(true)
            .ignore_invalid_headers_in_responses(true)
            .parse_response(&mut head, bytes);
        let Ok(Status::Complete(head_length)) = parsed else { return None };
        let is_chunked = head.headers.iter().any(|header| {
            header.name.eq_ignore_ascii_case("transfer-encoding")
                && header.value.eq_ignore_ascii_case(b"chunked")
        });
        let body = &bytes[head_length..];
        Some(Response {
            code: head.code?,
            reason: head.reason?.to_owned(),
            body: if is_chunked { dechunked(body).unwrap_or_default() } else { body.to_vec() },
        })
    }
}

fn dechunked(mut rest: &[u8]) -> Option<Vec<u8>> {
    let mut body = Vec::new();
    loop {
        rest = rest.trim_ascii_start();
        let Ok(Status::Complete((start, length))) = httparse::parse_chunk_size(rest) else {
            return None;
        };
        if length == 0 {
            return Some(body);
        }
        let (chunk, after) = rest[start..].split_at_checked(usize::try_from(length).ok()?)?;
        body.extend_from_slice(chunk);
        rest = after;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_malformed_header_is_skipped_and_chunks_may_split_a_character() {
        let bytes = b"HTTP/1.1 200\r\nno colon\r\nTransfer-Encoding:Chunked\r\n\r\n\
                      1;x=y\r\n\xc3\r\n1\r\n\xa9\r\n0\r\n\r\n";
        let response = Response::parse(bytes).unwrap();
        assert_eq!(response.code, 200);
        assert_eq!(response.body, "é".as_bytes());
        assert!(Response::parse(b"SSH-2.0\r\n\r\n").is_none());
    }
}
