//! Receives large frames directly into memory that the app chooses after it has seen their first
//! bytes. This is called *placing* a frame.
//!
//! The bytes that arrived before the app chose are copied. To keep that copy small, a read ends
//! shortly after the end of a placed frame, and the next few reads are short too. Connections
//! without placed frames read as usual.

use std::rc::Rc;

use bytes::{Bytes, BytesMut};

use super::{FrameReader, LENGTH_BYTES};

/// The size in bytes of the smallest frame that the app is offered to receive directly into its own
/// memory. Smaller frames gain little, because appending to a log copies up to two disk blocks of a
/// frame anyway. The value stays below 64 KiB so that a producer whose requests are limited to 64
/// KiB still qualifies.
pub(crate) const PLACED_BYTES_MIN: usize = 48 << 10;
/// The number of bytes at the start of a frame (its head) that the app sees before it chooses
/// memory for the frame. They hold the longest topic name and a client id of similar length.
const HEAD_BYTES: usize = 768;
/// The length in bytes of the short socket reads that follow a frame that was received directly
/// into the app's memory. Such a read has space for a small frame followed by the first
/// `HEAD_BYTES` of a large one.
const LOOKAHEAD_BYTES: usize = 1024;
/// The number of short reads (of `LOOKAHEAD_BYTES`) after which a connection returns to full-size
/// reads, if no further frame has gone into the app's memory.
const SHORT_READS: u8 = 4;

/// Memory for one frame. Its bytes keep their address.
pub(crate) trait FrameBuffer: AsRef<[u8]> + AsMut<[u8]> + Send {
    fn freeze(self: Box<Self>) -> Bytes;
}

impl<T: AsRef<[u8]> + AsMut<[u8]> + Send + 'static> FrameBuffer for T {
    fn freeze(self: Box<Self>) -> Bytes {
        Bytes::from_owner(*self)
    }
}

type Place = dyn Fn(&[u8], bool, usize) -> Option<Box<dyn FrameBuffer>>;

/// An app's callback that chooses the memory for large frames.
#[derive(Clone)]
pub struct FramePlacer(Rc<Place>);

impl FramePlacer {
    /// Creates a placer from `place`, which is given a frame's first bytes, whether this side
    /// opened the connection, and the length of the buffer to return. That length comes from the
    /// peer, so `place` must bound the memory that it hands out.
    pub(crate) fn new(
        place: impl Fn(&[u8], bool, usize) -> Option<Box<dyn FrameBuffer>> + 'static,
    ) -> FramePlacer {
        FramePlacer(Rc::new(place))
    }

    pub(crate) fn place(
        &self,
        head: &[u8],
        is_outgoing: bool,
        length: usize,
    ) -> Option<Box<dyn FrameBuffer>> {
        self.0(head, is_outgoing, length)
    }
}

pub(in crate::runtime::engine) enum Frame {
    Plain(BytesMut),
    Placed(Bytes),
}

/// A frame that is arriving in the app's memory.
struct Arriving {
    buffer: Box<dyn FrameBuffer>,
    filled: usize,
    frame_bytes: usize,
}

/// A [`FrameReader`] that offers large frames to a [`FramePlacer`].
pub(in crate::runtime::engine) struct PlacingReader {
    /// The reader for frames that do not go into the app's memory. Its buffer is empty while a
    /// frame is `arriving`.
    pub(in crate::runtime::engine) plain: FrameReader,
    placer: Option<FramePlacer>,
    is_outgoing: bool,
    arriving: Option<Arriving>,
    /// Whether the app has already been asked for memory for the frame at the front of the `plain`
    /// reader.
    is_offered: bool,
    short_reads: u8,
}

impl PlacingReader {
    pub(in crate::runtime::engine) fn new(
        frame_bytes_max: usize,
        placer: Option<FramePlacer>,
        is_outgoing: bool,
    ) -> PlacingReader {
        let plain = FrameReader::new(frame_bytes_max);
        PlacingReader {
            plain,
            placer,
            is_outgoing,
            arriving: None,
            is_offered: false,
            short_reads: 0,
        }
    }

