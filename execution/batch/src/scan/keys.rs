//! The keys of a join's build side, on their way to a scan.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use arrow::array::{ArrayRef, AsArray};
use arrow::datatypes::{DataType, Int64Type};
use parking_lot::Mutex;

use crate::memory::Reservation;

/// A build side with more rows gets no set.
const KEYS_MAX: usize = 4 << 20;
/// A set has one bit for each number between its keys if those are no more than this, or than 64
/// for each key. Otherwise it has 16 for each key, which a hash chooses.
const EXACT_BITS: u64 = 8 << 20;
const EXACT_BITS_PER_KEY: u64 = 64;
const HASHED_BITS_PER_KEY: usize = 16;
const MIXER: u64 = 0x9e37_79b9_7f4a_7c15;

/// A set of integers that may also have some others.
#[derive(Debug)]
pub struct KeySet {
    /// A number's bit is `(number - least) * factor >> shift`.
    least: i64,
    factor: u64,
    shift: u32,
    words: Vec<u64>,
    _memory: Reservation,
}

impl KeySet {
    /// `None` if the pool has no room for it.
    fn of(keys: &[i64]) -> Option<Self> {
        let (least, greatest) = (keys.iter().min(), keys.iter().max());
        let (least, greatest) = least.zip(greatest).map_or((0, 0), |(min, max)| (*min, *max));
        let span = greatest.abs_diff(least);
        let (factor, shift, bits) =
            match span < EXACT_BITS.max(EXACT_BITS_PER_KEY * keys.len() as u64) {
                true => (1, 0, span as usize + 1),
                false => {
                    let bits = (HASHED_BITS_PER_KEY * keys.len()).next_power_of_two();
                    (MIXER, u64::BITS - bits.ilog2(), bits)
                }
            };
        let memory = Reservation::spillable("the keys of a join");
        memory.grow(bits / 8).ok()?;
        let mut set =
            Self { least, factor, shift, words: vec![0; bits.div_ceil(64)], _memory: memory };
        for key in keys {
            let bit = set.bit(*key);
            set.words[(bit / 64) as usize] |= 1 << (bit % 64);
        }
        Some(set)
    }

    #[inline]
    fn bit(&self, number: i64) -> u64 {
        (number.wrapping_sub(self.least) as u64).wrapping_mul(self.factor) >> self.shift
    }

    /// False if the number is none of its keys.
    #[inline]
    pub fn may_have(&self, number: i64) -> bool {
        let bit = self.bit(number);
        self.words.get((bit / 64) as usize).is_some_and(|word| word >> (bit % 64) & 1 == 1)
    }
}

/// What a scan has of one join.
#[derive(Clone, Debug)]
pub struct JoinKeys {
    /// Position in the stored row.
    pub column: usize,
    pub(crate) collection: Arc<Collection>,
}

impl PartialEq for JoinKeys {
    fn eq(&self, other: &Self) -> bool {
        self.column == other.column && Arc::ptr_eq(&self.collection, &other.collection)
    }
}

impl JoinKeys {
    /// The keys for a stream of the scan, once all are known.
    pub fn set(&self, stream: usize) -> Option<Arc<KeySet>> {
        match &*self.collection.state(stream).lock() {
            State::Published(set) => Some(Arc::clone(set)),
            State::Collecting { .. } | State::Abandoned => None,
        }
    }
}

/// The keys of all streams of a build side together, or of each by itself.
#[derive(Debug)]
pub(crate) struct Collection {
    states: Vec<Mutex<State>>,
    has_begun: Vec<AtomicBool>,
}

#[derive(Debug)]
enum State {
    Collecting { keys: Vec<i64>, streams_left: usize, memory: Reservation },
    Published(Arc<KeySet>),
    Abandoned,
}

