//! The random source: one generator makes every choice, so results depend on the order of draws.

use std::sync::Arc;
use std::time::Duration;

use clap::ValueEnum;
use parking_lot::Mutex;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

/// What goes wrong, and how often. Thousandths (`permille`) are of messages, or of operations of a
/// disk.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct FaultRates {
    /// Added to the time of every message, and of all work on a disk.
    pub(crate) distance_ms: u64,
    pub(crate) sync_ms: u64,
    /// Added to the way of calls to the catalog, and to that of their answers.
    pub(crate) catalog_ms: (u64, u64),
    pub(crate) delay_ms_max: u64,
    /// Messages that take up to `slow_ms_max`.
    pub(crate) slow_permille: u32,
    pub(crate) slow_ms_max: u64,
    /// Prepare outcomes that take so long to arrive.
    pub(crate) slow_prepare_permille: u32,
    /// Commits and prepares whose answer is lost, and whose caller learns that only much later.
    pub(crate) stalled_permille: u32,
    /// Requests about advisory locks that do not arrive.
    pub(crate) lost_advisory_permille: u32,
    /// Requests and answers, each, that do not arrive.
    pub(crate) lost_permille: u32,
    /// Steps (an arriving request, a leaving answer) at which the called or the calling node dies.
    pub(crate) crash_per_million: u32,
    pub(crate) disk_ms_max: u64,
    /// Writes and syncs at which the node dies.
    pub(crate) disk_death_per_million: u32,
    /// Syncs that fail.
    pub(crate) sync_error_per_million: u32,
    /// Statements while which the client goes away.
    pub(crate) vanish_permille: u32,
    /// How often (mean, in milliseconds) two nodes stop hearing each other; 0 for never.
    pub(crate) cut_every_ms: u64,
    /// How often (mean, in milliseconds) some node dies out of the blue; 0 for never.
    pub(crate) crash_every_ms: u64,
}

/// Which kinds of faults occur.
#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
pub(crate) enum FaultProfile {
    /// All kinds.
    Any,
    /// Nodes die often.
    Restarts,
    /// Nodes restart while clients think between the statements of a transaction.
    Thinking,
    /// Messages are slow, and clients go away.
    Vanishing,
    /// Syncs fail often.
    FailingSyncs,
    /// Replicated nodes fail one after another, over a good network and good disks.
    Failovers,
    /// All kinds, and partitions move in every seed.
    Moves,
    /// As `moves`, with a replication slot and incremental views.
    Streams,
    /// As `failovers`, with round trips of up to 300 ms.
    SlowNetwork,
    /// As `failovers`, with syncs of up to 1 s, and in some seeds a slow network too.
    SlowDisks,
    /// As `failovers`, and the files of one node's copies are damaged.
    Damage,
    /// As `failovers`, and the catalog is far away in one direction, so that bounds on its clock
    /// are wide.
    Clocks,
    /// Long pauses and cuts, stopped clocks, hung files and shrunk limits, beside schema changes,
    /// transactions that only lock, advisory locks and a backup.
    Wide,
}

impl FaultProfile {
    /// Whether nodes fail one after another, and the membership and the schema stay.
    pub(crate) fn is_of_failovers(self) -> bool {
        matches!(
            self,
            Self::Failovers | Self::SlowNetwork | Self::SlowDisks | Self::Damage | Self::Clocks
        )
    }
}

/// The generator, and the fault rates. Clones share it.
#[derive(Clone, Debug)]
pub(crate) struct RandomSource(Arc<Mutex<State>>);

#[derive(Debug)]
struct State {
    random: StdRng,
    fault_rates: FaultRates,
}

impl RandomSource {
    /// Starts without faults.
    pub(crate) fn new(seed: u64) -> Self {
        Self(Arc::new(Mutex::new(State {
            random: StdRng::seed_from_u64(seed),
            fault_rates: FaultRates::default(),
        })))
    }

    /// Restarts the generator.
    pub(crate) fn reseed(&self, seed: u64) {
        self.0.lock().random = StdRng::seed_from_u64(seed);
    }

    pub(crate) fn fault_rates(&self) -> FaultRates {
        self.0.lock().fault_rates
    }

    pub(crate) fn set_fault_rates(&self, fault_rates: FaultRates) {
        self.0.lock().fault_rates = fault_rates;
    }