    /// Returns the address and length of the space to read into, like [`FrameReader::spare`].
    pub(in crate::runtime::engine) fn spare(&mut self) -> (*mut u8, usize) {
        if let Some(Arriving { buffer, filled, frame_bytes }) = &mut self.arriving {
            debug_assert!(filled < frame_bytes, "a complete frame is taken before the next read");
            let spare = &mut (**buffer).as_mut()[*filled..];
            return (spare.as_mut_ptr(), spare.len());
        }
        let spare = self.plain.spare();
        let length_max = if self.short_reads > 0 { LOOKAHEAD_BYTES } else { usize::MAX };
        (spare.as_mut_ptr().cast(), spare.len().min(length_max))
    }

    /// Marks the first `length` bytes of the spare space as received. Returns whether they filled
    /// it.
    ///
    /// # Safety
    /// As for [`FrameReader::received`].
    pub(in crate::runtime::engine) unsafe fn received(&mut self, length: usize) -> bool {
        if let Some(arriving) = &mut self.arriving {
            arriving.filled += length;
            debug_assert!(arriving.filled <= arriving.frame_bytes + LOOKAHEAD_BYTES);
            return arriving.filled == arriving.frame_bytes + LOOKAHEAD_BYTES;
        }
        // SAFETY: the caller guarantees that the bytes were written.
        unsafe { self.plain.received(length) };
        let was_short = self.short_reads > 0;
        self.short_reads -= u8::from(was_short);
        self.plain.is_full() || (was_short && length == LOOKAHEAD_BYTES)
    }

    /// Returns whether reads are currently kept short, so that the next large frame can go directly
    /// into the app's memory. Such a read may leave received data in the socket.
    pub(in crate::runtime::engine) fn is_placing(&self) -> bool {
        self.short_reads > 0
    }

    /// See [`FrameReader::is_mid_frame`].
    pub(in crate::runtime::engine) fn is_mid_frame(&self) -> bool {
        self.arriving.is_some() || self.plain.is_mid_frame()
    }

    /// Returns the next complete frame, like [`FrameReader::next_frame`]. Call it until it returns
    /// `Ok(None)` before the next read.
    #[inline]
    pub(in crate::runtime::engine) fn next_frame(&mut self) -> Result<Option<Frame>, i32> {
        if self.arriving.is_some() {
            return Ok(self.take_placed().map(Frame::Placed));
        }
        if let Some(prefix) = self.plain.buffer.first_chunk() {
            let frame_bytes = usize::try_from(i32::from_be_bytes(*prefix)).unwrap_or(0);
            if (PLACED_BYTES_MIN..=self.plain.frame_bytes_max).contains(&frame_bytes) {
                self.offer(frame_bytes);
            }
        }
        let frame = self.plain.next_frame()?;
        self.is_offered &= frame.is_none();
        Ok(frame.map(Frame::Plain))
    }

    /// Lets the app choose memory for the frame at the front of `plain`. A frame that has already
    /// arrived completely stays in `plain`, but if the app offers memory for it, the next reads are
    /// still kept short, so that the next frame can go there directly.
    fn offer(&mut self, frame_bytes: usize) {
        let arrived = &self.plain.buffer[LENGTH_BYTES..];
        let (Some(placer), Some(head), false) =
            (&self.placer, arrived.get(..HEAD_BYTES), self.is_offered)
        else {
            return;
        };
        let buffer = placer.place(head, self.is_outgoing, frame_bytes + LOOKAHEAD_BYTES);
        self.short_reads = if buffer.is_some() { SHORT_READS } else { 0 };
        match buffer {
            Some(mut buffer) if arrived.len() < frame_bytes => {
                debug_assert_eq!(
                    (*buffer).as_ref().len(),
                    frame_bytes + LOOKAHEAD_BYTES,
                    "a placer returns a buffer of the length that it was asked for"
                );
                (*buffer).as_mut()[..arrived.len()].copy_from_slice(arrived);
                self.arriving = Some(Arriving { buffer, filled: arrived.len(), frame_bytes });
                self.plain.buffer.clear();
            }
            _ => self.is_offered = true,
        }
    }

