//! From bounds with their values to ranges of keys.
//!
//! Each list of values multiplies the beginnings of the keys, and the range of the next column
//! follows each of them. Under a hash prefix, when not all hashed columns have values, the same
//! ranges are read in each bucket.

use std::borrow::Cow;

use batch::inverted::{Search, SearchedColumn, Sought, key_of};
use bytes::Bytes;
use common::datum::Datum;
use datafusion::logical_expr::Operator;
use partition::hash::{HASH_PREFIX_LEN, bucket_prefix, hash_prefix};
use partition::key::{KeyColumn, KeySchema};
use partition::range::{KeyRange, successor};
use types::format_settings::TimeZone;
use types::regexp::literals;

use crate::access::ctids;
use crate::access::paths::Bounds;
use crate::access::terms::Test;
use crate::access::values::{Fit, VALUE, fit, fixed_start, local_times, of_sort_key};

/// Of the tokens that a row must all have, so many are looked at.
const TOKENS_MAX: usize = 16;
/// Room for both bounds of most lookups.
const PREFIX_BYTES: usize = 48;

/// Why there are no ranges.
pub(crate) enum NoRanges {
    TooMany,
    /// A value has no position among the keys.
    Unsuited,
}

/// The keys of one structure, for the values of one row.
pub(crate) struct Ranges<'a> {
    pub(crate) key: &'a KeySchema,
    /// The values that tests name by position.
    pub(crate) values: &'a [Cow<'a, Datum>],
    pub(crate) zone: TimeZone,
    pub(crate) count_max: usize,
}

