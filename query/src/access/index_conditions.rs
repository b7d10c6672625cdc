//! Which indexes on expressions, and which partial indexes, the conditions of a query can use.
//!
//! Where a filter has an expression that an index computes, the expression is put down as a column
//! of a name that nobody can write; from there on it is a condition on a column as any other. A
//! partial index may be read when the filters imply its condition: each part of it stands among the
//! filters, or what they say of its column is narrower.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use arrow::datatypes::Schema;
use catalog::objects::{Index, IndexColumn, RowComputation, Table};
use catalog::state::CatalogState;
use common::error::{Report, SqlError};
use common::ids::Oid;
use common::types::SqlType;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::common::{Column, DFSchema};
use datafusion::logical_expr::Expr;
use datafusion::logical_expr::utils::split_conjunction;
use functions::collation_classes::{class_expr, class_of};
use partition::prune::Constraint;

use crate::access::constraints::Constraints;
use crate::errors::report;
use crate::optimizer::simplify::Simplifier;
use crate::stored_expression;

/// What filters say of a table's columns, and of what its indexes compute.
#[derive(Debug, Default)]
pub struct IndexConditions {
    constraints: Constraints,
    /// The columns that stand for expressions, by index and position in it.
    names: HashMap<(Oid, usize), String>,
    /// Partial indexes that may lack rows of the query.
    unusable: HashSet<Oid>,
}

impl IndexConditions {
    /// Looks at filters over a table's columns.
    pub fn of(
        state: &CatalogState,
        table: &Table,
        schema: &Schema,
        filters: &[Expr],
        types: impl Fn(&str) -> Option<SqlType>,
    ) -> Result<Self, Report> {
        let indexes: Vec<&Arc<Index>> = state
            .indexes_of(table)
            .filter(|index| {
                index.is_searchable()
                    && (index.computations().next().is_some() || index.has_classes())
            })
            .collect();
        if indexes.is_empty() || filters.is_empty() {
            let unusable = indexes
                .iter()
                .filter(|index| index.predicate.is_some())
                .map(|index| index.oid)
                .collect();
            return Ok(Self {
                constraints: Constraints::of(filters, types),
                unusable,
                ..Self::default()
            });
        }
        let reading = Reading { table, simplifier: simplifier(schema)? };
        let mut found = Self::default();
        let mut computed: HashMap<String, SqlType> = HashMap::new();
        let (mut exposed, mut sort_keys) = (filters.to_vec(), Vec::new());
        for index in &indexes {
            for (at, column) in index.columns.iter().enumerate() {
                let Some(target) = reading.computed(column)? else { continue };
                let name = format!("\u{1}{target}");
                exposed = exposed
                    .into_iter()
                    .map(|filter| replaced(filter, &target, &name))
                    .collect::<Result<_, Report>>()?;
                sort_keys.extend(reading.sort_keys(column, filters)?.map(|of| (name.clone(), of)));
                computed.insert(name.clone(), column.key_type(table));
                found.names.insert((index.oid, at), name);
            }
        }
        let plain = Constraints::of(filters, &types);
        for index in &indexes {
            if let Some(predicate) = &index.predicate
                && !is_implied(&reading.expr(predicate)?, filters, &plain, &types)
            {
                found.unusable.insert(index.oid);
            }
        }
        found.constraints =
            Constraints::of(&exposed, |name| types(name).or_else(|| computed.get(name).copied()));
        for (name, keys) in sort_keys {
            found.constraints.add(name, keys);
        }
        Ok(found)
    }

    /// What is known of the columns.
    pub fn constraints(&self) -> &Constraints {
        &self.constraints
    }

    /// Whether an index has all rows that the query wants.
    pub fn is_usable(&self, index: &Index) -> bool {
        !self.unusable.contains(&index.oid)
    }

    /// Under which name the constraints know a column of an index.
    pub fn name<'a>(
        &'a self,
        table: &'a Table,
        index: &Index,
        at: usize,
        column: &IndexColumn,
    ) -> Option<&'a str> {
        if column.expression.is_some() || column.classes.is_some() {
            return self.names.get(&(index.oid, at)).map(String::as_str);
        }
        table.column(column.attnum).map(|column| column.name.as_str())
    }
}

