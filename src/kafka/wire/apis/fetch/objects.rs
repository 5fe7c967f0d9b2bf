//! The locations of batches in the object store, which a leader sends to a follower instead of
//! records, in a tagged field that only ackmark has.

use bytes::Bytes;

use crate::kafka::protocol::remote_wal::Location;
use crate::kafka::types::Offset;
use crate::kafka::wire::error::Problem;
use crate::kafka::wire::reader::Reader;
use crate::kafka::wire::writer::Writer;

/// The tag of the field, in a partition of a Fetch response, that lists object slices in offset
/// order.
///
/// Each has a zone (nullable string), a key (string), a position, length and CRC-32C (uint32 each),
/// and the offset up to which it matches the leader's log (int64).
pub(super) const OBJECTS: u32 = 10_009;
/// The smallest encoded location: a null zone, an empty key and the fixed-size fields.
const OBJECT_BYTES_MIN: usize = 22;

pub(super) fn write_objects(writer: &mut Writer, objects: &[Location]) {
    let mut value = Writer::new(true, 128 * objects.len() + 8, 0);
    value.count(objects.len());
    for object in objects {
        value.nullable_string(object.zone.as_deref());
        value.string(&object.key);
        for number in [object.position, object.length, object.crc32c] {
            value.i32(number.cast_signed());
        }
        value.i64(object.end_offset.0);
    }
    let value: Bytes = value.into_bytes();
    writer.tag(OBJECTS, value.len());
    writer.buffer().extend_from_slice(&value);
}

pub(super) fn read_objects(reader: &mut Reader<'_>) -> Result<Vec<Location>, Problem> {
    reader.array_of(OBJECT_BYTES_MIN, |reader| {
        Ok(Location {
            zone: reader.nullable_string()?.map(|zone| zone.to_string()),
            key: reader.string()?.to_string(),
            position: reader.i32()?.cast_unsigned(),
            length: reader.i32()?.cast_unsigned(),
            crc32c: reader.i32()?.cast_unsigned(),
            end_offset: Offset(reader.i64()?),
        })
    })
}