    fn take_placed(&mut self) -> Option<Bytes> {
        let whole = self.arriving.take_if(|frame| frame.filled >= frame.frame_bytes)?;
        debug_assert!(!self.plain.is_mid_frame(), "no bytes bypass a frame that is arriving");
        let mut bytes = whole.buffer.freeze();
        self.plain.extend(&bytes[whole.frame_bytes..whole.filled]);
        bytes.truncate(whole.frame_bytes);
        Some(bytes)
    }
}

#[cfg(test)]
mod tests {
    use rand::seq::IndexedRandom;
    use rand::{RngExt, SeedableRng};
    use rand_chacha::ChaCha8Rng;

    use super::*;

    /// Returns a reader that receives a large frame directly into separate memory if the frame's
    /// first byte is not zero.
    fn reader() -> PlacingReader {
        let placer = FramePlacer::new(|head, _, length| {
            (head[0] > 0).then(|| Box::new(vec![0xdd_u8; length]) as _)
        });
        PlacingReader::new(200_000, Some(placer), false)
    }

    fn framed(frame: &[u8]) -> Vec<u8> {
        [&(frame.len() as i32).to_be_bytes(), frame].concat()
    }

    /// Feeds `stream` to `reader`. Returns each frame, and whether it was received directly into
    /// the app's memory.
    fn feed(
        reader: &mut PlacingReader,
        mut stream: &[u8],
        mut available: impl FnMut() -> usize,
    ) -> Result<Vec<(Bytes, bool)>, i32> {
        let mut frames = Vec::new();
        while !stream.is_empty() {
            let (spare, room) = reader.spare();
            assert!(room > 0);
            let length = room.min(stream.len()).min(available());
            // SAFETY: both sides have `length` bytes, which are written before they are taken in.
            let is_full = unsafe {
                spare.copy_from(stream.as_ptr(), length);
                reader.received(length)
            };
            assert_eq!(is_full, length == room);
            stream = &stream[length..];
            while let Some(frame) = reader.next_frame()? {
                frames.push(match frame {
                    Frame::Plain(frame) => (frame.freeze(), false),
                    Frame::Placed(frame) => (frame, true),
                });
            }
        }
        Ok(frames)
    }

    #[test]
    fn any_mix_of_frames_survives_any_reads() {
        let mut random = ChaCha8Rng::seed_from_u64(1);
        let content: Vec<_> = (0..201_000).map(|_| random.random_range(0..4_u8)).collect();
        let lengths = [0, 1, 250, 1018, 1020, 5000, PLACED_BYTES_MIN, 70_000, 200_000];
        let sent: Vec<_> =
            (0..500).map(|at| &content[at..][..*lengths.choose(&mut random).unwrap()]).collect();
        let stream = sent.iter().map(|frame| framed(frame)).collect::<Vec<_>>().concat();
        let (mut reader, reads) = (reader(), [1, 3, 700, 30_000, usize::MAX]);
        let frames = feed(&mut reader, &stream, || *reads.choose(&mut random).unwrap()).unwrap();
        assert!(frames.iter().map(|(frame, _)| &frame[..]).eq(sent));
        assert!(frames.iter().filter(|(_, is_placed)| *is_placed).count() > 30);
        assert!(!reader.is_mid_frame());
    }

    #[test]
    fn reads_are_short_only_while_large_frames_come() {
        let mut reader = reader();
        let mut is_placed =
            |length| feed(&mut reader, &framed(&vec![1; length]), || usize::MAX).unwrap()[0].1;
        assert_eq!(
            [50_000, 50_000, 10, 50_000, 9000].map(&mut is_placed),
            [false, true, false, true, false]
        );
        assert!(!reader.is_placing());
    }

    #[test]
    fn half_a_frame_counts_as_one_and_the_limit_holds() {
        let (mut waiting, half) = (reader(), |length| framed(&vec![1; length])[..9000].to_vec());
        assert_eq!(feed(&mut waiting, &half(200_000), || usize::MAX), Ok(Vec::new()));
        assert!(waiting.arriving.is_some() && waiting.is_mid_frame());
        assert_eq!(feed(&mut reader(), &half(200_001), || usize::MAX), Err(200_001));
    }
}
