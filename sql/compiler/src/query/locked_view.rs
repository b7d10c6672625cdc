//! Row locks through a view that is not simple, such as one with a join.
//!
//! The view's query gives the identities of its tables' rows as further columns, so the query
//! around it locks only the rows that it returns. A view with a limit, with WITH or with a locking
//! clause takes the clauses over instead, as a subquery does.

use binder::schema::{RelationInfo, RelationKind};
use common::ids::Oid;
use functions::typed_expr::TypedExpr;
use tree::{Item, LockClause, Query};

use crate::accesses::AccessKind;
use crate::bound::ROW_IDENTITY;
use crate::context::Compiler;
use crate::context::plan::Plan;
use crate::context::relation::Relation;
use crate::context::scope::{InnerRow, Scope, ScopeTable};
use crate::error::Result;
use crate::query::row_locks::{check_select, with_inherited};
use crate::query::select::Expressions;

impl Compiler<'_> {
    /// The rows of a FROM item, if it is such a view and a locking clause covers it.
    pub(super) fn locked_view(
        &self,
        info: &RelationInfo,
        item: &Item,
    ) -> Result<Option<(Plan, ScopeTable)>> {
        let clauses = self.clauses_on(item);
        let is_locked = info.kind == RelationKind::View && !clauses.is_empty();
        let Some(view) = info.view.as_ref().filter(|_| is_locked) else { return Ok(None) };
        let simple = self.on_trial(|| self.lockable_view(info, view))?;
        if simple.is_some_and(|(_, table)| table.row.is_some()) {
            return Ok(None);
        }
        self.note_use(info.oid, AccessKind::Update, []);
        let (names, items) = (self.locked_names.take(), self.locked_items.take());
        let compiled = self.in_view(info, view, |query| self.with_identities(query, &clauses));
        self.locked_names.replace(names);
        self.locked_items.replace(items);
        let (relation, tables) = compiled?;
        let (plan, mut table, values) = self.view_rows(info, view, relation)?;
        let row = |(relation, values): (Oid, &[TypedExpr; ROW_IDENTITY])| InnerRow {
            relation,
            identity: values.clone(),
            changed: None,
            is_optional: false,
        };
        let identities = &values[values.len() - ROW_IDENTITY * tables.len()..];
        let rows = tables.into_iter().zip(identities.as_chunks().0);
        table.inner_rows = Some(rows.map(row).collect());
        Ok(Some((plan, table)))
    }

    /// The clauses that cover an item, as clauses for everything inside of it.
    fn clauses_on(&self, item: &Item) -> Vec<LockClause> {
        let items = self.locked_items.borrow();
        let own = items.iter().filter(|(known, _)| std::ptr::eq(&**known, item));
        own.map(|(_, clause)| clause.clone()).collect()
    }

    /// A view's query, followed by the identity of a row of each of the returned tables.
    fn with_identities(
        &self,
        query: &Query,
        clauses: &[LockClause],
    ) -> Result<(Relation, Vec<Oid>)> {
        // As in PostgreSQL, the rows of a set operation are not locked.
        let Some(select) = query.as_select() else {
            return Ok((self.query(query, None, None)?, Vec::new()));
        };
        let is_limited = query.limit.is_some() || query.offset.is_some();
        if is_limited || query.with.is_some() || !query.locks.is_empty() {
            let mut query = query.clone();
            query.locks.extend_from_slice(clauses);
            return Ok((self.query(&query, None, None)?, Vec::new()));
        }
        let first = clauses[0].strength.clause();
        check_select(select, first)?;
        let (select, items) = with_inherited(select, clauses);
        self.locked_items.replace(items);
        let mut locks = Vec::new();
        let mut extend = |_: &Plan, scope: &Scope, parts: &mut Expressions| {
            let identities = self.lock_targets(scope, &select, clauses, &mut locks);
            identities.map(|identities| parts.outputs.extend(identities))
        };
        let relation = self.select_rows(&select, query, None, None, Some((first, &mut extend)))?;
        Ok((relation, locks.iter().map(|lock| lock.relation).collect()))
    }
}
