//! Declarative partitions: which one a row goes to, whether it belongs where it is, and their
//! bounds as SQL text.

use std::collections::HashMap;
use std::sync::Arc;

use batch::row_expression::RowExpression;
use batch::stored_expression::{compiled, decode, positions};
use catalog::objects::declarative_partitions::{
    KeyOrder, KeyPart, PartitionBound, PartitionKey, RangeEnd, RowKey,
};
use catalog::objects::{RowComputation, Table};
use catalog::state::CatalogState;
use common::datum::Datum;
use common::error::{Report, SqlError};
use common::ids::Oid;
use common::sqlstate::SqlState;
use common::types::{Scalar, SqlType};
use types::format_settings::FormatSettings;
use types::text::quoting::quote_literal;

use crate::sync_index::index_expression_text;

/// A partitioned table, as whoever writes to it sees it.
pub struct PartitionRouter {
    key: KeyOfRows,
    /// The parts of the key as errors show them.
    names: Vec<String>,
    partitions: Vec<(PartitionBound, Share)>,
}

/// What takes the rows of one partition.
enum Share {
    Table(Oid),
    Subpartitioned(Box<PartitionRouter>),
}

/// The key of a partitioned table, over rows with columns in some order.
struct KeyOfRows {
    table: Arc<Table>,
    key: PartitionKey,
    order: KeyOrder,
    /// The positions of the key's columns in the rows.
    positions: Vec<usize>,
    /// For a key with expressions: the attnums of those columns, and the expressions over the
    /// table's stored row.
    computed: Option<(Vec<i16>, Expressions)>,
}

type Expressions = Result<Vec<RowExpression>, Report>;

/// The columns that a key is made of: its own, and those that its expressions read.
pub fn read_columns(key: &PartitionKey) -> Vec<i16> {
    let read = key
        .expressions
        .iter()
        .filter_map(|expression| decode(&expression.code).ok())
        .flat_map(|expr| positions(&expr));
    key.columns
        .iter()
        .copied()
        .filter(|attnum| *attnum > 0)
        .chain(read.filter_map(|at| i16::try_from(at + 1).ok()))
        .collect()
}

/// The parts of a table's partition key.
pub fn key_parts(table: &Table) -> Vec<KeyPart<'_>> {
    table.partition_key.as_ref().map(|key| key.parts(table)).unwrap_or_default()
}

impl KeyOfRows {
    /// `None` for a table without a partition key, or rows that lack a column.
    fn new(table: &Arc<Table>, columns: &[String]) -> Option<Self> {
        let key = table.partition_key.clone()?;
        let position = |attnum: &i16| {
            columns
                .iter()
                .position(|name| table.column(*attnum).is_some_and(|column| column.name == *name))
        };
        let read = read_columns(&key);
        let positions = read.iter().map(position).collect::<Option<_>>()?;
        let compile = |expression: &RowComputation| {
            compiled(&decode(&expression.code)?, expression.ty, &table.row_types())
        };
        let computed = (!key.expressions.is_empty())
            .then(|| (read, key.expressions.iter().map(compile).collect()));
        Some(Self { table: Arc::clone(table), order: key.order(table), key, positions, computed })
    }

    fn of(&self, row: &[Datum]) -> Result<RowKey, Report> {
        self.of_values(self.positions.iter().map(|at| row[*at].clone()).collect())
    }

    /// From the values at `positions`.
    fn of_values(&self, mut values: Vec<Datum>) -> Result<RowKey, Report> {
        if let Some((read, expressions)) = &self.computed {
            let mut stored = vec![Datum::Null; self.table.columns.len()];
            let position = |attnum: i16| usize::from(attnum.unsigned_abs()) - 1;
            read.iter().zip(values).for_each(|(attnum, value)| stored[position(*attnum)] = value);
            let mut expressions = expressions.as_ref().map_err(Report::clone)?.iter();
            let value = |attnum: &i16| match attnum {
                0 => expressions
                    .next()
                    .map_or(Ok(Datum::Null), |expression| expression.evaluate(&[&stored], &[])),
                _ => Ok(stored[position(*attnum)].clone()),
            };
            values = self.key.columns.iter().map(value).collect::<Result<_, _>>()?;
        }
        self.order.key_of(values).map_err(|e| e.report())
    }
}