    /// Chooses the fault rates: every seed has some faults, and many seeds have few.
    pub(crate) fn choose_fault_rates(&self, fault_profile: FaultProfile) -> FaultRates {
        let any = self.choose_any();
        let good = FaultRates {
            delay_ms_max: any.delay_ms_max.min(3),
            disk_ms_max: any.disk_ms_max.min(2),
            ..FaultRates::default()
        };
        match fault_profile {
            FaultProfile::Any | FaultProfile::Moves | FaultProfile::Streams => any,
            FaultProfile::Failovers | FaultProfile::Damage => good,
            FaultProfile::Clocks => {
                FaultRates { catalog_ms: *self.pick(&[(30, 0), (30, 0), (0, 30)]), ..good }
            }
            FaultProfile::SlowNetwork => {
                FaultRates { distance_ms: *self.pick(&[20, 42, 100, 150]), ..good }
            }
            FaultProfile::SlowDisks => FaultRates {
                sync_ms: *self.pick(&[120, 400, 1_000]),
                distance_ms: *self.pick(&[0, 0, 150]),
                ..good
            },
            FaultProfile::Restarts => FaultRates {
                crash_per_million: 4_000,
                crash_every_ms: 1_500,
                disk_death_per_million: 3_000,
                ..any
            },
            FaultProfile::Thinking => FaultRates {
                crash_every_ms: 1_500,
                delay_ms_max: any.delay_ms_max,
                ..FaultRates::default()
            },
            FaultProfile::Wide => FaultRates {
                stalled_permille: *self.pick(&[0, 50, 150]),
                lost_advisory_permille: *self.pick(&[0, 150]),
                crash_per_million: 0,
                disk_death_per_million: 0,
                sync_error_per_million: 0,
                ..*self.pick(&[any, good])
            },
            FaultProfile::FailingSyncs => FaultRates { sync_error_per_million: 50_000, ..any },
            FaultProfile::Vanishing => FaultRates {
                slow_permille: 10,
                slow_prepare_permille: 500,
                slow_ms_max: 5_000,
                vanish_permille: 200,
                lost_permille: 20,
                cut_every_ms: 0,
                crash_every_ms: 0,
                crash_per_million: 0,
                ..any
            },
        }
    }

    fn choose_any(&self) -> FaultRates {
        let one_of = |list: &[u64]| list[self.below(list.len() as u64) as usize];
        let small = |list: &[u64]| u32::try_from(one_of(list)).unwrap_or(0);
        FaultRates {
            distance_ms: 0,
            sync_ms: 0,
            catalog_ms: (0, 0),
            stalled_permille: 0,
            lost_advisory_permille: 0,
            delay_ms_max: one_of(&[0, 1, 3, 10, 40]),
            slow_permille: small(&[0, 0, 5, 30]),
            slow_prepare_permille: small(&[0, 0, 100]),
            slow_ms_max: one_of(&[50, 400, 2_000, 7_000]),
            lost_permille: small(&[0, 0, 2, 10, 40]),
            crash_per_million: small(&[0, 0, 300, 1_500]),
            disk_ms_max: one_of(&[0, 0, 2, 10]),
            disk_death_per_million: small(&[0, 0, 1_000, 5_000]),
            sync_error_per_million: small(&[0, 0, 0, 4_000]),
            vanish_permille: small(&[0, 10, 40]),
            cut_every_ms: one_of(&[0, 0, 4_000, 1_000]),
            crash_every_ms: one_of(&[0, 0, 8_000, 2_000]),
        }
    }

    /// A number below `end`; 0 for 0.
    pub(crate) fn below(&self, end: u64) -> u64 {
        if end == 0 { 0 } else { self.0.lock().random.random_range(0..end) }
    }

    /// Whether something happens that happens this often.
    pub(crate) fn permille(&self, of_thousand: u32) -> bool {
        of_thousand > 0 && self.below(1_000) < u64::from(of_thousand)
    }

    pub(crate) fn per_million(&self, of_million: u32) -> bool {
        of_million > 0 && self.below(1_000_000) < u64::from(of_million)
    }

    /// One of some.
    pub(crate) fn pick<'a, T>(&self, list: &'a [T]) -> &'a T {
        &list[self.below(list.len() as u64) as usize]
    }

    pub(crate) fn millis(&self, end: u64) -> Duration {
        Duration::from_millis(self.below(end))
    }

    /// How long a message takes.
    pub(crate) fn delay(&self) -> Duration {
        let fault_rates = self.fault_rates();
        if self.permille(fault_rates.slow_permille) {
            self.millis(fault_rates.slow_ms_max + 1)
        } else {
            Duration::from_millis(fault_rates.distance_ms)
                + self.millis(fault_rates.delay_ms_max + 1)
        }
    }
}
