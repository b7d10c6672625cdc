//! The values that a query of one table requires of its columns.

use common::datum::Datum;
use common::error::Report;
use common::types::{Scalar, SqlType};
use compiler::bound::BoundStatement;
use datafusion::logical_expr::utils::split_conjunction;
use logical::relation::{Item, Query, Relation, TableItem};
use planner::SingleTable;

use crate::point::key::ColumnValue;
use crate::point::planner::Planner;
use crate::prepared::Prepared;
use crate::session::SessionState;

/// Visible columns by position. A row with another value in one of them has no part in the result.
pub(crate) struct Equalities(Vec<(usize, ColumnValue)>);

/// Whether equal values of a type are equal as [`Datum`]s.
fn has_one_form(ty: SqlType) -> bool {
    use Scalar::{
        Bool, Bytea, Date, Int2, Int4, Int8, Text, Timestamp, Timestamptz, Uuid, Varchar,
    };
    !ty.is_array
        && matches!(
            ty.scalar,
            Bool | Bytea
                | Int2
                | Int4
                | Int8
                | Text
                | Varchar
                | Date
                | Timestamp
                | Timestamptz
                | Uuid
        )
}

/// The part of a plan that filters the only table that it scans.
fn only_scan(query: &Query) -> Option<SingleTable<'_>> {
    let scans = |relation: &Relation| match relation {
        Relation::Join(block) => {
            block.items.iter().filter(|item| matches!(item, Item::Table(_))).count()
        }
        other => usize::from(matches!(other, Relation::Tree { .. } | Relation::Provided { .. })),
    };
    let is_alone = query.relations().map(scans).sum::<usize>() == 1;
    query.relations().find_map(|it| SingleTable::of(it, &[])).filter(|it| is_alone && !it.is_tree)
}

impl Equalities {
    fn of(session: &SessionState, prepared: &Prepared) -> Option<Self> {
        let statement = match &prepared.bound.statement {
            BoundStatement::Explain { statement, .. } => statement,
            statement => statement,
        };
        let BoundStatement::Query { query } = statement else { return None };
        let SingleTable { item: TableItem { table, .. }, filter, .. } =
            only_scan(query.plan.query())?;
        let (settings, parameters) = (&session.expression_settings(), &prepared.bound.parameters);
        let planner = Planner { view: &prepared.view, settings, parameters, partition: None };
        let conjuncts = split_conjunction(filter.as_ref()?);
        let columns = table.visible_columns().enumerate();
        let columns = columns.filter(|(_, it)| has_one_form(it.ty) && it.collation.is_none());
        let values = columns.filter_map(|(at, column)| {
            Some((at, planner.column_value(&conjuncts, at, column.ty).ok()??))
        });
        Some(Self(values.collect()))
    }
}

impl Prepared {
    /// See [`Equalities`]. It is empty for a statement of another kind.
    pub fn required_values(
        &self,
        session: &SessionState,
        parameters: &[Datum],
    ) -> Result<Vec<(usize, Datum)>, Report> {
        let known = self.equalities.get_or_init(|| Equalities::of(session, self));
        let values = known.iter().flat_map(|it| &it.0);
        values.map(|(at, value)| Ok((*at, value.evaluate(parameters)?))).collect()
    }
}
