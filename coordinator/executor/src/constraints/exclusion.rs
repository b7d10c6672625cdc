//! EXCLUDE constraints, over any partitions.
//!
//! A writer locks a key that is made of the values that the constraint compares for equality, and
//! then looks for conflicts in the newest state. Of two transactions whose rows may conflict, the
//! later one waits for that lock and sees what the other has committed. Without an equality all
//! writers of the table take one lock.
//!
//! Conflicts are found by queries, which read a row's neighbours through the constraint's index.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use catalog::objects::{Enforcement, Index, Table, UniqueConstraint};
use common::datum::Datum;
use common::error::{Report, ShownKey, SqlError, Violation};
use common::ids::Oid;
use common::sqlstate::SqlState;
use common::types::{Scalar, SqlType};
use partition::hash::hash_of;
use partition::key::{KeyColumn, KeySchema};
use query::inverted::{is_inverted, searched_columns};
use query::stored_expression::IndexedValues;
use rpc::worker_api::LockMode;
use schema::names::index_expression_text;
use schema::target_table::TargetTable;
use schema::write_set::RowEvent;
use types::text::quoting::quote_ident;

use crate::inner_queries::rows_with;
use crate::locks::lock_rows::lock_keys;
use crate::session::SessionState;

/// So many rows are always checked one by one where that reads the table, and where it reads an
/// index.
const SCANNED_MAX: usize = 20;
const LOOKED_UP_MAX: usize = 1_000;
/// The check of a whole table takes as long for so many rows as one lookup does.
const ROWS_PER_LOOKUP: usize = 30;

/// A constraint, ready to be checked.
struct Constraint<'a> {
    target: &'a TargetTable,
    definition: &'a UniqueConstraint,
    index: Arc<Index>,
    indexed: IndexedValues,
    elements: Vec<Element<'a>>,
    /// `FROM … WHERE …`: the rows that it is about.
    source: String,
}

struct Element<'a> {
    name: String,
    sql: String,
    ty: SqlType,
    operator: &'a str,
}

impl Element<'_> {
    /// Whether it conflicts with a value.
    fn compared(&self, value: &str) -> String {
        format!("{} {} {value}", self.sql, self.operator)
    }

    /// Whether a value that conflicts with any value conflicts with itself.
    fn is_reflexive(&self) -> bool {
        matches!(self.operator, "=" | "&&") && !matches!(self.ty.scalar, Scalar::Geometry(_))
    }

    /// Whether it is this very value. The type may have no equality, or one that is too coarse, and
    /// its text depends on the session's settings. COALESCE gives both sides the same type.
    fn is_identical(&self, value: &str) -> String {
        let sql = &self.sql;
        format!(
            "pg_catalog.num_nulls({sql}) = 0 AND pg_catalog.record_image_eq(ROW(coalesce({sql}, \
             {value})), ROW(coalesce({value}, {sql})))"
        )
    }
}

/// The keys of two rows that conflict, as text.
type Conflict = (String, String);

/// The exclusion constraints that ON CONFLICT goes by.
pub(crate) fn among(
    table: &Table,
    arbiter: Option<Oid>,
) -> impl Iterator<Item = &UniqueConstraint> {
    table.uniques.iter().filter(move |unique| {
        unique.is_exclusion()
            && arbiter.is_none_or(|index| unique.enforced_by == Enforcement::Index(index))
    })
}

/// For ON CONFLICT DO NOTHING: whether a stored row would conflict with one that is there.
pub(crate) async fn keeps_out(
    session: &mut SessionState,
    target: &TargetTable,
    arbiter: Option<Oid>,
    row: &[Datum],
) -> Result<bool, Report> {
    for definition in among(&target.table, arbiter) {
        let constraint = Constraint::new(session, target, definition)?;
        let Some(values) = constraint.values(row)? else { continue };
        constraint.lock(session, std::slice::from_ref(&values)).await?;
        if constraint.has_more_conflicts(session, values, 0).await? {
            return Ok(true);
        }
    }
    Ok(false)
}

