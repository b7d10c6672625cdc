//! Recursive WITH queries.

use common::error::Report;
use common::sqlstate::SqlState;
use common::types::SqlType;
use functions::typed_expr::TypedExpr;
use tree::{Body, SetOperation};

use crate::context::Compiler;
use crate::context::ctes::{Cte, CteBody, Ctes};
use crate::context::relation::{Relation, name_columns};
use crate::error::Result;
use crate::query::search_cycle::carrying_added_columns;

impl Compiler<'_> {
    pub(super) fn recursive_cte(&self, tree: &tree::Cte, seen: &Ctes<'_>) -> Result<Relation> {
        let Body::SetOperations { first, others, .. } = &tree.query.body else {
            return Err(Report::internal("a recursive query is no UNION").into());
        };
        let (SetOperation { all, right, .. }, around) = (&others[0], seen.around);
        let own = tree.query.with.as_ref().map(|with| Ctes::of_clause(with, Some(seen), around));
        let own = own.map(|own| self.with_queries(own, &tree.query, None)).transpose()?;
        let seen = own.as_ref().unwrap_or(seen);
        // The step may compute numbers in another form than the start.
        let mut start = self.in_own_form(self.with_added_columns(
            tree,
            self.query(first, around, Some(seen))?,
            false,
        )?)?;
        name_columns(&mut start.columns, &tree.item);
        // Later rows are not from the tables of the start.
        start.columns.iter_mut().for_each(|column| column.origin = None);
        let (lists, columns) = (self.work_lists(&start.plan), start.columns.clone());
        let types: Vec<SqlType> = columns.iter().map(|column| column.value.ty).collect();
        let body = CteBody::WorkTable { lists: lists.clone(), columns: columns.clone() };
        let step = self.query(
            &carrying_added_columns(tree, right),
            around,
            Some(&seen.with(Cte { tree, body })),
        )?;
        for (at, (start, next)) in columns.iter().zip(&step.columns).enumerate() {
            refuse_other_collation(&tree.item.name, at, &start.value, &next.value)
                .map_err(|error| error.at(first.column_span(at)))?;
        }
        let step = self.with_added_columns(tree, self.cast_columns(step, &types)?, true)?;
        let term = |mut term: Relation| {
            term.columns
                .iter_mut()
                .zip(&columns)
                .for_each(|(column, first)| column.value.collation = first.value.collation);
            if *all { Ok(term.plan) } else { self.with_keys(term, false).map(|(plan, _)| plan) }
        };
        let plan = self.recursion([term(start)?, term(step)?], &lists, !all)?;
        self.renamed(plan, columns)
    }
}

/// A column of a recursive query has the collation that its first term gives it.
fn refuse_other_collation(
    query: &str,
    at: usize,
    first: &TypedExpr,
    next: &TypedExpr,
) -> Result<()> {
    let (None, Some(overall)) = (first.collation.collation(), next.collation.collation()) else {
        return Ok(());
    };
    let (position, overall) = (at + 1, &overall.definition().name);
    let message = format!(
        "recursive query \"{query}\" column {position} has collation \"default\" in non-recursive \
         term but collation \"{overall}\" overall"
    );
    let hint = "Use the COLLATE clause to set the collation of the non-recursive term.";
    Err(Report::new(SqlState::COLLATION_MISMATCH, message).with_hint(hint).into())
}
