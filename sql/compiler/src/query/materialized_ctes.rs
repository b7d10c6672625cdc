//! WITH queries that run once, however often they are read.
//!
//! A WITH query is compiled again wherever it is named, and becomes a part of the plan there. Two
//! kinds cannot be. A change of rows is carried out by itself, once and to the end, and its rows
//! are given to the plans that name it. The rows of a query that answers something else each time
//! are kept in an array, beside which the rest runs; where a statement has several plans, that
//! query is carried out by itself too.
//!
//! A WITH query that is read more than once and is built of many references to others is kept in
//! the same way. Otherwise a chain of queries that each read the one before twice would double the
//! plan at each link.
//!
//! A locking query runs once wherever it is compiled ([`crate::bound::LockingOrigin`]). One that
//! was bound only to be checked or measured does not run.

use std::collections::{HashMap, HashSet};
use std::rc::Rc;

use common::error::Report;
use common::types::SqlType;
use datafusion::logical_expr::{Expr, JoinType, lit};
use functions::collation::Derivation;
use functions::resolve;
use functions::typed_expr::TypedExpr;
use tree::{Body, Compared, Expr as Tree, ItemId, Kind, Node, Query, SourceKind, With};

use crate::bound::{BoundPart, BoundParts, BoundQuery, BoundStatement};
use crate::context::Compiler;
use crate::context::ctes::{Cte, CteBody, Ctes};
use crate::context::environment::Environment;
use crate::context::outer_references::outer_reference;
use crate::context::plan::one_row;
use crate::context::relation::{Output, Relation};
use crate::context::scope::Scope;
use crate::error::Result;
use crate::query::from_clause::scope_columns;

/// Expansions of other WITH queries and views from which a WITH query is computed once rather than
/// at each reference.
const LARGE_EXPANSIONS: usize = 60;

