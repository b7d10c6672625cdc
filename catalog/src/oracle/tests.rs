//! The oracle's promises, and the bounds that a node derives from them, on clocks of the test.

use std::time::Duration;

use common::clock::Clock;
use parking_lot::Mutex;
use proptest::prelude::*;

use super::bounds::{Readings, Sample};
use super::*;
use crate::store::Store;

const LEASE: Duration = Duration::from_millis(250);
const MILLISECOND: Duration = Duration::from_millis(1);

/// The monotonic time, and how far the time of day is ahead of it.
#[derive(Debug)]
struct SettableClock(Mutex<(Duration, i64)>);

impl Clock for SettableClock {
    fn unix_micros(&self) -> i64 {
        let (now, offset) = *self.0.lock();
        now.as_micros() as i64 + offset
    }

    fn monotonic(&self) -> Duration {
        self.0.lock().0
    }
}

/// An oracle, and a node whose clock has a rate of its own.
struct Scene {
    _directory: tempfile::TempDir,
    store: Arc<Store>,
    clock: Arc<SettableClock>,
    oracle: Oracle,
    readings: Readings,
    now: Duration,
    rate: f64,
    /// What the oracle promises of the offset, and how far the node's time of day is ahead, in µs.
    offsets: (u32, i64),
}

impl Scene {
    fn new(rate: f64) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let store = Arc::new(Store::open(directory.path()).unwrap().0);
        let clock = Arc::new(SettableClock(Mutex::new((Duration::ZERO, 1 << 50))));
        let oracle = Oracle::open(Arc::clone(&store) as _, Arc::clone(&clock) as _);
        let (readings, now) = Default::default();
        Self { _directory: directory, store, clock, oracle, readings, now, rate, offsets: (0, 0) }
    }

    fn pass(&mut self, time: Duration) {
        self.clock.0.lock().0 += time;
        self.now += time.mul_f64(self.rate);
    }

    fn read(&mut self, there: Duration, back: Duration) -> bool {
        let (max_offset_ms, ahead) = self.offsets;
        let (sent, at_sent) = (self.now, self.clock.unix_micros() + ahead);
        self.pass(there);
        let reading = self.oracle.read_clock(|| LEASE).unwrap();
        self.pass(back);
        reading.is_none_or(|reading| {
            let sample = Sample::new(ClockReading { max_offset_ms, ..reading }, sent, self.now);
            let sample = sample.narrowed([at_sent, self.clock.unix_micros() + ahead]);
            sample.is_some_and(|sample| self.readings.add(sample))
        })
    }

    /// A timestamp of the oracle, once it may be answered.
    fn take(&mut self, count: u32) -> Timestamp {
        let first = self.oracle.take(count).unwrap();
        self.pass(self.oracle.overrun());
        Timestamp(first.0 + u64::from(count) - 1)
    }

    fn settle(&mut self) {
        for _ in 0..20 {
            self.pass(100 * MILLISECOND);
            assert!(self.read(MILLISECOND, MILLISECOND));
        }
    }
}

#[derive(Clone, Copy, Debug)]
enum Step {
    Pass(u64),
    Read(u64, u64),
    Take(u32),
    Commit,
    SetTimeOfDay(i64),
    Wander(f64),
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        8 => (0..80_000_u64).prop_map(Step::Pass),
        8 => (0..20_000_u64, 0..20_000_u64).prop_map(|(there, back)| Step::Read(there, back)),
        4 => prop_oneof![1..100_u32, 1..10_000_000_u32].prop_map(Step::Take),
        8 => Just(Step::Commit),
        1 => (-200_000..5_000_000_i64).prop_map(Step::SetTimeOfDay),
        2 => (0.9996..1.0004).prop_map(Step::Wander),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 64,
        rng_seed: proptest::test_runner::RngSeed::Fixed(1),
        ..ProptestConfig::default()
    })]

    #[test]
    fn timestamps_are_in_real_time_order(
        rate in 0.5..2.0,
        steps in prop::collection::vec(step(), 200),
    ) {
        let (mut scene, mut newest, mut commits) = (Scene::new(rate), Timestamp::MIN, 0);
        scene.settle();
        for step in [Step::Commit].into_iter().chain(steps) {
            let mut at = None;
            match step {
                Step::Pass(micros) => scene.pass(Duration::from_micros(micros)),
                Step::Read(there, back) => {
                    let [there, back] = [there, back].map(Duration::from_micros);
                    prop_assert!(scene.read(there, back));
                }
                Step::Take(count) => at = Some(scene.take(count)),
                Step::Commit => {
                    let Some(bounds) = scene.readings.bounds(scene.now) else { continue };
                    at = Some(bounds.above(scene.now)).filter(|at| *at < bounds.end());
                    if let Some(at) = at {
                        commits += 1;
                        scene.pass((bounds.passes(at) - scene.now).div_f64(scene.rate));
                        prop_assert!(scene.take(1) > at);
                    }
                }
                Step::SetTimeOfDay(micros) => scene.clock.0.lock().1 += micros,
                Step::Wander(factor) => scene.rate = rate * factor,
            }
            prop_assert!(at.is_none_or(|at| at > newest), "{step:?}");
            newest = at.unwrap_or(newest);
        }
        prop_assert!(commits > 0);
    }
}