/// 23P01 if one of the written rows conflicts with another row.
pub(super) async fn check(
    session: &mut SessionState,
    target: &TargetTable,
    definition: &UniqueConstraint,
    rows: &[RowEvent],
) -> Result<(), Report> {
    let constraint = Constraint::new(session, target, definition)?;
    let mut written = Vec::new();
    for row in rows {
        let values =
            |row: &Option<Vec<Datum>>| row.as_ref().map_or(Ok(None), |row| constraint.values(row));
        let old = values(&row.old)?;
        written.extend(values(&row.new)?.filter(|new| Some(new) != old.as_ref()));
    }
    constraint.lock(session, &written).await?;
    let mut found = None;
    if constraint.prefers_whole_table(session, written.len()).await? {
        found = constraint.any_conflict(session).await?;
    } else {
        // The later row is the one that conflicts with an existing one.
        while let (None, Some(values)) = (&found, written.pop()) {
            found = constraint.conflict_of(session, values).await?;
        }
    }
    let Some((new, existing)) = found else { return Ok(()) };
    let message =
        format!("conflicting key value violates exclusion constraint \"{}\"", definition.name);
    Err(constraint.violation(message, (new, existing), true))
}

/// 23P01 if the rows of a table conflict under a new constraint, which is named by its index.
pub async fn validate(session: &mut SessionState, table: Oid, index: Oid) -> Result<(), Report> {
    let Some(target) = session.view().target_table(table, &session.expression_settings())? else {
        return Ok(());
    };
    let Some(definition) = among(&target.table, Some(index)).next() else { return Ok(()) };
    let constraint = Constraint::new(session, &target, definition)?;
    let Some((later, earlier)) = constraint.any_conflict(session).await? else { return Ok(()) };
    Err(constraint.violation(
        format!("could not create exclusion constraint \"{}\"", definition.name),
        (earlier, later),
        false,
    ))
}

/// The first row of a query of two texts, in the newest state.
async fn newest(
    session: &mut SessionState,
    query: &str,
    parameters: Vec<(SqlType, Datum)>,
) -> Result<Option<Conflict>, Report> {
    let (snapshot, events) = (
        session.transaction.exchange_snapshot(None),
        std::mem::take(&mut session.statement.row_events),
    );
    let rows = rows_with(session, query, parameters, &[Scalar::Text.into(); 2]).await;
    session.transaction.exchange_snapshot(snapshot);
    session.statement.row_events = events;
    Ok(match rows?.first().map(Vec::as_slice) {
        Some([Datum::Text(one), Datum::Text(other)]) => Some((one.clone(), other.clone())),
        _ => None,
    })
}

impl<'a> Constraint<'a> {
    fn new(
        session: &SessionState,
        target: &'a TargetTable,
        definition: &'a UniqueConstraint,
    ) -> Result<Self, Report> {
        let index = if let Enforcement::Index(index) = definition.enforced_by {
            session.state().index(index)
        } else {
            None
        };
        let (index, table) = (
            index
                .ok_or_else(|| Report::internal("the index of an exclusion constraint has gone"))?,
            &target.table,
        );
        let elements = index.columns.iter().zip(&definition.operators).map(|(column, operator)| {
            let (name, sql) = match (&column.expression, table.column(column.attnum)) {
                (Some(expression), _) => {
                    (index_expression_text(&expression.text), format!("({})", expression.text))
                }
                (None, column) => column
                    .map(|column| (column.name.clone(), quote_ident(&column.name)))
                    .unwrap_or_default(),
            };
            Element { name, sql, ty: column.ty(table), operator }
        });
        let predicate = index.predicate.as_ref().map_or("true", |predicate| &predicate.text);
        let source = format!(
            "FROM ONLY {}.{} WHERE ({predicate})",
            quote_ident(&target.schema_name),
            quote_ident(&table.name)
        );
        Ok(Self {
            target,
            definition,
            indexed: IndexedValues::new(table, &index)?,
            elements: elements.collect(),
            source,
            index,
        })
    }

    /// What is compared of a stored row; `None` for one that conflicts with nothing.
    fn values(&self, row: &[Datum]) -> Result<Option<Vec<Datum>>, Report> {
        let values =
            if self.indexed.covers(row)? { self.indexed.of(row)? } else { return Ok(None) };
        Ok((!values.iter().any(Datum::is_null)).then_some(values))
    }

