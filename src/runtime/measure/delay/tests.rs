use super::*;

fn micros(round_trip: u64, jitter: u64) -> Delay {
    let [round_trip, jitter] = [round_trip, jitter].map(Duration::from_micros);
    Delay { round_trip, jitter, ..Delay::default() }
}

/// Returns the achieved round trip in microseconds over 1,000 frames, whose timers each fire
/// `late_us(frame)` microseconds late.
fn achieved_us(delay: Delay, late_us: impl Fn(u64) -> u64) -> u128 {
    let link = Link::new(delay);
    for frame in 0..1_000 {
        let hold = link.depart(MonotonicTime(frame * 1_000_000), Duration::ZERO);
        link.arrive(hold, hold.until.plus(Duration::from_micros(late_us(frame))));
    }
    let mut holds = Holds::default();
    link.add_to(&mut holds);
    holds.round_trip((delay.setting, delay.round_trip), 1_000).unwrap().as_micros()
}

#[test]
fn late_timers_are_compensated_and_rare_stalls_are_not() {
    for asked in [200, 2_000, 20_000] {
        let late_us = |frame: u64| if frame % 50 == 7 { 5_000 } else { 30 + frame * 7 % 20 };
        let achieved = achieved_us(micros(asked, 0), late_us);
        assert!(achieved.abs_diff(asked.into()) <= u128::from(asked) / 40, "{achieved} of {asked}");
    }
}

#[test]
fn lateness_that_cannot_be_compensated_is_recorded() {
    let achieved = achieved_us(micros(200, 0), |_| 475);
    assert!((990..=1_010).contains(&achieved), "{achieved}");
}

#[test]
fn jitter_spreads_around_half_the_round_trip_and_no_frame_waits_for_another() {
    let link = Link { seed: 1.into(), ..Link::new(micros(1_000, 200)) };
    let depart = |frame: u64| link.depart(MonotonicTime(frame * 50_000), Duration::ZERO);
    let holds: Vec<_> = (0..10_000).map(depart).collect();
    assert!(holds.is_sorted_by_key(|hold| hold.until));
    let mut lengths: Vec<_> = holds.iter().map(|hold| hold.length_ns / 1_000).collect();
    lengths.sort_unstable();
    assert!((400..405).contains(&lengths[0]) && (595..=600).contains(&lengths[9_999]));
    assert!((495..=505).contains(&lengths[5_000]), "{}", lengths[5_000]);
    assert_eq!(Link::new(micros(0, 200)).depart(MonotonicTime(5), Duration::ZERO).until.0, 5);
}

#[test]
fn jitter_does_not_shorten_the_round_trips_of_a_peer_that_waits_for_each_response() {
    let link = Link { seed: 1.into(), ..Link::new(micros(1_000, 1_000)) };
    let end =
        (0..10_000).fold(MonotonicTime::ZERO, |now, _| link.depart(now, Duration::ZERO).until);
    let round_trip_us = end.0 / 5_000 / 1_000;
    assert!((980..=1_020).contains(&round_trip_us), "{round_trip_us}");
}

#[test]
fn a_route_survives_text_and_is_installed_until_dropped() {
    let route = |port, delay| Route { address: SocketAddr::from(([127, 0, 0, 103], port)), delay };
    let (far, near) = (route(1, micros(500, 20)), route(2, micros(0, 0)));
    assert_eq!(far.to_string().parse(), Ok(far));
    let controller = route(3, Delay { setting: Setting::ControllerRtt, ..far.delay });
    assert_eq!(controller.to_string().parse(), Ok(controller));
    let fixed = route(4, Delay { window_bytes: NonZeroU32::new(1_000), ..far.delay });
    assert_eq!(fixed.to_string().parse(), Ok(fixed));
    for malformed in ["", "127.0.0.1:1,5,0,0", "127.0.0.1:1,5", "host:1,5,0", "127.0.0.1:1,-5,0"] {
        assert!(malformed.parse::<Route>().is_err(), "{malformed}");
    }
    let installed = Installed::new(&[far, near]);
    assert!(routes().contains(&far) && link_to(near.address).is_none());
    drop(installed);
    assert!(link_to(far.address).is_none());
}

#[tokio::test]
async fn a_timer_never_fires_early_even_after_it_was_cancelled() {
    let mut timer = Timer::default();
    for _ in 0..10 {
        let soon = clock::now().plus(Duration::from_micros(50));
        tokio::select! {
            biased;
            slept = timer.sleep_until(soon) => slept.unwrap(),
            () = std::future::ready(()) => {}
        }
        let at = clock::now().plus(Duration::from_micros(300));
        timer.sleep_until(at).await.unwrap();
        assert!(clock::now() >= at);
    }
}