#[test]
fn a_clock_that_changes_its_rate_is_distrusted_for_a_while() {
    for rate in [0.95, 1.05] {
        let mut scene = Scene::new(1.0);
        scene.settle();
        scene.rate = rate;
        scene.pass(100 * MILLISECOND);
        assert!(!scene.read(MILLISECOND, MILLISECOND));
        scene.settle();
        assert!(scene.readings.bounds(scene.now).is_none());
        (0..35).for_each(|_| scene.settle());
        assert!(scene.readings.bounds(scene.now).is_some());
    }
}

#[test]
fn a_reading_that_was_held_up_does_not_lengthen_the_wait() {
    let mut scene = Scene::new(1.0);
    scene.settle();
    assert!(scene.read(40 * MILLISECOND, 40 * MILLISECOND));
    let bounds = scene.readings.bounds(scene.now).unwrap();
    assert!(bounds.passes(bounds.above(scene.now)) < scene.now + 8 * MILLISECOND);
}

#[test]
fn the_oracle_follows_the_time_of_day_once_its_promise_has_ended() {
    let mut scene = Scene::new(1.0);
    scene.settle();
    scene.clock.0.lock().1 += 3_600_000_000;
    assert!(physical_micros(scene.take(1)) < scene.clock.unix_micros() - 3_599_000_000);
    assert_eq!(scene.oracle.read_clock(|| LEASE).unwrap(), None);
    scene.pass(LEASE);
    assert_eq!(physical_micros(scene.take(1)), scene.clock.unix_micros());
    assert!(scene.oracle.read_clock(|| LEASE).unwrap().is_some());
}

#[test]
fn the_next_run_begins_above_every_promise() {
    for is_clean in [false, true] {
        let mut scene = Scene::new(1.0);
        scene.take(1);
        scene.pass(Duration::from_millis(9_900));
        let until = scene.oracle.read_clock(|| LEASE).unwrap().unwrap().until;
        assert_eq!(scene.oracle.end_promises(), LEASE);
        assert_eq!(scene.oracle.read_clock(|| LEASE).unwrap(), None);
        if is_clean {
            scene.oracle.return_window().unwrap();
        }
        assert!(Oracle::open(scene.store, scene.clock).take(1).unwrap() > until);
    }
}

#[test]
fn synchronized_clocks_narrow_the_bounds_of_a_distant_node() {
    for (ahead, there) in [(0, 40), (1_999, 5), (-1_999, 5), (1_999, 75), (-1_999, 75)] {
        let wait = |max_offset_ms: u32| {
            let mut scene = Scene { offsets: (max_offset_ms, ahead), ..Scene::new(1.0) };
            for _ in 0..50 {
                scene.pass(50 * MILLISECOND);
                assert!(scene.read(there * MILLISECOND, (80 - there) * MILLISECOND));
            }
            let bounds = scene.readings.bounds(scene.now).unwrap();
            let above = bounds.above(scene.now);
            assert!(scene.take(1) < above);
            let wait = bounds.passes(above) - scene.now;
            scene.pass(wait);
            assert!(scene.take(1) > above);
            wait
        };
        assert!(wait(0) > 80 * MILLISECOND && wait(2) < 5 * MILLISECOND, "{ahead}, {there}");
    }
    for since_start in [0, 500] {
        let mut scene = Scene { offsets: (2, 45_000), ..Scene::new(1.0) };
        scene.pass(since_start * MILLISECOND);
        assert!(!scene.read(40 * MILLISECOND, 40 * MILLISECOND), "{since_start}");
    }
}