    /// The keys are those of no row, and are spread over the table's partitions.
    async fn lock(&self, session: &mut SessionState, written: &[Vec<Datum>]) -> Result<(), Report> {
        let is_keyed = |element: &Element<'_>| {
            element.operator == "=" && KeyColumn::ascending(element.ty).is_ordered()
        };
        let columns = self
            .elements
            .iter()
            .filter(|element| is_keyed(element))
            .map(|element| KeyColumn::ascending(element.ty))
            .collect();
        let schema = KeySchema { columns, hash_columns: 0, hash_buckets: 0, salts: Vec::new() };
        let mut keys = BTreeSet::new();
        for values in written {
            let equal: Vec<Datum> = values
                .iter()
                .zip(&self.elements)
                .filter(|(_, e)| is_keyed(e))
                .map(|(value, _)| value.clone())
                .collect();
            let hash = hash_of(&schema.key(&equal).map_err(|e| e.report())?);
            keys.insert(Bytes::from(
                [&hash.to_be_bytes()[..], b"\xffexclude", &self.definition.oid.0.to_be_bytes()]
                    .concat(),
            ));
        }
        let (wait, coordinator) = (session.lock_wait(), Arc::clone(&session.coordinator));
        let block = session.transaction.transaction(&coordinator).await?;
        let transaction = block.ok_or_else(|| {
            Report::internal("an exclusion constraint is checked outside of a transaction")
        })?;
        let (target, keys) = (self.target, keys.into_iter().collect());
        lock_keys(
            transaction,
            target.version,
            target.destination(),
            keys,
            LockMode::ForUpdate,
            wait,
        )
        .await
        .map(drop)
    }

    /// A condition for each element and the parameter that has its value.
    fn each(&self, condition: impl Fn(&Element<'a>, &str) -> String) -> String {
        self.elements
            .iter()
            .zip(1..)
            .map(|(element, number)| condition(element, &format!("${number}")))
            .collect::<Vec<_>>()
            .join(" AND ")
    }

    /// Values do not go into a query as text, which the session's settings may round.
    fn parameters(&self, values: Vec<Datum>) -> Vec<(SqlType, Datum)> {
        self.elements
            .iter()
            .map(|element| element.ty.without_alias().without_typmod())
            .zip(values)
            .collect()
    }

    /// Whether checking all rows at once costs less than checking the written ones one by one.
    async fn prefers_whole_table(
        &self,
        session: &mut SessionState,
        written: usize,
    ) -> Result<bool, Report> {
        if written <= SCANNED_MAX || !self.has_lookups(session) {
            return Ok(written > SCANNED_MAX);
        }
        // The check of all rows compares each pair, unless it can sort them.
        if written <= LOOKED_UP_MAX || (is_inverted(&self.index) && self.only_range().is_none()) {
            return Ok(false);
        }
        let beyond =
            format!("SELECT '', '' {} LIMIT 1 OFFSET {}", self.source, written * ROWS_PER_LOOKUP);
        Ok(newest(session, &beyond, Vec::new()).await?.is_none())
    }

    /// Whether the index finds a row's conflicts. One that the open transaction has added to an
    /// older table is not read.
    fn has_lookups(&self, session: &SessionState) -> bool {
        let (index, committed) = (&self.index, session.coordinator.state());
        let has_tokens = is_inverted(index)
            && searched_columns(&self.target.table, index)
                .iter()
                .any(|column| self.elements[column.at].operator != "<>");
        (index.is_searchable() || has_tokens)
            && (committed.table(index.table).is_none()
                || committed.table_of_storage(index.storage).is_some())
    }

    /// The index of the only element that is no equality, if it is an overlap of ranges.
    fn only_range(&self) -> Option<usize> {
        let mut others = self.elements.iter().enumerate().filter(|(_, e)| e.operator != "=");
        let (at, only) = others.next()?;
        let is_range = !only.ty.is_array && matches!(only.ty.scalar, Scalar::Range(_));
        (is_range && only.operator == "&&" && others.next().is_none()).then_some(at)
    }

    /// Whether more than `count` rows conflict with these values.
    async fn has_more_conflicts(
        &self,
        session: &mut SessionState,
        values: Vec<Datum>,
        count: usize,
    ) -> Result<bool, Report> {
        // A LIMIT would invite a scan that hopes for an early match, and mostly there is none.
        let conflicts = self.each(Element::compared);
        let query =
            format!("SELECT '', '' {} AND {conflicts} HAVING count(*) > {count}", self.source);
        Ok(newest(session, &query, self.parameters(values)).await?.is_some())
    }

    /// A conflict of a row with these values, if such a row is still there. That the row conflicts
    /// with itself does not count.
    async fn conflict_of(
        &self,
        session: &mut SessionState,
        values: Vec<Datum>,
    ) -> Result<Option<Conflict>, Report> {
        let itself = usize::from(self.elements.iter().all(Element::is_reflexive));
        if !self.has_more_conflicts(session, values.clone(), itself).await? {
            return Ok(None);
        }
        let near =
            self.each(
                |element, value| {
                    if element.is_reflexive() { element.compared(value) } else { "true".into() }
                },
            );
        let conflicts = self.each(Element::compared);
        let same = self.each(Element::is_identical);
        let key =
            self.elements.iter().map(|element| element.sql.as_str()).collect::<Vec<_>>().join(", ");
        let query = format!(
            "SELECT min(k) FILTER (WHERE s), coalesce(min(k) FILTER (WHERE c AND NOT s), min(k)) \
             FROM (SELECT concat_ws(', ', {key}) AS k, {same} AS s, {conflicts} AS c {} AND \
             {near}) r WHERE c OR s HAVING bool_or(s) AND count(*) FILTER (WHERE c) > \
             coalesce(bool_or(s AND c), false)::int",
            self.source
        );
        newest(session, &query, self.parameters(values)).await
    }

    /// Any conflict in the table.
    async fn any_conflict(&self, session: &mut SessionState) -> Result<Option<Conflict>, Report> {
        let listed = |each: &dyn Fn(usize, &Element<'_>) -> Option<String>, between: &str| {
            self.elements
                .iter()
                .enumerate()
                .filter_map(|(at, element)| each(at, element))
                .collect::<Vec<_>>()
                .join(between)
        };
        let (columns, key) = (
            listed(&|at, e| Some(format!("{} AS c{at}", e.sql)), ", "),
            listed(&|_, e| Some(e.sql.clone()), ", "),
        );
        let whole = listed(&|_, element| Some(format!("{} IS NOT NULL", element.sql)), " AND ");
        let rows = format!(
            "SELECT row_number() OVER () AS n, concat_ws(', ', {key}) AS k, {columns} {} AND \
             {whole}",
            self.source
        );
        let query = match self.only_range() {
            // Among ranges in order, some overlap only if two neighbours do.
            Some(at) => {
                let equal = listed(
                    &|at, element| (element.operator == "=").then(|| format!("c{at}")),
                    ", ",
                );
                let window = if equal.is_empty() {
                    format!("ORDER BY c{at}")
                } else {
                    format!("PARTITION BY {equal} ORDER BY c{at}")
                };
                format!(
                    "SELECT k, other FROM (SELECT k, lag(k) OVER w AS other, c{at} && lag(c{at}) \
                     OVER w AS c FROM ({rows}) r WHERE NOT isempty(c{at}) WINDOW w AS ({window})) \
                     p WHERE c LIMIT 1"
                )
            }
            None => {
                let conflicts = listed(
                    &|at, element| Some(format!("a.c{at} {} b.c{at}", element.operator)),
                    " AND ",
                );
                format!(
                    "WITH r AS MATERIALIZED ({rows}) SELECT a.k, b.k FROM r a JOIN r b ON a.n > \
                     b.n AND {conflicts} LIMIT 1"
                )
            }
        };
        newest(session, &query, Vec::new()).await
    }

    fn violation(&self, message: String, (values, other): Conflict, is_existing: bool) -> Report {
        let columns = self.elements.iter().map(|element| element.name.clone()).collect();
        let violation =
            Violation::Exclusion { key: ShownKey { columns, values }, other, is_existing };
        self.target.named(
            Report::new(SqlState::EXCLUSION_VIOLATION, message).with_violation(violation),
            Some(&self.definition.name),
        )
    }
}
