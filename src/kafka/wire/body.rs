//! The common code for reading and writing a message body, whether with this module's own codecs or
//! with those of the schema crate (`kafka_protocol`).

use kafka_protocol::protocol::{Decodable, Encodable};

use super::ApiKey;
use super::bounds::{self, RESPONSE_BYTES_MAX, Shape};
use super::error::{Direction, Problem, WireError};
use super::reader::Reader;
use super::writer::Writer;

/// The body of one API's requests or responses.
pub(super) trait Message: Sized {
    /// Decodes the whole body.
    fn read(body: &mut Body<'_>) -> Result<Self, WireError>;

    /// Encodes the body.
    ///
    /// Errors: [`WireError::Unencodable`] if a field is set that the version lacks.
    fn write(&self, out: &mut Encoder) -> Result<(), WireError>;
}

/// A message body to decode, with the context for its errors.
pub(super) struct Body<'a> {
    pub(super) reader: Reader<'a>,
    pub(super) api: ApiKey,
    pub(super) direction: Direction,
    pub(super) version: i16,
}

impl<'a> Body<'a> {
    /// Reads the body to its end with a codec of this module.
    pub(super) fn read<T>(
        &mut self,
        codec: impl FnOnce(&mut Reader<'a>) -> Result<T, Problem>,
    ) -> Result<T, WireError> {
        let result = codec(&mut self.reader);
        result
            .and_then(|message| self.finish().map(|()| message))
            .map_err(|problem| self.malformed(problem))
    }

    /// Reads the body to its end with the schema crate, after its bounds were checked.
    pub(super) fn decode<T: Decodable>(&mut self, shape: &'static Shape) -> Result<T, WireError> {
        let Body { api, direction, version, .. } = *self;
        let mut body = self.reader.rest();
        bounds::walk(&mut self.reader, shape, version, direction)
            .and_then(|()| self.finish())
            .map_err(|problem| self.malformed(problem))?;
        T::decode(&mut body, version).map_err(|source| WireError::Undecodable {
            api,
            direction,
            version,
            source: source.into(),
        })
    }

    /// Checks that a response has no trailing bytes. A request may have some: Kafka ignores them,
    /// and librdkafka's Metadata request for all topics has three.
    fn finish(&self) -> Result<(), Problem> {
        match self.direction {
            Direction::Request => Ok(()),
            Direction::Response => self.reader.finish(),
        }
    }

    pub(super) fn starts_with(&self, bytes: &[u8]) -> bool {
        self.reader.rest().starts_with(bytes)
    }

    /// Switches to decoding version 0, in which a server responds if it does not know the version
    /// of an ApiVersions request.
    pub(super) fn fall_back_to_version_0(&mut self) {
        self.version = 0;
        self.reader.set_flexible(false);
    }

    fn malformed(&self, problem: Problem) -> WireError {
        WireError::Malformed {
            api: self.api,
            direction: self.direction,
            version: self.version,
            at: self.reader.position(),
            problem,
        }
    }
}

/// A body about to be written.
pub(super) struct Encoder {
    pub(super) writer: Writer,
    pub(super) api: ApiKey,
    pub(super) direction: Direction,
    pub(super) version: i16,
}

impl Encoder {
    /// Writes the body with `codec`. Fails instead if `fits` is false, which means that a field is
    /// set that the version lacks.
    pub(super) fn write(
        &mut self,
        fits: bool,
        codec: impl FnOnce(&mut Writer),
    ) -> Result<(), WireError> {
        let Encoder { api, direction, version, .. } = *self;
        if !fits {
            let source = "a field is set that the version does not have".into();
            return Err(WireError::Unencodable { api, direction, version, source });
        }
        codec(&mut self.writer);
        Ok(())
    }

    pub(super) fn encode<T: Encodable>(&mut self, message: &T) -> Result<(), WireError> {
        let Encoder { api, direction, version, .. } = *self;
        if matches!(direction, Direction::Response)
            && let Ok(bytes) = message.compute_size(version)
            && bytes > RESPONSE_BYTES_MAX
        {
            let source = format!(
                "the response has {bytes} bytes, and at most {RESPONSE_BYTES_MAX} bytes can be \
                 sent"
            )
            .into();
            return Err(WireError::Unencodable { api, direction, version, source });
        }
        message.encode(self.writer.buffer(), version).map_err(|source| WireError::Unencodable {
            api,
            direction,
            version,
            source: source.into(),
        })
    }
}
