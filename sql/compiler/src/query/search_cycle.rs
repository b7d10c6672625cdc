//! The SEARCH and CYCLE clauses of recursive WITH queries. Both terms of the query get the columns
//! that the clauses add. The rows visited so far are collected in arrays of records.

use std::borrow::Cow;

use common::datum::Datum;
use common::tasks::stack;
use common::types::Scalar;
use datafusion::logical_expr::when;
use functions::context::CastContext;
use functions::resolve;
use functions::typed_expr::TypedExpr;
use tree::{Body, Expr as Tree, FromItem, Query, Search, SourceKind};

use crate::context::Compiler;
use crate::context::environment::Environment;
use crate::context::relation::{Output, Relation};
use crate::context::scope::Scope;
use crate::error::{CompileError, Result};
use crate::expr::rows::field;

/// The recursive term, which also gives the added columns of the row that each row was found from.
pub(super) fn carrying_added_columns<'t>(cte: &tree::Cte, step: &'t Query) -> Cow<'t, Query> {
    let mut step = Cow::Borrowed(step);
    if cte.added_columns() > 0
        && let Body::Select(select) = &mut step.to_mut().body
        && let Some(itself) = select.from.iter().find_map(|item| reference_to(cte, item))
    {
        let added = select.outputs.len()..itself.item.columns.len();
        select.outputs.extend(
            added.map(|at| tree::Output { name: String::new(), value: itself.item.value(at) }),
        );
    }
    step
}

/// The source among some joins that reads a WITH query.
fn reference_to<'t>(cte: &tree::Cte, item: &'t FromItem) -> Option<&'t tree::Source> {
    item.sources().find_map(|source| match &source.kind {
        SourceKind::Joined(inner, None) => stack::guarded(|| reference_to(cte, inner)),
        kind => (*kind == SourceKind::Cte(cte.item.id)).then_some(source),
    })
}

impl Compiler<'_> {
    /// A term with the added columns. Those that the step carries are replaced.
    pub(super) fn with_added_columns(
        &self,
        cte: &tree::Cte,
        term: Relation,
        is_step: bool,
    ) -> Result<Relation> {
        if cte.added_columns() == 0 {
            return Ok(term);
        }
        let Relation { mut plan, mut columns } = term;
        let own = columns.len() - if is_step { cte.added_columns() } else { 0 };
        let mut carried = columns.split_off(own).into_iter().map(|column| column.value);
        let row = |first: Option<TypedExpr>, of: &[usize]| {
            let depth = first.map(|value| (Search::DEPTH.to_owned(), value));
            let named =
                |at: &usize| (cte.item.columns[*at].name.clone(), columns[*at].value.clone());
            resolve::row_value(depth.into_iter().chain(of.iter().map(named)).collect(), None, false)
        };
        let path = |before: Option<TypedExpr>, of: &[usize]| match before {
            Some(before) => self.call("array_append", vec![before, row(None, of)]),
            None => Ok(resolve::array_constructor(&self.cx(), vec![row(None, of)])?),
        };
        let (mut added, number) =
            (Vec::new(), |it| resolve::literal(&Datum::Int8(it), Scalar::Int8.into()));
        if let Some(Search { is_depth_first, columns: of }) = &cte.search {
            added.push(match carried.next() {
                before if *is_depth_first => path(before, of)?,
                Some(before) => row(Some(self.binary("+", field(&before, 0)?, number(1))?), of),
                None => row(Some(number(0)), of),
            });
        }
        if let Some(cycle) = &cte.cycle {
            let constant = |tree: &Tree| {
                let value = self
                    .expression(tree, &Environment::new(&Scope::default(), None, None, "CYCLE"))?;
                Ok::<_, CompileError>(resolve::cast(
                    &self.cx(),
                    value,
                    tree.ty,
                    CastContext::Implicit,
                )?)
            };
            let (found, mut mark) = (constant(&cycle.found)?, constant(&cycle.otherwise)?);
            let (marked, visited) = (carried.next(), carried.next());
            if let Some((marked, visited)) = marked.zip(visited.clone()) {
                plan = self.filter(plan, self.binary("<>", marked, found.clone())?.expr)?;
                let is_seen =
                    resolve::any_all(&self.cx(), row(None, &cycle.columns), "=", visited, false)?;
                mark.expr = when(is_seen.expr, found.expr).otherwise(mark.expr)?;
            }
            added.extend([mark, path(visited, &cycle.columns)?]);
        }
        columns.extend(added.into_iter().map(|value| Output {
            name: String::new(),
            value,
            origin: None,
        }));
        self.project(plan, columns)
    }
}