impl PartitionRouter {
    /// How the rows of a table, with visible columns of these names, are routed to partitions;
    /// `None` when it holds them itself.
    pub fn new(state: &CatalogState, table: &Arc<Table>, columns: &[String]) -> Option<Self> {
        let key =
            table.is_declaratively_partitioned().then(|| KeyOfRows::new(table, columns))??;
        let partitions = state.children(table.oid).filter_map(|child| {
            let share = match Self::new(state, child, columns) {
                Some(division) => Share::Subpartitioned(Box::new(division)),
                None => Share::Table(child.oid),
            };
            Some((child.partition_bound.clone()?, share))
        });
        let name = |part: KeyPart<'_>| {
            part.expression
                .map_or_else(|| part.name.to_owned(), |it| index_expression_text(state, table, it))
        };
        Some(Self {
            key,
            names: key_parts(table).into_iter().map(name).collect(),
            partitions: partitions.collect(),
        })
    }

    /// The table that a row goes to.
    pub fn route(&self, row: &[Datum], format: &FormatSettings) -> Result<Oid, Report> {
        let key = self.key.of(row)?;
        match self.share(&key) {
            Some(Share::Table(table)) => Ok(*table),
            Some(Share::Subpartitioned(division)) => division.route(row, format),
            None => Err(self.no_partition(&key, format)),
        }
    }

    /// The positions of the columns that route a row, including those of subpartitioned partitions.
    pub fn positions(&self) -> Vec<usize> {
        let mut positions = self.key.positions.clone();
        for (_, share) in &self.partitions {
            if let Share::Subpartitioned(division) = share {
                positions.extend(division.positions());
            }
        }
        positions.sort_unstable();
        positions.dedup();
        positions
    }

    /// Those that decide among the table's own partitions.
    pub fn own_positions(&self) -> &[usize] {
        &self.key.positions
    }

    /// The partition of rows of which some columns are known; `None` when these do not determine
    /// it, or there is no such partition.
    pub fn find(&self, row: &HashMap<usize, Datum>) -> Result<Option<Oid>, Report> {
        let Some(values) =
            self.key.positions.iter().map(|at| row.get(at).cloned()).collect::<Option<Vec<_>>>()
        else {
            return Ok(None);
        };
        match self.share(&self.key.of_values(values)?) {
            Some(Share::Table(table)) => Ok(Some(*table)),
            Some(Share::Subpartitioned(division)) => division.find(row),
            None => Ok(None),
        }
    }

    fn share(&self, key: &RowKey) -> Option<&Share> {
        let accepting = self.partitions.iter().find(|(bound, _)| bound.accepts(key));
        accepting
            .or_else(|| self.partitions.iter().find(|(bound, _)| *bound == PartitionBound::Default))
            .map(|(_, share)| share)
    }

    fn no_partition(&self, key: &RowKey, format: &FormatSettings) -> Report {
        let table = &self.key.table;
        let columns = key_parts(table);

        let text = |(value, column): (&Datum, &KeyPart<'_>)| match value {
            Datum::Null => "null".to_owned(),
            value => types::value::text_output::to_text(value, column.ty, format),
        };
        let values: Vec<String> = key.values.iter().zip(&columns).map(text).collect();
        let mut report = Report::new(
            SqlState::CHECK_VIOLATION,
            format!("no partition of relation \"{}\" found for row", table.name),
        )
        .with_detail(format!(
            "Partition key of the failing row contains ({}) = ({}).",
            self.names.join(", "),
            values.join(", ")
        ));
        report.table = Some(table.name.clone());
        report
    }
}

/// What the rows of a partition fulfil: its bound, and those of the partitions that it is in.
#[derive(Default)]
pub struct Membership(Vec<Level>);

