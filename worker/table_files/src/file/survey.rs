//! What a file's index says about its keys and rows, without a look at the blocks.

use std::ops::{Range, RangeInclusive};
use std::sync::Arc;

use super::index::IndexPage;
use super::page::Section;
use super::{Access, File, FileCursor};
use crate::error::Result;
use crate::rows::Width;
use crate::version::start_of;

/// The numbers that are wanted in a column. They compare as signed integers, and NULL is none.
#[derive(Clone, Debug)]
pub struct ColumnBounds {
    pub column: usize,
    pub numbers: RangeInclusive<i64>,
}

impl ColumnBounds {
    /// False if a stored row of these columns is certainly outside of the bounds.
    pub fn may_hold_for(&self, row: &[u8], widths: &[Width]) -> bool {
        match crate::rows::cell(row, widths, self.column) {
            Some(Some(cell)) => {
                widths[self.column].number(cell).is_none_or(|it| self.numbers.contains(&it))
            }
            Some(None) => false,
            None => true,
        }
    }
}

impl File {
    /// The keys of the first groups from a key on in which a row of these columns may be within all
    /// bounds.
    pub(crate) fn keys_within(
        &self,
        from: &[u8],
        widths: &[Width],
        bounds: &[ColumnBounds],
    ) -> Result<Option<Range<Vec<u8>>>> {
        let root = self.root()?;
        // A file with other widths has divided its rows at other places.
        let agreeing =
            root.widths.iter().zip(widths).take_while(|(own, other)| own == other).count();
        let may_match = |group: &usize| {
            bounds.iter().filter(|wanted| wanted.column < agreeing).all(|wanted| {
                root.bounds(*group, wanted.column).is_none_or(|(low, high)| {
                    low.max(*wanted.numbers.start()) <= high.min(*wanted.numbers.end())
                })
            })
        };
        let (mut lo, mut hi) = (Vec::new(), Vec::new());
        let mut groups = root.groups.last.rank(start_of(from), &mut hi)..root.groups.count;
        let Some(first) = groups.find(may_match) else { return Ok(None) };
        // The last key of a group may have further versions in the next one.
        if first > 0 {
            root.groups.last.read_key(first - 1, &mut lo);
        }
        root.groups.last.read_key(groups.take_while(may_match).last().unwrap_or(first), &mut hi);
        hi.push(0);
        Ok(Some(lo..hi))
    }

    /// Keys at which groups end, and which divide a range into up to `count` parts of one size.
    pub(crate) fn group_bounds(&self, keys: Range<&[u8]>, count: usize) -> Result<Vec<Vec<u8>>> {
        let (root, mut key) = (self.root()?, Vec::new());
        let [first, last] = [keys.start, keys.end]
            .map(|it| root.groups.last.rank(start_of(it), &mut key).min(root.groups.count - 1));
        let groups = last.saturating_sub(first) + 1;
        let count = count.min(groups);
        let bound = |part| {
            root.groups.last.read_key(first + part * groups / count - 1, &mut key);
            key.clone()
        };
        Ok((1..count).map(bound).collect())
    }

    /// About which share of its keys come before this one. The filter of a group grows with its
    /// keys, and the blocks of a group are taken to be alike.
    pub(crate) fn share_before(&self, key: &[u8]) -> Result<f64> {
        if *key <= *self.summary.first_key || *key > *self.summary.last_key {
            return Ok(f64::from(*key > *self.summary.last_key));
        }
        let (root, buffer) = (self.root()?, &mut Vec::new());
        let group = root.groups.last.rank(start_of(key), buffer).min(root.groups.count - 1);
        let index = self.index(&root.groups, group, Access::Random)?;
        let within = (index.last.rank(start_of(key), buffer) as f64 + 0.5) / index.count as f64;
        let shares = shares_of(&root.groups, group);
        Ok(shares.start + within * (shares.end - shares.start))
    }

    /// A cursor at about this share of the keys.
    pub(crate) fn cursor_at_share(self: &Arc<Self>, share: f64) -> Result<FileCursor> {
        let root = self.root()?;
        let (mut group, mut end) = (0, root.groups.count - 1);
        while group < end {
            let middle = group.midpoint(end);
            let is_before = shares_of(&root.groups, middle).end <= share;
            if is_before { group = middle + 1 } else { end = middle }
        }
        let (index, shares) =
            (self.index(&root.groups, group, Access::Random)?, shares_of(&root.groups, group));
        let within = (share - shares.start) / (shares.end - shares.start);
        let block = ((within * index.count as f64) as usize).min(index.count - 1);
        let mut key = Vec::new();
        index.last.read_key(block, &mut key);
        let last = (&*key, std::cmp::Reverse(index.last.written(block)));
        FileCursor::in_block_of(
            self,
            last,
            within * index.count as f64 - block as f64,
            Access::Once,
        )
    }

    /// The index page of one of these groups.
    pub(super) fn index(
        &self,
        groups: &IndexPage,
        group: usize,
        access: Access,
    ) -> Result<Arc<IndexPage>> {
        let page = groups.page(Section::Index, group);
        self.cached(Section::Index, page, access, |page| Ok((0, IndexPage::parse(page)?)))
    }
}

fn shares_of(groups: &IndexPage, group: usize) -> Range<f64> {
    let own = groups.page(Section::Filter, group);
    let all = groups.all_pages(Section::Filter).end.max(1) as f64;
    own.start as f64 / all..own.end as f64 / all
}
