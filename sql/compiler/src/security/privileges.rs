//! Records the accesses of the statement being compiled ([`crate::accesses`]).

use binder::schema::RelationInfo;
use common::ids::Oid;

use crate::accesses::AccessKind;
use crate::context::Compiler;
use crate::context::scope::ScopeColumn;
use crate::view::updatable::{ViewChange, ViewTarget};

impl Compiler<'_> {
    /// The view whose query is being compiled.
    fn through(&self) -> Option<Oid> {
        self.owners.borrow().last().copied()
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

    /// A relation is written, be it through views: then their owners write what is beneath.
    pub(crate) fn note_write(
        &self,
        info: &RelationInfo,
        view: Option<&ViewTarget>,
        change: ViewChange,
    ) {
        let kind = change.access();
        self.note_use(info.oid, kind, []);
        for (view, beneath) in view.iter().flat_map(|view| &view.chain) {
            self.accesses.borrow_mut().of(*beneath, Some(*view), kind);
        }
    }

    /// The columns that are written, by their indexes in what the statement sees.
    pub(crate) fn note_written(
        &self,
        written: &RelationInfo,
        view: Option<&ViewTarget>,
        kind: AccessKind,
        positions: &[usize],
    ) {
        let attnums = |info: &RelationInfo| {
            positions
                .iter()
                .filter_map(|at| Some(info.columns.get(*at)?.attnum))
                .collect::<Vec<_>>()
        };
        let Some(target) = view else { return self.note_use(written.oid, kind, attnums(written)) };
        // Columns of a view are numbered in order; its shape has the numbers of the table's.
        let own = positions.iter().filter_map(|at| i16::try_from(at + 1).ok());
        self.note_use(target.shape.oid, kind, own);
        if let Some((view, base)) = target.chain.first() {
            let columns = attnums(&target.shape).into_iter().filter(|attnum| *attnum > 0);
            self.accesses.borrow_mut().of(*base, Some(*view), kind).columns.extend(columns);
        }
    }
}