impl Ranges<'_> {
    /// The one beginning of keys that equalities with single values leave, which is the usual case
    /// of [`Self::prefixes`]. `None` in any other.
    pub(crate) fn only_prefix(&self, bounds: &Bounds<Test<usize>>) -> Option<Vec<u8>> {
        let Bounds { equal, range, .. } = bounds;
        let KeySchema { columns, hash_columns, hash_buckets, salts } = self.key;
        if equal.len() < 1.max(*hash_columns) || !range.is_empty() || !salts.is_empty() {
            return None;
        }
        let mut prefix = Vec::with_capacity(PREFIX_BYTES);
        prefix.resize(if *hash_columns > 0 { HASH_PREFIX_LEN } else { 0 }, 0);
        for (at, (test, column)) in equal.iter().zip(columns).enumerate() {
            let Test::OneOf(positions) = test else { return None };
            let [position] = positions[..] else { return None };
            let value = Some(&*self.values[position]).filter(|value| !value.is_null())?;
            let Fit::Exactly(value) = fit(value, column.ty)? else { return None };
            column.encode(&value, &mut prefix).ok()?;
            if at + 1 == *hash_columns {
                let hash = hash_prefix(&prefix[HASH_PREFIX_LEN..], *hash_buckets);
                prefix[..HASH_PREFIX_LEN].copy_from_slice(&hash);
            }
        }
        debug_assert!(self.prefixes(equal).is_ok_and(|all| all == [prefix.as_slice()]));
        Some(prefix)
    }

    /// The beginnings of keys that the equalities leave.
    pub(crate) fn prefixes(&self, equal: &[Test<usize>]) -> Result<Vec<Vec<u8>>, NoRanges> {
        if let [Test::Ctid(table, position), ..] = equal {
            return ctids::keys(*table, self.key, &self.values[*position]);
        }
        let mut first = Vec::with_capacity(PREFIX_BYTES);
        first.resize(if self.key.hash_columns > 0 { HASH_PREFIX_LEN } else { 0 }, 0);
        let mut prefixes = vec![first];
        for (at, (test, column)) in equal.iter().zip(&self.key.columns).enumerate() {
            prefixes = match test {
                Test::OneOf(positions) => self.extended(
                    prefixes,
                    *column,
                    positions.iter().map(|position| &*self.values[*position]),
                )?,
                Test::AnyOf(position) => match &*self.values[*position] {
                    Datum::Array(elements) => self.extended(prefixes, *column, elements.iter())?,
                    _ => Vec::new(),
                },
                _ => {
                    prefixes
                        .iter_mut()
                        .try_for_each(|prefix| encode(*column, &Datum::Null, prefix))?;
                    prefixes
                }
            };
            for prefix in prefixes.iter_mut().filter(|_| at + 1 == self.key.hash_columns) {
                let hash = hash_prefix(&prefix[HASH_PREFIX_LEN..], self.key.hash_buckets);
                prefix[..HASH_PREFIX_LEN].copy_from_slice(&hash);
            }
        }
        Ok(self.key.spread(prefixes, equal.len()))
    }

    /// Each prefix with each of the values that the column can have.
    fn extended<'v>(
        &self,
        mut prefixes: Vec<Vec<u8>>,
        column: KeyColumn,
        values: impl ExactSizeIterator<Item = &'v Datum>,
    ) -> Result<Vec<Vec<u8>>, NoRanges> {
        if prefixes.len().saturating_mul(values.len()) > self.count_max {
            return Err(NoRanges::TooMany);
        }
        let (is_single, mut longer) = (values.len() == 1, Vec::new());
        for value in values.filter(|value| !value.is_null()) {
            let Fit::Exactly(value) = fit(value, column.ty).ok_or(NoRanges::Unsuited)? else {
                continue;
            };
            if is_single {
                prefixes.iter_mut().try_for_each(|prefix| encode(column, &value, prefix))?;
                return Ok(prefixes);
            }
            for mut prefix in prefixes.iter().cloned() {
                encode(column, &value, &mut prefix)?;
                longer.push(prefix);
            }
        }
        Ok(longer)
    }

    /// Adds the ranges of some bounds; `by_bucket`: none of them may span buckets.
    pub(crate) fn add(
        &self,
        bounds: &Bounds<Test<usize>>,
        by_bucket: bool,
        out: &mut Vec<KeyRange>,
    ) -> Result<(), NoRanges> {
        if bounds.is_empty() && (!by_bucket || self.key.hash_columns == 0) {
            out.push(KeyRange::all());
            return Ok(());
        }
        let mut prefixes = self.prefixes(&bounds.equal)?;
        let buckets =
            if bounds.equal.len() < self.key.hash_columns { self.key.hash_buckets } else { 0 };
        if out.len() + prefixes.len().saturating_mul(buckets.max(1) as usize) > self.count_max {
            return Err(NoRanges::TooMany);
        }
        if buckets > 0 {
            let in_bucket = |bucket, prefix: &Vec<u8>| {
                [&bucket_prefix(bucket, buckets), &prefix[HASH_PREFIX_LEN..]].concat()
            };
            prefixes = (0..buckets)
                .flat_map(|bucket| prefixes.iter().map(move |prefix| in_bucket(bucket, prefix)))
                .collect();
        }
        let Some(column) =
            self.key.columns.get(bounds.equal.len()).filter(|_| !bounds.range.is_empty())
        else {
            out.extend(prefixes.into_iter().map(KeyRange::owned_prefix));
            return Ok(());
        };
        let within = self.within(*column, &bounds.range)?;
        if let Some(hi) = within.hi.as_ref().filter(|_| !within.is_empty()) {
            let under = |prefix: &[u8], rest: &Bytes| Bytes::from([prefix, rest].concat());
            out.extend(prefixes.iter().map(|prefix| KeyRange {
                lo: under(prefix, &within.lo),
                hi: Some(under(prefix, hi)),
            }));
        }
        Ok(())
    }

    /// Adds the ranges of the tokens that the [terms](super::searches::search_terms) of one column
    /// go by. Answers whether each of them has all rows that match.
    pub(crate) fn add_tokens(
        &self,
        column: SearchedColumn,
        searches: &[Test<usize>],
        out: &mut Vec<KeyRange>,
    ) -> Result<bool, NoRanges> {
        let unscoped = [Vec::new()];
        let sought = match searches {
            [test] if column.is_scalar() && test.is_equality() => {
                let keys = Ranges { key: &key_of([column.ty]), ..*self }.prefixes(searches)?;
                let positions: Vec<_> = keys.iter().map(|key| KeyRange::point(key)).collect();
                column.at_positions(&positions, &unscoped)
            }
            _ if column.is_scalar() => {
                let positions = self.within(KeyColumn::ascending(column.ty), searches)?;
                column.at_positions(&[positions], &unscoped)
            }
            [test, equal @ ..] if column.is_scoped() => {
                let key = &key_of(column.scope().map(|(_, ty)| ty));
                self.sought(&column, test, &Ranges { key, ..*self }.prefixes(equal)?)?
            }
            _ => {
                let each = searches.iter().map(|test| self.sought(&column, test, &unscoped));
                Sought::of_all(each.collect::<Result<Vec<_>, _>>()?.into_iter().flatten())
            }
        };
        let Sought { tokens, needs_all } = sought.ok_or(NoRanges::Unsuited)?;
        // Texts often begin alike, so the tokens are taken from all over the value.
        let step = if needs_all { tokens.len().div_ceil(TOKENS_MAX).max(1) } else { 1 };
        out.extend(tokens.into_iter().step_by(step));
        Ok(needs_all)
    }

    /// The tokens of one test; `None` if rows without any may match.
    fn sought(
        &self,
        column: &SearchedColumn,
        test: &Test<usize>,
        scopes: &[Vec<u8>],
    ) -> Result<Option<Sought>, NoRanges> {
        let values = test.values().iter().flat_map(|at| match (test, &*self.values[*at]) {
            (Test::AnyOf(_), Datum::Array(elements)) => &elements[..],
            (_, value) => std::slice::from_ref(value),
        });
        let of_value = |value: &Datum| match (test.search()?, value) {
            (Search::SortKey, Datum::Bytea(key)) => {
                column.sought(Search::Equals, &of_sort_key(key, column.ty)?, scopes)
            }
            (search, value) => column.sought(search, value, scopes),
        };
        let (mut each, mut count) = (Vec::new(), 0);
        for value in values {
            if count > self.count_max {
                return Err(NoRanges::TooMany);
            }
            let Some(sought) = of_value(value) else { return Ok(None) };
            count += sought.tokens.len();
            each.push(sought);
        }
        Ok(Some(Sought::of_any(each)))
    }

    /// The encoded values of one column that all tests leave.
    fn within(&self, column: KeyColumn, tests: &[Test<usize>]) -> Result<KeyRange, NoRanges> {
        tests
            .iter()
            .try_fold(not_null(), |left, test| Ok(left.intersect(&self.range(column, test)?)))
    }

    /// The encoded values of one column that a test leaves.
    fn range(&self, column: KeyColumn, test: &Test<usize>) -> Result<KeyRange, NoRanges> {
        let Some(value) = test.values().first().map(|position| &*self.values[*position]) else {
            return Ok(not_null());
        };
        match (test, value) {
            (_, Datum::Null) => Ok(nothing()),
            (Test::Compare(op, _), value) => compared(column, *op, value),
            (Test::InZone(op, _), Datum::Timestamp(instant)) => {
                let (earliest, latest) =
                    local_times(*instant, self.zone).ok_or(NoRanges::Unsuited)?;
                let from = compared(column, Operator::GtEq, &Datum::Timestamp(earliest))?;
                let to = compared(column, Operator::LtEq, &Datum::Timestamp(latest))?;
                Ok(match op {
                    Operator::Gt | Operator::GtEq => from,
                    Operator::Lt | Operator::LtEq => to,
                    _ => from.intersect(&to),
                })
            }
            (Test::Like(_), Datum::Text(pattern)) => starting(column, fixed_start(pattern)),
            (Test::Has(Search::Regexp { ignores_case: false }, _), Datum::Text(pattern)) => {
                starting(column, literals::fixed_start(pattern))
            }
            (Test::StartsWith(_), Datum::Text(start)) => starting(column, start.clone()),
            _ => Err(NoRanges::Unsuited),
        }
    }
}