struct Reading<'a> {
    table: &'a Table,
    simplifier: Simplifier,
}

impl Reading<'_> {
    /// What keys have for a column of an index, unless that is a column of the table.
    fn computed(&self, column: &IndexColumn) -> Result<Option<Expr>, Report> {
        let value = self.value(column)?;
        Ok(match column.classes {
            Some(by) => value.map(|value| class_expr(value, column.ty(self.table), by)),
            None => value.filter(|_| column.expression.is_some()),
        })
    }

    fn value(&self, column: &IndexColumn) -> Result<Option<Expr>, Report> {
        if let Some(computation) = &column.expression {
            return self.expr(computation).map(Some);
        }
        Ok(self.table.column(column.attnum).map(|c| Expr::Column(Column::new_unqualified(&c.name))))
    }

    /// The sort keys of the texts that filters name. Equality in a deterministic collation compares
    /// the texts themselves.
    fn sort_keys(
        &self,
        column: &IndexColumn,
        filters: &[Expr],
    ) -> Result<Option<Constraint>, Report> {
        const NAME: &str = "\u{1}";
        if column.classes.is_none_or(|by| !by.definition().is_deterministic) {
            return Ok(None);
        }
        let Some(value) = self.value(column)? else { return Ok(None) };
        let exposed = filters.iter().map(|filter| replaced(filter.clone(), &value, NAME));
        let (exposed, ty) = (exposed.collect::<Result<Vec<_>, _>>()?, column.ty(self.table));
        let known = Constraints::of(&exposed, |name| (name == NAME).then_some(ty));
        let Some(Constraint::OneOf(texts)) = known.get(NAME) else { return Ok(None) };
        let keys = texts.iter().map(|text| class_of(text.clone(), ty, column.classes));
        Ok(Some(Constraint::OneOf(keys.collect::<Result<Vec<_>, _>>().map_err(|e| e.report())?)))
    }

    /// What an index computes, in the form that filters have.
    fn expr(&self, computation: &RowComputation) -> Result<Expr, Report> {
        let named = stored_expression::decode(&computation.code)?.transform(|part| {
            let Expr::Column(column) = &part else { return Ok(Transformed::no(part)) };
            let of_table = column
                .name
                .parse()
                .ok()
                .and_then(|position: usize| self.table.columns.get(position));
            Ok(of_table.map_or_else(
                || Transformed::no(part.clone()),
                |c| Transformed::yes(Expr::Column(Column::new_unqualified(&c.name))),
            ))
        });
        let named = named.map_err(|e| report(&e))?.data;
        self.simplifier.simplify(named).map(|simpler| simpler.data).map_err(|e| report(&e))
    }
}

fn simplifier(schema: &Schema) -> Result<Simplifier, Report> {
    let schema = DFSchema::try_from(schema.clone()).map_err(|e| report(&e))?;
    Ok(Simplifier::new(Arc::new(schema), Arc::default()))
}

fn replaced(filter: Expr, target: &Expr, name: &str) -> Result<Expr, Report> {
    let done = filter.transform_down(|part| {
        if part == *target {
            Ok(Transformed::yes(Expr::Column(Column::new_unqualified(name))))
        } else {
            Ok(Transformed::no(part))
        }
    });
    done.map(|done| done.data).map_err(|e| report(&e))
}

/// Whether a condition holds for every row that the filters leave.
fn is_implied(
    condition: &Expr,
    filters: &[Expr],
    known: &Constraints,
    types: &impl Fn(&str) -> Option<SqlType>,
) -> bool {
    let conjuncts: Vec<&Expr> = filters.iter().flat_map(split_conjunction).collect();
    split_conjunction(condition).into_iter().all(|part| {
        if conjuncts.contains(&part) {
            return true;
        }
        if let Expr::IsNotNull(inner) = part
            && let Expr::Column(column) = inner.as_ref()
        {
            return known
                .get(&column.name)
                .is_some_and(|constraint| !crate::access::constraints::allows_null(constraint));
        }
        let says = Constraints::of(std::slice::from_ref(part), types);
        says.only().is_some_and(|(column, wider)| {
            known
                .get(column)
                .is_some_and(|narrower| crate::access::constraints::is_within(narrower, wider))
        })
    })
}