impl Collection {
    pub(crate) fn new(streams: usize, is_parallel: bool) -> Self {
        let (sets, streams_left) = if is_parallel { (streams.max(1), 1) } else { (1, streams) };
        let state = |_| {
            let memory = Reservation::spillable("the keys of a join");
            Mutex::new(State::Collecting { keys: Vec::new(), streams_left, memory })
        };
        let has_begun = (0..streams).map(|_| AtomicBool::new(false)).collect();
        Self { states: (0..sets).map(state).collect(), has_begun }
    }

    fn state(&self, stream: usize) -> &Mutex<State> {
        &self.states[if self.states.len() == 1 { 0 } else { stream }]
    }

    pub(crate) fn collector(self: &Arc<Self>, stream: usize) -> Collector {
        // A second execution may have other keys.
        if self.has_begun[stream].swap(true, Ordering::Relaxed) {
            *self.state(stream).lock() = State::Abandoned;
        }
        Collector { collection: Arc::clone(self), stream }
    }
}

/// Takes the keys of one stream. Nothing is published if it is dropped.
pub(crate) struct Collector {
    collection: Arc<Collection>,
    stream: usize,
}

impl Collector {
    pub(crate) fn add(&self, values: &ArrayRef) {
        let state = &mut *self.collection.state(self.stream).lock();
        let State::Collecting { keys, memory, .. } = state else { return };
        let has_room = keys.len() + values.len() <= KEYS_MAX
            && memory.grow(2 * values.len() * size_of::<i64>()).is_ok();
        match arrow::compute::cast(values, &DataType::Int64) {
            Ok(values) if has_room => {
                keys.extend(values.as_primitive::<Int64Type>().iter().flatten())
            }
            _ => *state = State::Abandoned,
        }
    }

    pub(crate) fn finish(self) {
        let state = &mut *self.collection.state(self.stream).lock();
        let State::Collecting { keys, streams_left, .. } = state else { return };
        *streams_left -= 1;
        if *streams_left == 0 {
            *state = KeySet::of(keys).map_or(State::Abandoned, |set| State::Published(set.into()));
        }
    }
}

#[cfg(test)]
mod tests {
    use arrow::array::Int32Array;

    use super::*;

    #[test]
    fn a_set_has_its_keys_and_few_others() {
        for step in [1, 3, 1 << 40] {
            let keys = Vec::from_iter((-500..500).map(|number| number * 7 * step));
            let set = KeySet::of(&keys).unwrap();
            assert!(keys.iter().all(|key| set.may_have(*key)));
            let others = keys.iter().filter(|key| set.may_have(**key + 1)).count();
            assert!(others <= if step < 1 << 40 { 0 } else { 150 }, "{others} for {step}");
        }
        let ends = KeySet::of(&[i64::MIN, i64::MAX]).unwrap();
        assert!(ends.may_have(i64::MIN) && ends.may_have(i64::MAX));
        assert!(![0, 1, i64::MIN].into_iter().any(|key| KeySet::of(&[]).unwrap().may_have(key)));
    }

    #[test]
    fn keys_are_published_once_all_their_streams_have_ended_for_the_first_time() {
        let give = |keys: &JoinKeys, stream: usize| {
            let collector = keys.collection.collector(stream);
            collector.add(&(Arc::new(Int32Array::from(vec![Some(stream as i32), None])) as _));
            collector.finish();
        };
        let has =
            |keys: &JoinKeys, stream| keys.set(stream).map(|it| [0, 1].map(|key| it.may_have(key)));
        let [shared, each] = [false, true].map(|is_parallel| JoinKeys {
            column: 0,
            collection: Collection::new(2, is_parallel).into(),
        });
        [&shared, &each].into_iter().for_each(|keys| give(keys, 1));
        assert_eq!(
            [has(&shared, 1), has(&each, 0), has(&each, 1)],
            [None, None, Some([false, true])]
        );
        give(&shared, 0);
        assert_eq!(has(&shared, 5), Some([true, true]));
        give(&shared, 0);
        assert_eq!(has(&shared, 0), None);
    }
}
