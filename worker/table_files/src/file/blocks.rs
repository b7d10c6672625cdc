//! Finds and reads the blocks of a file.

use std::sync::Arc;

use bytes::Bytes;

use super::index::{IndexPage, Root};
use super::page::Section;
use super::{File, Pages};
use crate::block::{Block, ChunkPlace};
use crate::chunk::Column;
use crate::codec::Input;
use crate::error::{FileError, Result};
use crate::rows::Width;
use crate::version::Position;

/// A sequential reader reads the pages of so many blocks at once. It may need no further ones, and
/// these stay in the processor's cache until they are decoded.
const BLOCKS_PER_READ: usize = 16;

/// How much of a file a reader expects to need.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Access {
    /// It reads single blocks, and caches those that are likely to be read again.
    Random,
    /// It reads single blocks, caches all, and is likely to go on to many further blocks.
    Onward,
    /// It reads single blocks, and caches none.
    Once,
    /// It reads a few blocks at once, goes on to the next ones, and caches none.
    Sequential,
}

/// A reader that is at one block of a file.
pub(super) struct Blocks {
    pub(super) root: Arc<Root>,
    group: Group,
    /// The block's number in its group.
    number: usize,
    pub(super) block: Arc<Block>,
    /// The block's wide page, once a column has needed it.
    wide: Option<Bytes>,
}

struct Group {
    file: Arc<File>,
    access: Access,
    number: usize,
    index: Arc<IndexPage>,
    /// The narrow pages and the wide ones that a sequential reader has read last.
    pages: [Option<Pages>; 2],
}

impl Group {
    fn open(file: &Arc<File>, root: &Root, access: Access, number: usize) -> Result<Self> {
        let index = file.index(&root.groups, number, access)?;
        Ok(Self { file: Arc::clone(file), access, number, index, pages: [None, None] })
    }

    fn block(&mut self, root: &Root, block: usize) -> Result<Arc<Block>> {
        let parse = |page: &Bytes| Block::parse(page, root.widths.len());
        match self.access {
            Access::Once | Access::Sequential => {
                parse(&self.read(Section::Narrow, block)?).map(Arc::new)
            }
            Access::Random | Access::Onward => {
                let page = self.index.page(Section::Narrow, block);
                self.file.cached(Section::Narrow, page, self.access, |page| {
                    parse(page).map(|block| (size_of_val(&*block.chunks), block))
                })
            }
        }
    }

    fn wide_page(&mut self, block: usize) -> Result<Bytes> {
        match self.access {
            Access::Once | Access::Sequential => self.read(Section::Wide, block),
            Access::Random | Access::Onward => {
                let page = self.index.page(Section::Wide, block);
                self.file.cached_bytes(Section::Wide, page, self.access).map(Arc::unwrap_or_clone)
            }
        }
    }

    fn read(&mut self, section: Section, block: usize) -> Result<Bytes> {
        let page = self.index.page(section, block);
        if self.access == Access::Once {
            return self.file.page(section, page);
        }
        let next =
            || self.index.pages(section, block..self.index.count.min(block + BLOCKS_PER_READ));
        let pages = match &mut self.pages[usize::from(section == Section::Wide)] {
            Some(pages) if pages.has(&page) => pages,
            other => other.insert(self.file.pages(section, next(), self.access)?),
        };
        pages.unseal(&self.file.footer, page)
    }
}

impl Blocks {
    /// Opens the block in a group that has the first version at or after a position. Without such a
    /// version it opens the group's last block.
    pub(super) fn open(
        file: &Arc<File>,
        root: Arc<Root>,
        access: Access,
        group: usize,
        position: Position<'_>,
    ) -> Result<Self> {
        let mut group = Group::open(file, &root, access, group)?;
        let number = group.index.last.rank(position, &mut Vec::new()).min(group.index.count - 1);
        let block = group.block(&root, number)?;
        Ok(Self { root, group, number, block, wide: None })
    }

    /// Goes to the next block of the group. It returns false and stays if there is none.
    fn step_in_group(&mut self) -> Result<bool> {
        let has_next = self.number + 1 < self.group.index.count;
        has_next.then(|| self.go_to(self.number + 1)).transpose().map(|_| has_next)
    }

    /// Goes to the next block. It returns false and stays if there is none.
    pub(super) fn step(&mut self) -> Result<bool> {
        if self.step_in_group()? {
            return Ok(true);
        }
        if self.group.number + 1 == self.root.groups.count {
            return Ok(false);
        }
        self.enter(self.group.number + 1)?;
        self.go_to(0).map(|()| true)
    }

    /// Goes to the previous block. It returns false and stays if there is none.
    pub(super) fn step_back(&mut self) -> Result<bool> {
        match (self.group.number, self.number) {
            (0, 0) => return Ok(false),
            (group, 0) => {
                self.enter(group - 1)?;
                self.go_to(self.group.index.count - 1)?;
            }
            (_, block) => self.go_to(block - 1)?,
        }
        Ok(true)
    }

    /// A column of the block. The one after the file's last has the tails.
    pub(super) fn column(&mut self, column: usize) -> Result<Column> {
        let (page, range) = match (&self.block.chunks[column], &mut self.wide) {
            (ChunkPlace::Narrow(range), _) => (&self.block.page, range),
            (ChunkPlace::Wide(range), Some(page)) => (&*page, range),
            (ChunkPlace::Wide(range), none) => {
                (&*none.insert(self.group.wide_page(self.number)?), range)
            }
        };
        let chunk = Input::within(page, range.clone());
        let chunk = &mut chunk.ok_or(FileError::Malformed("a chunk leaves its page"))?;
        let width = self.root.widths.get(column).copied().unwrap_or(Width::Varying);
        Column::parse(chunk, self.block.positions.count, width, self.root.symbols[column].as_ref())
    }

    fn enter(&mut self, group: usize) -> Result<()> {
        self.group = Group::open(&self.group.file, &self.root, self.group.access, group)?;
        Ok(())
    }

    fn go_to(&mut self, block: usize) -> Result<()> {
        self.block = self.group.block(&self.root, block)?;
        (self.number, self.wide) = (block, None);
        Ok(())
    }
}