impl Compiler<'_> {
    /// A query as a statement; its body may be a change.
    pub(crate) fn query_statement(&self, query: &Query) -> Result<BoundStatement> {
        let with = query.with.as_ref().filter(|_| has_several_plans(query));
        let own = with.map(|with| self.statement_ctes(with, query)).transpose()?;
        let ctes = own.as_ref();
        let main = match self.change(&query.body, ctes)? {
            Some(change) => change,
            None => {
                let relation = if has_several_plans(query) {
                    self.query_body(query, None, ctes)?
                } else {
                    self.query(query, None, None)?
                };
                BoundStatement::Query { query: self.bound_query(relation) }
            }
        };
        let parts = self.parts.take();
        if parts.is_empty() {
            return self.with_rules(main);
        }
        self.refuse_rules(&main, "a change with a WITH query that runs by itself")?;
        Ok(BoundStatement::Parts(Box::new(BoundParts { parts, main: Box::new(main) })))
    }

    /// A query with a WITH clause, as one plan.
    pub(crate) fn inner_with(
        &self,
        with: &With,
        query: &Query,
        outer: Option<&Environment<'_>>,
        seen: Option<&Ctes<'_>>,
    ) -> Result<Relation> {
        let mut ctes = Ctes::of_clause(with, seen, outer);
        let (mut arrays, reads) = (Vec::new(), Reads::of(query, outer.is_some()));
        for cte in std::mem::take(&mut ctes.queries) {
            let locking = self.locking.borrow().len();
            // Nothing else would find its faults.
            if reads.count(cte.tree) == 0 {
                self.cte_relation(&cte, &ctes)?;
            }
            let is_shared = reads.count(cte.tree) > 1 || reads.is_repeated(cte.tree);
            let shared = is_shared.then(|| self.measured_cte(&cte, &ctes)).transpose()?;
            let Some((relation, _)) = shared
                .filter(|(shared, is_large)| self.is_kept(cte.tree, &reads, shared, *is_large))
            else {
                self.locking.borrow_mut().truncate(locking);
                ctes.queries.push(cte);
                continue;
            };
            let array =
                self.only_column(one_row(), self.array_of_rows(self.as_rows(relation)?)?)?;
            let column = scope_columns(&array).swap_remove(0);
            let body = CteBody::Kept(Box::new(TypedExpr {
                expr: outer_reference(&column, &Scope::default()),
                ..column.value
            }));
            ctes = ctes.with(Cte { tree: cte.tree, body });
            arrays.push(array.plan);
        }
        arrays.into_iter().try_rfold(self.query_body(query, outer, Some(&ctes))?, |body, array| {
            self.project(
                self.join_plan(array, body.plan, JoinType::Inner, lit(true))?,
                body.columns,
            )
        })
    }

    /// Whether a WITH query must be computed once, and not where it is read.
    fn is_kept(&self, cte: &tree::Cte, reads: &Reads, rows: &Relation, is_large: bool) -> bool {
        if reads.count(cte) > 1 {
            return is_large || rows.plan.is_volatile();
        }
        let is_volatile = |part: &Expr| part.is_volatile_node() && self.is_volatile(part);
        reads.is_repeated(cte) && rows.plan.clone().into_query().has_part(is_volatile)
    }

    /// A reference to a WITH query, and whether it is too large to repeat.
    fn measured_cte(&self, cte: &Rc<Cte<'_>>, seen: &Ctes<'_>) -> Result<(Relation, bool)> {
        let before = self.expansions.get();
        let relation = self.cte_relation(cte, seen)?;
        Ok((relation, self.expansions.get() - before >= LARGE_EXPANSIONS))
    }

    /// A WITH query calls its volatile functions for all its rows, whichever its reader keeps. So
    /// it gets a limit without a count, which no condition passes.
    pub(super) fn with_all_effects(&self, mut rows: Relation) -> Relation {
        if self.has_effects(&rows.plan.relation) {
            let input = Box::new(rows.plan.relation.take());
            rows.plan.relation =
                logical::relation::Relation::Limit { input, skip: None, fetch: None };
        }
        rows
    }

    /// The rows of an array of them.
    pub(crate) fn kept_relation(&self, array: &TypedExpr) -> Result<Relation> {
        let rows = self.elements_of(array.clone())?;
        self.project(rows.plan, crate::expr::rows::row_outputs(&rows.columns[0].value)?)
    }

    /// INSERT, UPDATE, DELETE or MERGE; `None` for a query.
    fn change(&self, body: &Body, ctes: Option<&Ctes<'_>>) -> Result<Option<BoundStatement>> {
        Ok(Some(match body {
            Body::Insert(insert) => BoundStatement::Insert(Box::new(self.insert(insert, ctes)?)),
            Body::Update(update) => BoundStatement::Update(Box::new(self.update(update, ctes)?)),
            Body::Delete(delete) => BoundStatement::Delete(Box::new(self.delete(delete, ctes)?)),
            Body::Merge(merge) => BoundStatement::Merge(Box::new(self.merge(merge, ctes)?)),
            Body::Select(_) | Body::Values(..) | Body::SetOperations { .. } => return Ok(None),
        }))
    }

    /// The WITH queries of a statement, with those that are carried out by themselves.
    fn statement_ctes<'t>(&self, with: &'t With, whole: &Query) -> Result<Ctes<'t>> {
        let (mut ctes, reads) = (Ctes::of_clause(with, None, None), Reads::of(whole, false));
        for cte in std::mem::take(&mut ctes.queries) {
            let (tree, locking) = (cte.tree, self.locking.borrow().len());
            let body = if tree.query.is_dml() {
                self.change_part(tree, &ctes, reads.count(tree) == 0)?
            } else {
                let (relation, is_large) = self.measured_cte(&cte, &ctes)?;
                if self.is_kept(tree, &reads, &relation, is_large) {
                    self.query_part(relation)?
                } else {
                    self.locking.borrow_mut().truncate(locking);
                    CteBody::Query
                }
            };
            ctes.queries.push(Rc::new(Cte { tree, body }));
        }
        Ok(ctes)
    }

    fn change_part<'t>(
        &self,
        tree: &'t tree::Cte,
        seen: &Ctes<'t>,
        is_unread: bool,
    ) -> Result<CteBody> {
        let nested;
        let ctes = match &tree.query.with {
            Some(with) => {
                nested = Ctes::of_clause(with, Some(seen), None);
                &nested
            }
            None => seen,
        };
        let statement = self
            .change(&tree.query.body, Some(ctes))?
            .ok_or_else(|| Report::internal("a query among the changes"))?;
        self.refuse_rules(&statement, "a change in WITH")?;
        let rows = self.unique("part");
        let columns = statement.returning().map(|r| r.columns.clone());
        let types: Vec<SqlType> = columns.iter().flatten().map(|c| c.ty).collect();
        let null = |ty: SqlType| resolve::literal(&common::datum::Datum::Null, ty);
        let outputs = columns.map(|columns| {
            columns.into_iter().map(|c| Output {
                name: c.name,
                value: null(c.ty)
                    .collated(c.collation.map_or(Derivation::Default, Derivation::Implicit)),
                origin: c.origin,
            })
        });
        let outputs: Option<Vec<Output>> = outputs.map(Iterator::collect);
        self.parts.borrow_mut().push(BoundPart { rows: rows.clone(), types, statement, is_unread });
        Ok(CteBody::Part { rows, columns: outputs.unwrap_or_default() })
    }

    fn query_part(&self, relation: Relation) -> Result<CteBody> {
        let relation = self.in_own_form(relation)?;
        let columns = relation.output_columns();
        let types = columns.iter().map(|c| c.ty).collect();
        let statement = BoundStatement::Query {
            query: BoundQuery { plan: self.finished(relation.plan), columns },
        };
        let rows = self.unique("part");
        self.parts.borrow_mut().push(BoundPart {
            rows: rows.clone(),
            types,
            statement,
            is_unread: false,
        });
        Ok(CteBody::Part { rows, columns: relation.columns })
    }

    /// All columns in the form that their types say.
    pub(super) fn in_own_form(&self, relation: Relation) -> Result<Relation> {
        let types: Vec<SqlType> = relation.columns.iter().map(|c| c.value.ty).collect();
        self.cast_columns(relation, &types)
    }

    /// The rows of a part as a relation.
    pub(crate) fn part_relation(&self, rows: &str, columns: &[Output]) -> Result<Relation> {
        let types: Vec<SqlType> = columns.iter().map(|c| c.value.ty).collect();
        let plan = self.given_rows(rows, &types);
        let fields = plan.names();
        let outputs = columns.iter().zip(fields);
        let outputs = outputs.map(|(column, field)| Output {
            value: TypedExpr::new(Expr::Column(field), column.value.ty)
                .collated(column.value.collation),
            ..column.clone()
        });
        self.project(plan, outputs.collect())
    }
}

