//! The two levels of a file's index. The root lists groups, and a group's index page its blocks.
//!
//! Both are an [`IndexPage`]: the last version of each item, and the offsets of its pages in two
//! sections. Those are the narrow and the wide one for a block, and the index and the filter one
//! for a group. The root continues:
//!
//! | contents | meaning |
//! | --- | --- |
//! | [`KeyParts`] | what the filters have of a key |
//! | a count | of the columns |
//! | for each column | its width, and each group's smallest and largest number |
//! | for each column, and for the tails | its symbol table |

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use common::ids::Timestamp;

use super::page::Section;
use crate::chunk::{Bounds, Cells, ColumnHistory, Numbers, Positions, SymbolTable};
use crate::codec::{Input, put_count};
use crate::error::Result;
use crate::rows::Width;
use crate::shape::{KeyParts, Shape};

#[derive(Debug)]
pub(super) struct IndexPage {
    pub(super) count: usize,
    pub(super) last: Positions,
    /// For both sections, where each item's page begins, and where the last one ends.
    offsets: [Numbers; 2],
}

impl IndexPage {
    pub(super) fn parse(page: &Bytes) -> Result<Self> {
        Self::read(&mut Input::new(page))
    }

    fn read(input: &mut Input<'_>) -> Result<Self> {
        let last = Positions::parse(input, u32::MAX as usize)?;
        let count = last.count;
        let offsets = [Numbers::parse(input, count + 1)?, Numbers::parse(input, count + 1)?];
        Ok(Self { count, last, offsets })
    }

    pub(super) fn page(&self, section: Section, item: usize) -> Range<u64> {
        self.pages(section, item..item + 1)
    }

    pub(super) fn all_pages(&self, section: Section) -> Range<u64> {
        self.pages(section, 0..self.count)
    }

    pub(super) fn pages(&self, section: Section, items: Range<usize>) -> Range<u64> {
        let offsets =
            &self.offsets[usize::from(matches!(section, Section::Wide | Section::Filter))];
        offsets.get(items.start) as u64..offsets.get(items.end) as u64
    }
}

/// Collects the items of one index page after the other.
pub(super) struct IndexBuilder {
    keys: Cells,
    written: Vec<i64>,
    offsets: [Vec<i64>; 2],
}

impl IndexBuilder {
    pub(super) fn new() -> Self {
        Self { keys: Cells::default(), written: Vec::new(), offsets: [vec![0], vec![0]] }
    }

    pub(super) fn count(&self) -> usize {
        self.written.len()
    }

    /// Adds an item by its last version, and by where its two pages end.
    pub(super) fn push(&mut self, key: &[u8], written: Timestamp, ends: [u64; 2]) {
        self.keys.push(key);
        self.written.push(written.0 as i64);
        self.offsets.iter_mut().zip(ends).for_each(|(offsets, end)| offsets.push(end as i64));
    }

    /// The page of the items so far. The next page's items begin where these end.
    pub(super) fn finish(&mut self) -> Vec<u8> {
        let mut page = Vec::new();
        Positions::encode((&self.keys.all(), true), &self.written, &mut page);
        for offsets in &mut self.offsets {
            Numbers::encode(offsets, &mut page);
            offsets.drain(..offsets.len() - 1);
        }
        self.keys.clear();
        self.written.clear();
        page
    }
}

#[derive(Debug)]
pub(super) struct Root {
    pub(super) groups: IndexPage,
    pub(super) key: KeyParts,
    pub(super) widths: Vec<Width>,
    bounds: Vec<[Numbers; 2]>,
    /// For each column, and then for the tails.
    pub(super) symbols: Vec<Option<Arc<SymbolTable>>>,
}

impl Root {
    /// Appends what follows the list of groups. `bounds` has those of each group's columns.
    pub(super) fn encode(
        shape: &Shape,
        bounds: &[Vec<Bounds>],
        columns: &[ColumnHistory],
        out: &mut Vec<u8>,
    ) {
        shape.key.encode(out);
        put_count(shape.widths.len(), out);
        for (column, width) in shape.widths.iter().enumerate() {
            width.encode(out);
            let (lows, highs): (Vec<_>, Vec<_>) = bounds.iter().map(|group| group[column]).unzip();
            Numbers::encode(&lows, out);
            Numbers::encode(&highs, out);
        }
        columns.iter().for_each(|column| column.symbols.encode(out));
    }

    pub(super) fn parse(page: &Bytes) -> Result<Self> {
        let input = &mut Input::new(page);
        let groups = IndexPage::read(input)?;
        let key = KeyParts::parse(input)?;
        let mut widths = Vec::new();
        let mut bounds = Vec::new();
        for _ in 0..input.items()? {
            widths.push(Width::parse(input)?);
            bounds
                .push([Numbers::parse(input, groups.count)?, Numbers::parse(input, groups.count)?]);
        }
        let symbols = (0..=widths.len()).map(|_| Ok(SymbolTable::parse(input)?.map(Arc::new)));
        let symbols = symbols.collect::<Result<_>>()?;
        Ok(Self { groups, key, widths, bounds, symbols })
    }

    /// The memory that it takes beside its page.
    pub(super) fn extra_bytes(&self) -> usize {
        size_of_val(&*self.bounds)
            + self.symbols.iter().flatten().count() * size_of::<SymbolTable>()
    }

    /// `None` for a column that the file lacks.
    pub(super) fn bounds(&self, group: usize, column: usize) -> Option<Bounds> {
        self.bounds.get(column).map(|[lows, highs]| (lows.get(group), highs.get(group)))
    }
}
