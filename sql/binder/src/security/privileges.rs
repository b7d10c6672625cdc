//! Records the accesses of the statement being bound ([`crate::accesses`]).

use common::error::ErrorKind;
use common::ids::Oid;
use common::sqlstate::SqlState;
use functions::typed_expr::TypedExpr;

use crate::accesses::AccessKind;
use crate::context::Binder;
use crate::context::scope::{ScopeColumn, ScopeTable};
use crate::error::{BindError, Result};
use crate::schema::RelationInfo;
use crate::view::updatable::{ViewChange, ViewTarget};

impl Binder<'_> {
    /// The view whose query is being bound.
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
        self.note_dependency(column);
    }

    /// The row of a FROM item is read as a whole.
    pub(crate) fn note_row_read(&self, item: &ScopeTable) {
        for (name, (relation, attnum)) in
            item.row_columns().filter_map(|column| Some((&column.name, column.origin?)))
        {
            self.note_use(relation, AccessKind::Select, [attnum]);
            if self.is_in_own_definition() {
                let views = self.views.borrow();
                // A relation's type calls its fields as the relation calls its columns, whatever
                // the aliases.
                let used = views
                    .iter()
                    .flat_map(|view| &view.uses)
                    .find(|used| used.relation == relation && item.row_type.is_some());
                let field = used
                    .and_then(|used| used.columns.iter().find(|(own, _)| *own == attnum))
                    .map_or(name, |(_, field)| field);
                let column = (
                    item.row_type.map(|ty| ty.definition().oid),
                    field.clone(),
                    (relation, attnum),
                );
                self.accesses.borrow_mut().dependencies.in_rows.insert(column);
            }
        }
    }

    /// A field is selected from a row; without a name, all are.
    pub(crate) fn note_field(&self, row: &TypedExpr, name: Option<&str>) {
        if self.is_in_own_definition() {
            let ty = row.ty.row_definition().filter(|ty| !ty.is_anonymous()).map(|ty| ty.oid);
            self.accesses.borrow_mut().dependencies.fields.insert((ty, name.map(str::to_owned)));
        }
    }

    /// The definition that is being bound cannot do without a column.
    pub(crate) fn note_dependency(&self, column: &ScopeColumn) {
        if self.is_in_own_definition() {
            self.accesses.borrow_mut().dependencies.named.extend(column.origin);
        }
    }

    /// Whether a definition is bound by itself, and this is its own text and not that of a view or
    /// a policy beneath it.
    fn is_in_own_definition(&self) -> bool {
        self.views.borrow().len() == 1
            && self.owners.borrow().is_empty()
            && self.securing.borrow().is_empty()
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

    /// 42501 for a schema that the current role may not look into, where a text of his names it;
    /// definitions may.
    pub(crate) fn refuse_barred(&self, schema: &str) -> Result<()> {
        if self.settings.barred_schemas.iter().any(|barred| barred == schema) {
            return Err(BindError::new(
                SqlState::INSUFFICIENT_PRIVILEGE,
                format!("permission denied for schema {schema}"),
            )
            .with_kind(ErrorKind::SchemaDenied));
        }
        Ok(())
    }
}
