//! Records the accesses of the statement being compiled ([`crate::accesses`]).
//!
//! A change through a view needs the same kinds of privilege at each level: the statement's role on
//! the view, and each view's owner on what is beneath it. The assigned columns are followed down.
//! SELECT is needed only if the statement reads its target, and then on all columns that a view
//! names. The subqueries and functions of a view count only where they are computed.

use binder::schema::{CheckOption, RelationInfo};
use common::ids::Oid;

use crate::accesses::{AccessKind, Accesses};
use crate::context::Compiler;
use crate::context::scope::{ScopeColumn, ScopeTable};
use crate::error::Result;
use crate::security::target_uses::{Attnums, TargetUses};

/// One of the views through which a change goes.
pub(crate) struct ViewLevel {
    pub(crate) view: Oid,
    /// See [`crate::accesses::Access::through`].
    pub(crate) through: Option<Oid>,
    /// The table or view that it selects from.
    pub(crate) beneath: Oid,
    pub(crate) check_option: Option<CheckOption>,
    /// The columns beneath that its query names.
    pub(crate) named: Attnums,
    pub(crate) columns: Vec<ViewPart>,
    pub(crate) condition: ViewPart,
}

/// What a column or the condition of a view uses.
#[derive(Default)]
pub(crate) struct ViewPart {
    /// The column beneath that it shows unchanged.
    pub(crate) shown: Option<i16>,
    /// The columns beneath from which it is computed.
    pub(crate) named: Attnums,
    /// Those of its subqueries and calls.
    pub(crate) accesses: Accesses,
}

impl ViewLevel {
    fn column(&self, attnum: i16) -> Option<&ViewPart> {
        self.columns.get(usize::try_from(attnum - 1).ok()?)
    }
}

impl Compiler<'_> {
    /// The view or the relation of a rule whose owner's privileges apply now.
    pub(crate) fn through(&self) -> Option<Oid> {
        self.owners.borrow().last().copied().flatten()
    }

    /// A relation is used; of some columns, by attnum, or of its rows as such.
    pub(crate) fn note_use(
        &self,
        relation: Oid,
        kind: AccessKind,
        columns: impl IntoIterator<Item = i16>,
    ) {
        let mut accesses = self.accesses.borrow_mut();
        // What is computed is no column.
        accesses
            .of(relation, self.through(), kind)
            .columns
            .extend(columns.into_iter().filter(|attnum| *attnum != 0));
    }

    /// A column is read.
    pub(crate) fn note_read(&self, column: &ScopeColumn) {
        if let Some((relation, attnum)) = column.origin {
            self.note_use(relation, AccessKind::Select, [attnum]);
        }
    }

    /// Compiles something, and returns its accesses in place of recording them.
    pub(crate) fn apart<T>(&self, compile: impl FnOnce() -> Result<T>) -> Result<(T, Accesses)> {
        let before = self.accesses.take();
        let compiled = compile();
        let own = self.accesses.replace(before);
        Ok((compiled?, own))
    }

    /// Records what a change does with `info`, through the views of `chain` if there are any.
    pub(crate) fn note_target(&self, info: &RelationInfo, chain: &[ViewLevel], uses: &TargetUses) {
        let named = chain.last().map_or(info.oid, |level| level.view);
        for (kind, columns) in &uses.written {
            self.note_use(named, *kind, columns.iter().copied());
        }
        if let Some(read) = &uses.read {
            self.note_use(named, AccessKind::Select, read.iter().copied());
        }
        self.note_beneath(chain, uses);
    }

    /// Records what the owners of views do for a statement, from the outermost view down.
    pub(crate) fn note_beneath(&self, chain: &[ViewLevel], uses: &TargetUses) {
        let mut accesses = self.accesses.borrow_mut();
        let mut written = uses.written.clone();
        let mut computed = uses.read.clone().unwrap_or_default();
        let mut is_cascaded = false;
        for level in chain.iter().rev() {
            for (kind, columns) in &mut written {
                *columns = columns.iter().filter_map(|it| level.column(*it)?.shown).collect();
                accesses.of(level.beneath, level.through, *kind).columns.extend(&*columns);
            }
            if uses.selects() {
                let read = accesses.of(level.beneath, level.through, AccessKind::Select);
                read.columns.extend(&level.named);
            }
            // An INSERT computes the view's condition only to check its rows.
            let has_condition = uses.scans || is_cascaded || level.check_option.is_some();
            is_cascaded |= matches!(level.check_option, Some(CheckOption::Cascaded));
            let columns = std::mem::take(&mut computed);
            let parts = columns.iter().filter_map(|it| level.column(*it));
            for part in parts.chain(has_condition.then_some(&level.condition)) {
                accesses.add(&part.accesses);
                computed.extend(&part.named);
            }
        }
    }
}

/// The same rows, whose columns can be read without a privilege.
pub(crate) fn unrecorded(mut table: ScopeTable) -> ScopeTable {
    table.columns.iter_mut().chain(&mut table.system).for_each(|column| column.origin = None);
    table
}
