//! Checks a message's lengths and counts against its wire layout before the `kafka_protocol` crate
//! decodes it.
//!
//! The crate's decoders allocate whatever count they find, so a frame of five bytes could abort the
//! process (spec/kafka-wire.md MUST 1). After this check, every length and count is known to lie
//! within the frame, and the number of elements within a fixed limit. Values are not checked.

use super::error::{Direction, Problem};
use super::reader::Reader;

/// The upper bound of an open-ended version range.
pub(super) const NEWEST: i16 = i16::MAX;

/// The largest response that a node sends, except for a controller's snapshot.
pub(crate) const RESPONSE_BYTES_MAX: usize = 256 << 20;

/// The bytes of a topic's or group's name for which each element listed under that name counts once
/// more towards the message's limit on elements. No legal topic name is this long.
const NAME_BYTES: usize = 256;

/// The wire layout of a value. Null is accepted wherever the encoding allows it, and the decoder
/// later rejects it where the schema does not.
#[derive(Debug)]
pub(super) enum Shape {
    /// A field of this fixed size in bytes.
    Fixed(usize),
    /// A string.
    String,
    /// An array of elements of this shape.
    Array(&'static Shape),
    /// Fields in order, then tagged fields.
    Struct(&'static [Field], &'static [Tag]),
    /// A presence byte, then perhaps a struct.
    NullableStruct(&'static [Field]),
}

/// A field: first version, last version, shape.
#[derive(Debug)]
pub(super) struct Field(pub(super) i16, pub(super) i16, pub(super) Shape);

/// A tagged field: tag, first version, shape. The `kafka_protocol` crate reads these without regard
/// to their declared size.
#[derive(Debug)]
pub(super) struct Tag(pub(super) u32, pub(super) i16, pub(super) Shape);

/// Returns the extra weight that each element listed under a name of `name_bytes` bytes counts
/// towards the element limit. Handlers copy a topic's or group's name for each such element, so
/// long names multiply memory use.
pub(super) fn name_weight(name_bytes: usize) -> usize {
    name_bytes / NAME_BYTES
}

/// Checks that `reader` holds a value of `shape` as of `version`, and moves past it.
pub(super) fn walk(
    reader: &mut Reader<'_>,
    shape: &'static Shape,
    version: i16,
    direction: Direction,
) -> Result<(), Problem> {
    let is_request = matches!(direction, Direction::Request);
    Walk { version, is_request, weight: 1 }.value(reader, shape)
}

#[derive(Clone, Copy)]
struct Walk {
    version: i16,
    is_request: bool,
    /// The number of elements that each array element counts as towards the element limit.
    weight: usize,
}

impl Walk {
    fn value(self, reader: &mut Reader<'_>, shape: &'static Shape) -> Result<(), Problem> {
        match shape {
            Shape::Fixed(size) => reader.skip(*size),
            Shape::String => reader.skip_string(),
            Shape::Array(element) => self.array(reader, element),
            Shape::Struct(fields, tags) => self.fields(reader, fields, tags),
            Shape::NullableStruct(fields) => match reader.i8()? {
                1 => self.fields(reader, fields, &[]),
                -1 => Ok(()),
                other => Err(Problem::Presence(other)),
            },
        }
    }

    fn array(self, reader: &mut Reader<'_>, element: &'static Shape) -> Result<(), Problem> {
        if let Shape::Fixed(size) = element {
            let count = reader.nullable_count(*size)?.unwrap_or(0);
            // Arrays of integers take no more memory when decoded than on the wire. In a request,
            // though, each integer may produce its own result in the response, so there they count
            // towards the message's limit on elements.
            if self.is_request && *size > 1 {
                reader.spend(count * self.weight)?;
            }
            return reader.skip(count * size);
        }
        let count = reader.nullable_count(1)?.unwrap_or(0);
        reader.spend(count * self.weight)?;
        (0..count).try_for_each(|_| self.value(reader, element))
    }

    fn fields(
        mut self,
        reader: &mut Reader<'_>,
        fields: &'static [Field],
        tags: &'static [Tag],
    ) -> Result<(), Problem> {
        let version = self.version;
        for Field(first, last, shape) in fields {
            if *first <= version && version <= *last {
                let start = reader.position();
                self.value(reader, shape)?;
                if self.is_request && matches!(shape, Shape::String) {
                    self.weight += name_weight(reader.position() - start);
                }
            }
        }
        reader.tags(|number, inside| {
            let known = tags.iter().find(|Tag(tag, first, _)| *tag == number && *first <= version);
            match known {
                Some(Tag(_, _, shape)) => self.value(inside, shape).map(|()| true),
                None => Ok(false),
            }
        })
    }
}
