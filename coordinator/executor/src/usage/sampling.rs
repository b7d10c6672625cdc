//! Notes the [lookups](super::lookups) of statements in the sample of their transaction.

use common::datum::Datum;
use common::types::SqlType;
use partition::key::KeyColumn;
use schema::foreign_keys::as_integer;
use telemetry::sample::{self, Access, Known, Origin};
use telemetry::tally::{self, Count, Use, Uses};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::lookups::{self, Lookup, Operand, PROBES_MAX, Source};
use crate::prepared::Prepared;
use crate::session::SessionState;

/// Between two transactions of a client: hands in the sample of the last, and draws for the next.
pub fn next_transaction(session: &mut SessionState) {
    let coordinator = &session.coordinator;
    let next = session.settings.is_sampled().then(|| coordinator.samples.draw()).flatten();
    let was_sampled = std::mem::replace(&mut session.is_sampled, next.is_some());
    if (was_sampled || next.is_some())
        && let Some(ended) = sample::exchange(next)
    {
        let (version, now) = (coordinator.cache.peek().version(), coordinator.clock.monotonic());
        coordinator.samples.keep(ended, session.connected.database_oid(), version, now);
    }
}

/// A statement of a sampled transaction.
pub(crate) struct SampledCall {
    number: u16,
    seed: u32,
    /// What the statements around it had counted before.
    before: Vec<Uses>,
}

impl SampledCall {
    pub(crate) fn begin() -> Box<Self> {
        let (number, seed) = sample::with(|sample| {
            sample.statements = sample.statements.saturating_add(1);
            (sample.statements, sample.seed)
        })
        .unwrap_or_default();
        let before = tally::with(|tally| tally.uses.clone()).unwrap_or_default();
        Box::new(Self { number, seed, before })
    }

    pub(crate) fn end(&self, prepared: &Prepared, parameters: &[Datum]) {
        let known = &prepared.usage.lookups;
        for lookup in known.get_or_init(|| lookups::of(&prepared.bound, prepared.view.state())) {
            let (times, rows) = self.extent(lookup);
            if times == 0 && lookup.is_prunable {
                continue;
            }
            let joined = times.clamp(1, PROBES_MAX);
            let hashes = |(attnum, ty, source): &(i16, SqlType, Source)| {
                let hashes = self.hashes(source, *ty, parameters, joined).into_iter();
                hashes.map(|(origin, hash)| Known(*attnum, origin, hash)).collect()
            };
            let columns: Vec<Vec<Known>> = lookup.columns.iter().map(hashes).collect();
            let probes = columns.iter().map(Vec::len).max().unwrap_or(0).max(1);
            for probe in 0..probes {
                let values =
                    columns.iter().filter_map(|all| all.get(probe.checked_rem(all.len())?));
                let access = Access {
                    table: lookup.table.0,
                    kind: lookup.kind,
                    statement: self.number,
                    rows: u32::try_from(rows.div_ceil(probes as u64)).unwrap_or(u32::MAX),
                    values: values.copied().collect(),
                    assigned: lookup.assigned.clone(),
                };
                sample::with(|sample| sample.add(access));
            }
        }
    }

    /// For how many different values a join has looked into the table, and the rows that were read.
    fn extent(&self, lookup: &Lookup) -> (usize, u64) {
        let read = |uses: &[Uses]| {
            let mut sum = Count::default();
            for ((_, kind), count) in uses.iter().filter(|((of, _), _)| *of == lookup.table.0) {
                match kind {
                    Use::Scan => sum += Count { times: count.times * PROBES_MAX as u64, ..*count },
                    Use::Key | Use::Index(_) => sum += *count,
                    Use::Insert | Use::Update | Use::Delete => {}
                }
            }
            sum
        };
        let (now, before) =
            (tally::with(|it| read(&it.uses)).unwrap_or_default(), read(&self.before));
        let times = usize::try_from(now.times.saturating_sub(before.times)).unwrap_or(PROBES_MAX);
        (times, now.rows.saturating_sub(before.rows))
    }

    fn hashes(
        &self,
        source: &Source,
        ty: SqlType,
        parameters: &[Datum],
        joined: usize,
    ) -> Vec<(Origin, u32)> {
        let made_up = |from: u64| xxh3_64_with_seed(&from.to_le_bytes(), self.seed.into()) as u32;
        let of_join = |class: usize, probe: usize| {
            made_up(u64::from(self.number) << 48 | (class as u64) << 8 | probe as u64)
        };
        let operands = match source {
            Source::Given(operands) => operands,
            Source::Found(class) => return vec![(Origin::Found, of_join(*class, 0))],
            Source::Joined(class) => {
                return (0..joined).map(|probe| (Origin::Joined, of_join(*class, probe))).collect();
            }
        };
        let of_value = |value: &Datum| {
            let narrowed = as_integer(value, ty.scalar).filter(|_| ty.arrow().is_integer());
            Some((
                Origin::Value,
                KeyColumn::ascending(ty).short_hash(narrowed.as_ref().unwrap_or(value))?,
            ))
        };
        let mut hashes = Vec::new();
        for operand in operands {
            let value = match operand {
                Operand::Constant(value) => Some(value),
                Operand::Parameter(at) => parameters.get(*at),
                Operand::Computed(expression) => {
                    hashes.push((Origin::Computed, made_up(*expression)));
                    None
                }
            };
            match value {
                Some(Datum::Array(all)) => {
                    hashes.extend(all.iter().take(PROBES_MAX).filter_map(of_value))
                }
                value => hashes.extend(value.and_then(of_value)),
            }
        }
        hashes
    }
}