/// Whether a statement changes or locks rows.
fn has_several_plans(query: &Query) -> bool {
    query.is_dml()
        || !query.locks.is_empty()
        || query.with.iter().flat_map(|with| &with.queries).any(|cte| cte.query.is_dml())
}

/// How often a query may read each of its WITH queries.
struct Reads {
    counts: HashMap<ItemId, usize>,
    /// Those that a correlated query or a recursive term reads, which may run any number of times.
    repeated: HashSet<ItemId>,
}

impl Reads {
    /// A read in a subquery that may run for each row counts twice. Only a query that
    /// `is_nested` can itself be correlated.
    fn of<'t>(whole: &'t Query, is_nested: bool) -> Self {
        let repeated = |tree: &'t Tree| match &tree.kind {
            Kind::Subquery(query) | Kind::Exists(query) | Kind::ArrayQuery(query) => Some(&**query),
            Kind::Comparison(it) => match &it.right {
                Compared::Any(_) if it.operator.symbol == "=" => None,
                Compared::Only(query) | Compared::Any(query) | Compared::All(query) => {
                    Some(&**query)
                }
                Compared::Row(_) => None,
            },
            _ => None,
        };
        let mut counts = HashMap::new();
        let subqueries = Node::Query(whole).expressions().filter_map(repeated);
        for id in subqueries.chain([whole]).flat_map(ctes_read_by) {
            *counts.entry(id).or_default() += 1;
        }
        let queries = || Node::Query(whole).queries();
        let correlated = queries().skip(usize::from(!is_nested)).filter(|it| is_correlated(it));
        let ctes = queries().filter_map(|query| query.with.as_ref()).flat_map(|it| &it.queries);
        let terms = ctes.filter_map(recursive_term);
        Self { counts, repeated: correlated.chain(terms).flat_map(ctes_read_by).collect() }
    }

    fn count(&self, cte: &tree::Cte) -> usize {
        self.counts.get(&cte.item.id).copied().unwrap_or(0)
    }

    fn is_repeated(&self, cte: &tree::Cte) -> bool {
        self.repeated.contains(&cte.item.id)
    }
}

/// The WITH query of each read in a query.
fn ctes_read_by(query: &Query) -> impl Iterator<Item = ItemId> {
    Node::Query(query).sources().filter_map(|source| match source.kind {
        SourceKind::Cte(id) => Some(id),
        _ => None,
    })
}

fn recursive_term(cte: &tree::Cte) -> Option<&Query> {
    match &cte.query.body {
        Body::SetOperations { others, .. } if cte.is_recursive => Some(&others.last()?.right),
        _ => None,
    }
}

/// Whether a query may name the columns of one around it. A merged column of USING counts too.
fn is_correlated(query: &Query) -> bool {
    let own: HashSet<ItemId> = Node::Query(query).sources().map(|it| it.item.id).collect();
    !query.is_dml()
        && Node::Query(query).expressions().any(|tree| match &tree.kind {
            Kind::Column(column) => !own.contains(&column.item),
            Kind::WholeRow(item) => !own.contains(item),
            _ => false,
        })
}
