//! The limit on the depth of a compiled query, which planning and execution descend recursively.
//!
//! The parser's limit does not suffice: WITH queries and views nest more deeply than their text,
//! and a flat chain of outer joins or set operations puts each left side one level further down.

use std::cell::Cell;

use common::sqlstate::SqlState;
use logical::relation::with_stack;

use crate::error::{CompileError, Result};

const DEPTH_MAX: usize = 3_000;

#[derive(Default)]
pub(crate) struct Depth {
    /// The queries that are being compiled, each inside of the one before.
    open: Cell<usize>,
    /// The levels above the deepest part of the innermost of them.
    deepest: Cell<usize>,
}

impl Depth {
    /// Compiles a query one level further down.
    pub(crate) fn nested<T>(&self, compile: impl FnOnce() -> Result<T>) -> Result<T> {
        let open = self.open.replace(self.open.get() + 1);
        let outside = self.deepest.replace(open);
        let compiled = self.deepen().and_then(|()| with_stack(compile));
        self.open.set(open);
        self.deepest.update(|inside| inside.max(outside));
        compiled
    }

    /// Compiles a query that is read elsewhere, and also returns how many levels it has.
    pub(crate) fn measured<T>(&self, compile: impl FnOnce() -> Result<T>) -> Result<(T, usize)> {
        let outside = self.deepest.replace(self.open.get());
        let compiled = compile();
        let levels = self.deepest.replace(outside) - self.open.get();
        Ok((compiled?, levels))
    }

    /// Counts a read of such a query.
    pub(crate) fn read(&self, levels: usize) -> Result<()> {
        self.nested(|| {
            self.deepest.update(|own| own + levels.saturating_sub(2));
            self.deepen()
        })
    }

    /// Counts a new level above all that the current query has so far.
    pub(crate) fn deepen(&self) -> Result<()> {
        self.deepest.update(|levels| levels + 1);
        if self.deepest.get() > DEPTH_MAX {
            let message = "stack depth limit exceeded";
            return Err(CompileError::new(SqlState::STATEMENT_TOO_COMPLEX, message));
        }
        Ok(())
    }
}
