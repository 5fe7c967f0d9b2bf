//! The notation for the shapes (wire layouts) of messages that the `kafka_protocol` crate decodes,
//! for [`super::bounds`]. Messages with this module's own codecs need none, since those check
//! bounds as they decode.
//!
//! A field reads `name first-version: shape`, or `name first-version to last-version: shape`.

use super::bounds::Shape;
use super::bounds::Shape::Fixed;

pub(super) const BOOL: Shape = Fixed(1);
pub(super) const I8: Shape = Fixed(1);
pub(super) const I16: Shape = Fixed(2);
pub(super) const I32: Shape = Fixed(4);
pub(super) const I64: Shape = Fixed(8);
pub(super) const F64: Shape = Fixed(8);
pub(super) const UUID: Shape = Fixed(16);
/// A byte string encodes its length, and null, as an array does.
pub(super) const BYTES: Shape = Shape::Array(&Fixed(1));

macro_rules! shape {
    ({
        $($name:ident $first:literal $(to $last:literal)?: $shape:tt),* $(,)?
        $(; tags $($tag_name:ident = $tag:literal from $tag_first:literal: $tag_shape:tt),*)?
    }) => {
        Struct(
            &[$(Field($first, last_version!($($last)?), shape!($shape))),*],
            &[$($(Tag($tag, $tag_first, shape!($tag_shape))),*)?],
        )
    };
    ([$element:tt]) => {
        Array(&shape!($element))
    };
    ((nullable { $($name:ident $first:literal: $shape:tt),* })) => {
        NullableStruct(&[$(Field($first, NEWEST, shape!($shape))),*])
    };
    ($named:ident) => {
        $named
    };
}

macro_rules! last_version {
    () => {
        NEWEST
    };
    ($last:literal) => {
        $last
    };
}

/// Implements `Message` with the `kafka_protocol` crate's codec. A body's lengths and counts are
/// checked against the given wire layout before it is decoded.
macro_rules! schema_message {
    ($message:ty, $shape:tt) => {
        impl Message for $message {
            fn read(body: &mut Body<'_>) -> Result<Self, WireError> {
                static SHAPE: Shape = shape!($shape);
                body.decode(&SHAPE)
            }

            fn write(&self, out: &mut Encoder) -> Result<(), WireError> {
                out.encode(self)
            }
        }
    };
}