struct Level {
    key: KeyOfRows,
    bound: PartitionBound,
    /// Beside DEFAULT: what the others take.
    others: Vec<PartitionBound>,
}

impl Membership {
    /// Of a table's visible rows; nothing for a table that is no partition.
    pub fn new(state: &CatalogState, table: &Table) -> Self {
        let parent = table.parents.first().and_then(|parent| state.table(*parent));
        parent
            .zip(table.partition_bound.clone())
            .map_or_else(Self::default, |(parent, bound)| Self::under(state, table, parent, bound))
    }

    /// The same for a table that is about to become a partition of `parent`.
    pub fn under(
        state: &CatalogState,
        table: &Table,
        parent: Arc<Table>,
        bound: PartitionBound,
    ) -> Self {
        let columns: Vec<String> = table.visible_columns().map(|c| c.name.clone()).collect();
        let (mut levels, mut oid, mut next) = (Vec::new(), table.oid, Some((parent, bound)));
        while let Some((parent, own)) = next {
            let Some(key) = KeyOfRows::new(&parent, &columns) else { break };
            let siblings = state
                .children(parent.oid)
                .filter(|other| other.oid != oid && own == PartitionBound::Default);
            let others = siblings.filter_map(|other| other.partition_bound.clone()).collect();
            levels.push(Level { key, bound: own, others });
            let above = parent.parents.first().and_then(|above| state.table(*above));
            (oid, next) = (parent.oid, above.zip(parent.partition_bound.clone()));
        }
        Self(levels)
    }

    /// Whether a visible row belongs to the table.
    pub fn holds(&self, row: &[Datum]) -> Result<bool, Report> {
        for level in &self.0 {
            let key = level.key.of(row)?;
            let holds = match level.bound {
                PartitionBound::Default => !level.others.iter().any(|other| other.accepts(&key)),
                _ => level.bound.accepts(&key),
            };
            if !holds {
                return Ok(false);
            }
        }
        Ok(true)
    }
}

/// A value as PostgreSQL shows it in a bound.
fn shown(value: &Datum, ty: SqlType) -> String {
    let text = types::value::text_output::to_text(value, ty, &FormatSettings::default());
    match value {
        Datum::Null => "NULL".to_owned(),
        Datum::Int4(_) if ty.scalar == Scalar::Int4 && !text.starts_with('-') => text,
        Datum::Numeric(_)
            if text.starts_with(|first: char| first.is_ascii_digit()) && text.contains('.') =>
        {
            text
        }
        Datum::Bool(value) => value.to_string(),
        _ => quote_literal(&text),
    }
}

/// The lower or upper bound of a range partition as SQL, in parentheses.
pub fn ends(parent: &Table, ends: &[RangeEnd]) -> String {
    let columns = key_parts(parent);
    let text = |(end, column): (&RangeEnd, KeyPart<'_>)| match end {
        RangeEnd::Min => "MINVALUE".to_owned(),
        RangeEnd::Max => "MAXVALUE".to_owned(),
        RangeEnd::Value(value) => shown(value, column.ty),
    };
    format!("({})", ends.iter().zip(columns).map(text).collect::<Vec<_>>().join(", "))
}

/// The bound of a partition as SQL.
pub fn bound_text(parent: &Table, bound: &PartitionBound) -> String {
    match bound {
        PartitionBound::Default => "DEFAULT".to_owned(),
        PartitionBound::Hash { modulus, remainder } => {
            format!("FOR VALUES WITH (modulus {modulus}, remainder {remainder})")
        }
        PartitionBound::Range { from, to } => {
            format!("FOR VALUES FROM {} TO {}", ends(parent, from), ends(parent, to))
        }
        PartitionBound::List(values) => {
            let column = key_parts(parent).first().copied();
            let values = values.iter().filter_map(|value| Some(shown(value, column?.ty)));
            format!("FOR VALUES IN ({})", values.collect::<Vec<_>>().join(", "))
        }
    }
}
