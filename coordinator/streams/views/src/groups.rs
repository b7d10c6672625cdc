//! The aggregates of a view's groups, kept so that rows can be taken out again.
//!
//! Under `g` and the digest of its keys, the state has a [`Group`]. For `min`, `max` and
//! `count(DISTINCT)` it also has the number of rows with each value: under `v`, that digest, the
//! aggregate's number, and the value in the encoding of keys.

use std::collections::BTreeMap;

use bigdecimal::BigDecimal;
use bytes::Bytes;
use catalog::objects::Table;
use changes::tables::row_of;
use common::datum::Datum;
use common::error::{Report, SqlError};
use common::numeric::Numeric;
use common::types::{Scalar, SqlType};
use partition::key::KeyColumn;
use serde::{Deserialize, Serialize};

use crate::grouping::Kind;
use crate::store::{Access, Digest, Entries, damaged, digest, packed, unpacked};
use crate::weighted::{ROW_OVERHEAD, Weighted, encoded};

/// What the groups of a view have.
#[derive(Default)]
pub(crate) struct Layout {
    pub(crate) keys: Vec<SqlType>,
    /// Each with the type of its argument.
    pub(crate) aggregates: Vec<(Kind, SqlType)>,
    pub(crate) is_total: bool,
}

/// A group, or what is added to one.
#[derive(Clone, Serialize, Deserialize)]
struct Group {
    /// A row.
    keys: Bytes,
    rows: i64,
    parts: Vec<Part>,
}

/// One aggregate of it.
#[derive(Clone, Default, Serialize, Deserialize)]
struct Part {
    /// Of the values, or of the distinct ones.
    count: i64,
    /// A count and a sum for each scale, and for each value that is not finite. The largest scale
    /// that is left is that of the result.
    sums: Vec<(i64, Numeric)>,
    /// The least or the greatest value: its key in the state, and a row with it.
    extreme: Option<(Bytes, Bytes)>,
}

/// For each key of a value in the state: the rows that are added, and a row with the value.
type Values = BTreeMap<Vec<u8>, (i64, Bytes)>;

/// Changes of groups.
pub(crate) struct Groups<'a> {
    layout: &'a Layout,
    changes: BTreeMap<Digest, (Group, Vec<Values>)>,
    bytes: usize,
}

impl Layout {
    /// A group's summary is its keys, and a count and a value for each aggregate.
    pub(crate) fn summary_types(&self) -> Vec<SqlType> {
        let parts = self.aggregates.iter().flat_map(|(kind, argument)| match kind {
            Kind::Least | Kind::Greatest => [Scalar::Int8.into(), *argument],
            _ => [Scalar::Int8.into(), Scalar::Numeric.into()],
        });
        self.keys.iter().copied().chain(parts).collect()
    }

    fn summary(&self, group: &Group) -> Result<Vec<Datum>, Report> {
        let mut row = row_of(&self.keys, &group.keys)?;
        for (part, (_, argument)) in group.parts.iter().zip(&self.aggregates) {
            row.push(Datum::Int8(part.count));
            match &part.extreme {
                Some((_, value)) => row.extend(row_of(&[*argument], value)?),
                None => row.push(total(&part.sums).map_or(Datum::Null, Datum::Numeric)),
            }
        }
        Ok(row)
    }
}

/// Adds `count` values, which are `times` the `sum`.
fn add_sum(sums: &mut Vec<(i64, Numeric)>, count: i64, sum: &Numeric, times: i64) {
    let is_same = |(_, known): &(i64, Numeric)| match (known, sum) {
        (Numeric::Finite(_), Numeric::Finite(_)) => known.display_scale() == sum.display_scale(),
        _ => known == sum,
    };
    let (before, known) =
        sums.iter().position(is_same).map_or((0, Numeric::zero()), |at| sums.swap_remove(at));
    let after = match (known, sum) {
        (Numeric::Finite(known), Numeric::Finite(added)) => Numeric::finite(
            (known + added * BigDecimal::from(times)).with_scale(sum.display_scale()),
        ),
        _ => sum.clone(),
    };
    if before + count != 0 || matches!(&after, Numeric::Finite(_) if after != Numeric::zero()) {
        sums.push((before + count, after));
    }
}

fn total(sums: &[(i64, Numeric)]) -> Option<Numeric> {
    sums.iter().map(|(_, sum)| sum.clone()).reduce(|a, b| {
        let scale = a.display_scale().max(b.display_scale());
        match (a, b) {
            (Numeric::Finite(a), Numeric::Finite(b)) => Numeric::finite((a + b).with_scale(scale)),
            (Numeric::Finite(_), other) | (other, Numeric::Finite(_)) => other,
            // Both infinities, or NaN.
            _ => Numeric::NaN,
        }
    })
}

fn ordered(ty: SqlType, value: &Datum, key: &mut Vec<u8>) -> Result<(), Report> {
    KeyColumn::ascending(ty).encode(value, key).map_err(|error| error.report())
}

fn group_key(group: &Digest) -> Vec<u8> {
    [b"g", &group[..]].concat()
}

fn values_key(group: &Digest, aggregate: usize) -> Vec<u8> {
    [b"v", &group[..], &u16::try_from(aggregate).unwrap_or(u16::MAX).to_be_bytes()].concat()
}