fn encode(column: KeyColumn, value: &Datum, out: &mut Vec<u8>) -> Result<(), NoRanges> {
    column.encode(value, out).map_err(|_| NoRanges::Unsuited)
}

fn not_null() -> KeyRange {
    KeyRange { lo: Bytes::from_static(&[VALUE]), hi: Some(Bytes::from_static(&[VALUE + 1])) }
}

fn nothing() -> KeyRange {
    KeyRange { lo: Bytes::new(), hi: Some(Bytes::new()) }
}

fn compared(column: KeyColumn, op: Operator, value: &Datum) -> Result<KeyRange, NoRanges> {
    let is_lower = matches!(op, Operator::Gt | Operator::GtEq);
    let (bound, is_included) = match fit(value, column.ty).ok_or(NoRanges::Unsuited)? {
        Fit::Exactly(bound) => (bound, matches!(op, Operator::GtEq | Operator::LtEq)),
        Fit::After(floor) => (Cow::Owned(floor), !is_lower),
        Fit::BelowAll => return Ok(if is_lower { not_null() } else { nothing() }),
        Fit::AboveAll => return Ok(if is_lower { nothing() } else { not_null() }),
    };
    let mut encoded = Vec::with_capacity(16);
    encode(column, &bound, &mut encoded)?;
    // In a descending column the upper bound comes first.
    let is_first = is_lower != column.descending;
    let edge =
        if is_first == is_included { Some(Bytes::from(encoded)) } else { successor(&encoded) };
    Ok(if is_first {
        KeyRange { lo: edge.ok_or(NoRanges::Unsuited)?, hi: None }
    } else {
        KeyRange { lo: Bytes::new(), hi: edge }
    })
}

fn starting(column: KeyColumn, start: String) -> Result<KeyRange, NoRanges> {
    let mut encoded = Vec::with_capacity(start.len() + 2);
    encode(column, &Datum::Text(start), &mut encoded)?;
    // The byte that ends a text.
    encoded.pop();
    Ok(KeyRange::prefix(&encoded))
}
