//! Failures that end an event loop.

use super::LIMITS;
use crate::kafka::types::{Engine, MonotonicTime};
use crate::runtime::engine::{App, EngineError, Event, Io, LoopOptions, run};

/// An app that connects to itself, passes each event to its function, and never finishes.
pub(in crate::runtime::engine) struct Endless(pub(in crate::runtime::engine) fn(Event));

impl App for Endless {
    fn start(&mut self, io: &mut dyn Io) {
        let address = io.listen("127.0.0.1:0".parse().unwrap()).unwrap();
        io.connect(address);
    }

    fn on_event(&mut self, _: &mut dyn Io, event: Event) {
        self.0(event);
    }

    fn on_batch_end(&mut self, _: &mut dyn Io) {}

    fn deadline(&self) -> Option<MonotonicTime> {
        None
    }

    fn is_finished(&self) -> bool {
        false
    }
}

const PANICS: Endless = Endless(|event| {
    if let Event::Accepted { connection } = event {
        panic!("no room for {connection:?}");
    }
});

#[test]
fn a_panic_of_the_app_is_an_error_of_the_engine() {
    // Each engine runs twice, because a panic must leave the thread able to run another event loop.
    for (name, engine) in Engine::ALL.repeat(2) {
        let error = run(engine, PANICS, LIMITS, LoopOptions::default()).map(drop).unwrap_err();
        let EngineError::Panicked { engine, message } = &error else { panic!("{error}") };
        assert!(*engine == name && message.starts_with("no room for ConnectionId("), "{error}");
    }
}

#[test]
fn a_cpu_that_is_not_there_is_an_error() {
    for (name, engine) in Engine::ALL {
        let options = LoopOptions { cpu: Some(4000), ..LoopOptions::default() };
        let error = run(engine, PANICS, LIMITS, options).map(drop).unwrap_err();
        assert!(matches!(error, EngineError::Io { engine, .. } if engine == name), "{error}");
    }
}