impl<'a> Groups<'a> {
    pub(crate) fn new(layout: &'a Layout) -> Self {
        Self { layout, changes: BTreeMap::new(), bytes: 0 }
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Adds `weight` times some rows of one group. `parts` has a count and a value for each
    /// aggregate: the sum of values of one scale, or the one value that they have.
    pub(crate) fn add(
        &mut self,
        keys: &[Datum],
        (rows, weight): (i64, i64),
        parts: &[Datum],
    ) -> Result<(), Report> {
        let (Layout { aggregates, .. }, mut key) = (self.layout, Vec::new());
        self.layout
            .keys
            .iter()
            .zip(keys)
            .try_for_each(|(ty, value)| ordered(*ty, value, &mut key))?;
        let name = digest(&key);
        if !self.changes.contains_key(&name) {
            let (keys, count) = (Bytes::from(encoded(&self.layout.keys, keys)?), aggregates.len());
            self.bytes += keys.len() + ROW_OVERHEAD * (1 + count);
            let group = Group { keys, rows: 0, parts: vec![Part::default(); count] };
            self.changes.insert(name, (group, vec![Values::new(); count]));
        }
        let Some((group, values)) = self.changes.get_mut(&name) else { return Ok(()) };
        group.rows += rows * weight;
        for (at, (part, (kind, ty))) in parts.chunks(2).zip(aggregates).enumerate() {
            let [Datum::Int8(count @ 1..), value] = part else { continue };
            let (count, own) = (count * weight, &mut group.parts[at]);
            if let Kind::Count | Kind::Sum | Kind::Average = kind {
                own.count += count;
                if let Datum::Numeric(sum) = value {
                    add_sum(&mut own.sums, count, sum, weight);
                }
                continue;
            }
            let (mut key, mut own) = (values_key(&name, at), Vec::new());
            ordered(*ty, value, &mut own)?;
            let row = if *kind == Kind::CountDistinct {
                key.extend(digest(&own));
                Vec::new()
            } else {
                key.extend(own);
                encoded(&[*ty], std::slice::from_ref(value))?
            };
            self.bytes += key.len() + row.len() + ROW_OVERHEAD;
            values[at].entry(key).or_insert((0, row.into())).0 += count;
        }
        Ok(())
    }

    /// Takes the changes, and answers those of the groups' summaries.
    pub(crate) async fn apply(
        &mut self,
        (access, store): (&Access<'_>, &Table),
        entries: &mut Entries,
    ) -> Result<Weighted, Report> {
        let (layout, changes) = (self.layout, std::mem::take(&mut self.changes));
        self.bytes = 0;
        let of_values =
            changes.values().flat_map(|(_, values)| values).flat_map(Values::keys).cloned();
        let keys: Vec<_> = changes.keys().map(group_key).chain(of_values).collect();
        let found = access.get(store, &keys).await?;
        let stored = |key: &[u8]| found.get(key).map(|(value, _)| value);
        let mut summaries = Weighted::new(layout.summary_types());
        for (name, (change, values)) in changes {
            let known: Option<Group> =
                stored(&group_key(&name)).map(|it| unpacked(it)).transpose()?;
            known.iter().try_for_each(|old| summaries.add(&layout.summary(old)?, -1))?;
            let empty = || Group {
                rows: 0,
                parts: vec![Part::default(); values.len()],
                keys: change.keys.clone(),
            };
            let mut group = known.unwrap_or_else(empty);
            group.rows += change.rows;
            for (at, ((part, added), mut values)) in
                group.parts.iter_mut().zip(&change.parts).zip(values).enumerate()
            {
                part.count += added.count;
                added.sums.iter().for_each(|(count, sum)| add_sum(&mut part.sums, *count, sum, 1));
                values.retain(|_, (added, _)| *added != 0);
                for (key, value) in &mut values {
                    let known: Option<(i64, Bytes)> =
                        stored(key).map(|it| unpacked(it)).transpose()?;
                    let (before, row) = known.unwrap_or((0, value.1.clone()));
                    *value =
                        Some((before + value.0, row)).filter(|it| it.0 >= 0).ok_or_else(damaged)?;
                    part.count += i64::from(value.0 > 0) - i64::from(before > 0);
                    entries.insert(key.clone(), (value.0 > 0).then(|| packed(value)));
                }
                if let kind @ (Kind::Least | Kind::Greatest) = layout.aggregates[at].0 {
                    let prefixes = [at, at + 1].map(|at| values_key(&name, at));
                    part.find_extreme((access, store), prefixes, &values, kind == Kind::Greatest)
                        .await?;
                }
            }
            if group.rows < 0
                || group.parts.iter().any(|part| part.count < 0 || part.count > group.rows)
            {
                return Err(damaged());
            }
            let exists = group.rows > 0 || layout.is_total;
            if exists {
                summaries.add(&layout.summary(&group)?, 1)?;
            }
            entries.insert(group_key(&name), exists.then(|| packed(&group)));
        }
        Ok(summaries)
    }
}

impl Part {
    /// `values` have their new counts, which the state between the two keys does not have yet.
    async fn find_extreme(
        &mut self,
        (access, store): (&Access<'_>, &Table),
        [lo, hi]: [Vec<u8>; 2],
        values: &Values,
        is_greatest: bool,
    ) -> Result<(), Report> {
        let is_gone = |key: &[u8]| values.get(key).is_some_and(|(count, _)| *count == 0);
        if self.extreme.take_if(|(key, _)| is_gone(key)).is_some() && self.count > 0 {
            let wanted = values.values().filter(|(count, _)| *count == 0).count() + 1;
            let found = access.entries(store, [&lo, &hi], (wanted, is_greatest)).await?;
            if let Some((key, value)) = found.into_iter().find(|(key, _)| !is_gone(key)) {
                self.extreme = Some((key, unpacked::<(i64, Bytes)>(&value)?.1));
            }
        }
        let left = values.iter().filter(|(_, (count, _))| *count > 0);
        let all = left
            .map(|(key, (_, row))| (Bytes::copy_from_slice(key), row.clone()))
            .chain(self.extreme.take());
        self.extreme = if is_greatest { all.max() } else { all.min() };
        Ok(())
    }
}
