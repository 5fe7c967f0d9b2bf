//! Tests of an app that talks to an echo server over a delayed link.

use std::io::{Read, Write as _};
use std::net::TcpListener;
use std::thread;

use super::*;
use crate::runtime::measure::delay::{Delay, Installed, Route, Setting};

const LIMITS: Limits =
    Limits { frame_bytes_max: 1 << 20, half_frame_idle_max: Duration::from_secs(600) };
const DELAY: Delay = Delay {
    round_trip: Duration::from_millis(20),
    jitter: Duration::from_millis(4),
    setting: Setting::ZoneRtt,
    window_bytes: None,
};
const FRAMES: u8 = 50;

/// A test app that sends numbered frames to an echo server, and one last frame just as it finishes.
struct Caller {
    address: SocketAddr,
    sent: MonotonicTime,
    echoes: Vec<(Vec<u8>, Duration)>,
}

impl App for Caller {
    fn start(&mut self, io: &mut dyn Io) {
        io.connect(self.address);
    }

    fn on_event(&mut self, io: &mut dyn Io, event: Event) {
        match event {
            Event::Connected { connection } => {
                self.sent = io.now();
                for number in 0..FRAMES {
                    let payload = vec![Bytes::from_static(b"p"); usize::from(number % 3)];
                    io.send(connection, vec![number].into(), &payload);
                }
                assert_eq!(io.unsent_bytes(connection), 0, "they are within the window");
            }
            Event::Frame { connection, frame, received } => {
                self.echoes.push((frame.to_vec(), received.since(self.sent)));
                if self.is_finished() {
                    io.send(connection, Bytes::from_static(b"last"), &[]);
                    io.close(connection);
                }
            }
            other => panic!("{other:?}"),
        }
    }

    fn on_batch_end(&mut self, _: &mut dyn Io) {}

    fn deadline(&self) -> Option<MonotonicTime> {
        None
    }

    fn is_finished(&self) -> bool {
        self.echoes.len() == usize::from(FRAMES)
    }
}

fn delays_both_directions(
    delay: Delay,
    run: fn(Caller, Limits, LoopOptions) -> Result<Caller, EngineError>,
) -> Caller {
    let listener = TcpListener::bind("127.0.0.104:0").unwrap();
    let address = listener.local_addr().unwrap();
    let server = thread::spawn(move || {
        let (mut stream, _) = listener.accept().unwrap();
        let (mut seen, mut buffer) = (Vec::new(), [0; 256]);
        while let Ok(read @ 1..) = stream.read(&mut buffer) {
            seen.extend_from_slice(&buffer[..read]);
            let _ = stream.write_all(&buffer[..read]);
        }
        seen
    });
    let installed = Installed::new(&[Route { address, delay }]);
    let caller = Caller { address, sent: MonotonicTime::ZERO, echoes: Vec::new() };
    let caller = run(caller, LIMITS, LoopOptions::default()).unwrap();
    // Each direction's timer may be set up to 0.1 ms early.
    let least = DELAY.round_trip - DELAY.jitter - Duration::from_micros(200);
    for (number, (frame, took)) in (0..).zip(&caller.echoes) {
        assert_eq!(frame[..], [number, b'p', b'p'][..1 + usize::from(number % 3)]);
        assert!(*took >= least, "{took:?}");
    }
    assert!(server.join().unwrap().ends_with(b"last"));
    assert!(
        installed.holds().round_trip((DELAY.setting, DELAY.round_trip), 2 * u64::from(FRAMES))
            >= Some(least)
    );
    caller
}

#[test]
fn uring_delays_both_directions_in_order_and_sends_the_last_frame() {
    delays_both_directions(DELAY, run_client);
}

#[test]
fn responses_beyond_the_window_wait_for_further_round_trips() {
    let delay = Delay { window_bytes: std::num::NonZeroU32::new(10), ..DELAY };
    let echoes = delays_both_directions(delay, run_client).echoes;
    let windows = echoes.iter().map(|(frame, _)| frame.len() as u32).sum::<u32>() / 10;
    assert!(echoes.last().unwrap().1 >= DELAY.round_trip * (windows - 1));
}

#[cfg(feature = "glommio")]
#[test]
fn glommio_delays_both_directions_in_order_and_sends_the_last_frame() {
    delays_both_directions(DELAY, |app, limits, options| {
        run(Engine::Glommio, app, limits, options)
    });
}
