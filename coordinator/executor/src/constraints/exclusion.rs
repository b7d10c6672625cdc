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

use batch::inverted::{is_inverted, searched_columns};
use batch::memory::SpillList;
use batch::stored_expression::IndexedValues;
use bytes::Bytes;
use catalog::objects::{Enforcement, Index, IndexColumn, Table, UniqueConstraint};
use catalog::state::CatalogState;
use common::collations::has_texts;
use common::datum::{Datum, are_identical};
use common::error::{Report, ShownKey, SqlError, Violation};
use common::ids::Oid;
use common::sqlstate::SqlState;
use common::types::{Scalar, SqlType};
use futures::future::BoxFuture;
use partition::hash::hash_of;
use partition::key::{KeyColumn, KeySchema};
use rpc::worker_api::LockMode;
use schema::isolation::concurrent_change;
use schema::names::collation_name;
use schema::target_table::TargetTable;
use schema::write_set::RowEvent;
use syntax::ast::{
    Alias, Call, Cte, Expr, FromItem, Ident, Join, JoinCondition, JoinKind, ObjectName, Output,
    Over, Query, Select, SortItem, Source, TypeName, Window, With,
};
use syntax::position::Span;
use types::format_settings::FormatSettings;
use types::value::text_output::to_text;

use crate::inner_queries::{index_names, index_value, is_present, rows_with};
use crate::locks::lock_rows::lock_values;
use crate::session::SessionState;
use crate::session::newest_rows::NewestRows;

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
    state: Arc<CatalogState>,
    indexed: IndexedValues,
    elements: Vec<Element<'a>>,
    /// The rows that it is about, without outputs.
    rows: Select,
}

struct Element<'a> {
    value: Expr,
    ty: SqlType,
    operator: &'a str,
    /// Whether the type has such an operator of its own, which no user-defined one then replaces.
    is_built_in: bool,
    /// Whether it conflicts only with values that have the same encoding as a key.
    is_keyed: bool,
}

/// Whether a type has a built-in operator with this symbol. A constraint's operator exists, so it
/// does unless a user has defined one.
fn is_built_in(session: &SessionState, symbol: &str, ty: SqlType) -> bool {
    let binds = || {
        let call = Expr::column(["c"]).by_built_in(symbol, Expr::column(["c"]));
        let operand = [("c".to_owned(), ty, None)];
        let settings = session.expression_settings();
        compiler::bind_expression(&call, &operand, Scalar::Bool.into(), &settings).is_ok()
    };
    !session.state().operators().any(|it| it.name == symbol) || binds()
}

impl Element<'_> {
    /// Whether it conflicts with a value.
    fn compared(&self, value: Expr) -> Expr {
        self.conflict(self.value.clone(), value)
    }

    /// Whether two values conflict.
    fn conflict(&self, one: Expr, other: Expr) -> Expr {
        match self.is_built_in {
            true => one.by_built_in(self.operator, other),
            false => one.binary(self.operator, other),
        }
    }

    /// Whether a value that conflicts with any value conflicts with itself.
    fn is_reflexive(&self) -> bool {
        matches!(self.operator, "=" | "&&") && !matches!(self.ty.scalar, Scalar::Geometry(_))
    }

    /// Whether it is this very value. The type may have no equality, or one that is too coarse, and
    /// its text depends on the session's settings. COALESCE gives both sides the same type.
    fn is_identical(&self, value: Expr) -> Expr {
        let own = &self.value;
        let is_there = is_present(own.clone());
        let rows = [[own.clone(), value.clone()], [value, own.clone()]]
            .map(|[one, other]| Expr::row([Expr::coalesce(one, other)]));
        Expr::all([is_there, Expr::call("record_image_eq", rows)])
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
        constraint.lock(session, std::slice::from_ref(&values), LockMode::ForUpdate).await?;
        if !constraint.has_more_conflicts(session, values.clone(), 0).await? {
            continue;
        }
        // A transaction that keeps its snapshot must not give way to a row that it cannot see.
        if session.transaction.snapshot().is_some() {
            let (query, parameters) = (constraint.more_conflicts(0), constraint.parameters(values));
            if rows_with(session, query, parameters, &[Scalar::Text.into(); 2]).await?.is_empty() {
                return Err(concurrent_change(false));
            }
        }
        return Ok(true);
    }
    Ok(false)
}

/// 23P01 if one of the written rows conflicts with another row.
pub(super) async fn check(
    session: &mut SessionState,
    target: &TargetTable,
    definition: &UniqueConstraint,
    rows: SpillList<RowEvent>,
) -> Result<(), Report> {
    let constraint = Constraint::new(session, target, definition)?;
    let mut written = Vec::new();
    let values =
        |row: &Option<Vec<Datum>>| row.as_ref().map_or(Ok(None), |row| constraint.values(row));
    for piece in rows.into_pieces() {
        for row in piece? {
            let old = values(&row.old)?;
            // A pending check finds its row by the very values, so another form is a change.
            let is_changed =
                |new: &Vec<Datum>| old.as_ref().is_none_or(|old| !are_identical(old, new));
            written.extend(values(&row.new)?.filter(is_changed));
        }
    }
    constraint.lock(session, &written, LockMode::ForUpdate).await?;
    constraint.refuse_empty(session, Some(&written)).await?;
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
pub fn validate(
    session: &mut SessionState,
    table: Oid,
    index: Oid,
) -> BoxFuture<'_, Result<(), Report>> {
    Box::pin(async move {
        let Some(target) = session.view().target_table(table, &session.expression_settings())?
        else {
            return Ok(());
        };
        let Some(definition) = among(&target.table, Some(index)).next() else { return Ok(()) };
        let constraint = Constraint::new(session, &target, definition)?;
        constraint.refuse_empty(session, None).await?;
        let Some((later, earlier)) = constraint.any_conflict(session).await? else { return Ok(()) };
        Err(constraint.violation(
            format!("could not create exclusion constraint \"{}\"", definition.name),
            (earlier, later),
            false,
        ))
    })
}

/// Takes the lock that the writers of a row with these values take under an index's constraint.
pub(super) async fn lock_equal(
    session: &mut SessionState,
    target: &TargetTable,
    index: Oid,
    value_of: impl Fn(i16) -> Datum,
    mode: LockMode,
) -> Result<(), Report> {
    for definition in among(&target.table, Some(index)) {
        let values = definition.columns.iter().copied().map(&value_of).collect();
        Constraint::new(session, target, definition)?.lock(session, &[values], mode).await?;
    }
    Ok(())
}

/// The rows of a query in the newest state, whatever the transaction's snapshot.
pub(super) async fn rows_in_newest(
    session: &mut SessionState,
    query: Query,
    parameters: Vec<(SqlType, Datum)>,
    types: &[SqlType],
) -> Result<Vec<Vec<Datum>>, Report> {
    let mut newest = NewestRows::of(session).await?;
    let session = newest.session();
    let events = std::mem::take(&mut session.statement.row_events);
    let rows = rows_with(session, query, parameters, types).await;
    session.statement.row_events = events;
    rows
}

/// The first row of a query of two texts, in the newest state.
async fn newest(
    session: &mut SessionState,
    query: Query,
    parameters: Vec<(SqlType, Datum)>,
) -> Result<Option<Conflict>, Report> {
    let rows = rows_in_newest(session, query, parameters, &[Scalar::Text.into(); 2]).await;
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
        let state = session.state();
        let element = |(column, operator): (&IndexColumn, &'a String)| Element {
            value: index_value(table, column)
                .collated(column.collation.map(|it| collation_name(&state, it))),
            ty: column.ty(table),
            operator,
            is_built_in: is_built_in(session, operator, column.ty(table)),
            is_keyed: operator == "="
                && KeyColumn::ascending(column.ty(table)).is_ordered()
                && compares_bytes(&state, table, column),
        };
        let elements = index.columns.iter().zip(&definition.operators).map(element).collect();
        let filter = index.predicate.as_ref().map(|it| Expr::stored(&it.definition));
        let source = Source::only(ObjectName::of_oid(table.oid));
        let rows = Select { filter, ..Select::default() }.reading(source);
        Ok(Self {
            target,
            definition,
            indexed: IndexedValues::new(table, &index)?,
            elements,
            rows,
            index,
            state,
        })
    }

    /// A query of its rows.
    fn select(&self, outputs: impl IntoIterator<Item = Output>) -> Select {
        Select { outputs: outputs.into_iter().collect(), ..self.rows.clone() }
    }

    /// The values of a row as one text.
    fn key(&self) -> Expr {
        let values = self.elements.iter().map(|element| element.value.clone());
        Expr::call("concat_ws", [Expr::string(", ")].into_iter().chain(values))
    }

    /// What is compared of a stored row; `None` for one that conflicts with nothing.
    fn values(&self, row: &[Datum]) -> Result<Option<Vec<Datum>>, Report> {
        let values =
            if self.indexed.covers(row)? { self.indexed.of(row)? } else { return Ok(None) };
        Ok((!values.iter().any(Datum::is_null)).then_some(values))
    }

    /// The keys are those of no row, and are spread over the table's partitions.
    async fn lock(
        &self,
        session: &mut SessionState,
        written: &[Vec<Datum>],
        mode: LockMode,
    ) -> Result<(), Report> {
        let columns = self
            .elements
            .iter()
            .filter(|element| element.is_keyed)
            .map(|element| KeyColumn::ascending(element.ty))
            .collect();
        let schema = KeySchema { columns, hash_columns: 0, hash_buckets: 0, salts: Vec::new() };
        let mut keys = BTreeSet::new();
        for values in written {
            let equal: Vec<Datum> = values
                .iter()
                .zip(&self.elements)
                .filter(|(_, e)| e.is_keyed)
                .map(|(value, _)| value.clone())
                .collect();
            let hash = hash_of(&schema.comparable(&equal).map_err(|e| e.report())?);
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
        lock_values(transaction, self.target, keys.into_iter().collect(), (mode, wait)).await
    }

    /// 23514 for an empty range in a key with WITHOUT OVERLAPS: among the written values, or else
    /// in the table.
    async fn refuse_empty(
        &self,
        session: &mut SessionState,
        written: Option<&[Vec<Datum>]>,
    ) -> Result<(), Report> {
        let Some(range) = self.definition.temporal.and(self.elements.last()) else { return Ok(()) };
        let is_found = match written {
            Some(written) => {
                let is_empty = |value: &Datum| {
                    matches!(&*to_text(value, range.ty, &FormatSettings::default()), "empty" | "{}")
                };
                written.iter().filter_map(|values| values.last()).any(is_empty)
            }
            None => {
                let empty =
                    self.select(no_keys()).filtered(Expr::call("isempty", [range.value.clone()]));
                newest(session, Query::from(empty).limited(1), Vec::new()).await?.is_some()
            }
        };
        if !is_found {
            return Ok(());
        }
        let message = format!(
            "empty WITHOUT OVERLAPS value found in column \"{}\" in relation \"{}\"",
            index_names(&self.state, &self.target.table, &self.index).pop().unwrap_or_default(),
            self.target.table.name
        );
        Err(Report::new(SqlState::CHECK_VIOLATION, message))
    }

    /// A condition for each element and the parameter that has its value.
    fn each(&self, condition: impl Fn(&Element<'a>, Expr) -> Expr) -> Expr {
        let numbered = self.elements.iter().zip(1..);
        Expr::all(numbered.map(|(element, number)| condition(element, Expr::parameter(number))))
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
        let offset = Some(Box::new(Expr::number(written * ROWS_PER_LOOKUP)));
        let beyond = Query { offset, ..self.select(no_keys()).into() }.limited(1);
        Ok(newest(session, beyond, Vec::new()).await?.is_none())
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
        Ok(newest(session, self.more_conflicts(count), self.parameters(values)).await?.is_some())
    }

    /// A query that has a row if more than `count` rows conflict with its parameters.
    fn more_conflicts(&self, count: usize) -> Query {
        // A LIMIT would invite a scan that hopes for an early match, and mostly there is none.
        let rows = self.select(no_keys()).filtered(self.each(Element::compared));
        let having = Some(Expr::from(Call::count()).by_built_in(">", Expr::number(count)));
        Select { having, ..rows }.into()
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
                    if element.is_reflexive() { element.compared(value) } else { true.into() }
                },
            );
        let (conflicts, same) = (self.each(Element::compared), self.each(Element::is_identical));
        let rows = self.select([
            self.key().named("key"),
            same.named("same"),
            conflicts.named("conflicts"),
        ]);
        let [key, same, conflicts] = ["key", "same", "conflicts"].map(|name| Expr::column([name]));
        let least = |filter| Expr::from(Call { filter, ..Call::built_in("min", [key.clone()]) });
        let other = least(Some(Expr::all([conflicts.clone(), !same.clone()])));
        let outputs = [least(Some(same.clone())), Expr::coalesce(other, least(None))];
        let count = Expr::from(Call { filter: Some(conflicts.clone()), ..Call::count() });
        let itself = Expr::call("bool_or", [Expr::all([same.clone(), conflicts.clone()])]);
        let itself = Expr::coalesce(itself, false.into()).cast(TypeName::built_in("int4"));
        let has_other = count.by_built_in(">", itself);
        let having = Some(Expr::all([Expr::call("bool_or", [same.clone()]), has_other]));
        let rows = Select::of(outputs).reading(Source::query(rows.filtered(near)).named("r"));
        let query = Select { having, ..rows.filtered(Expr::any([conflicts, same])) }.into();
        newest(session, query, self.parameters(values)).await
    }

    /// Any conflict in the table.
    async fn any_conflict(&self, session: &mut SessionState) -> Result<Option<Conflict>, Report> {
        let values = self.elements.iter().map(|element| element.value.clone());
        let whole = Expr::all(values.clone().map(is_present));
        let number = over(Call::built_in("row_number", []), Vec::new(), Vec::new()).named("n");
        let values = values.enumerate().map(|(at, value)| value.named(format!("c{at}")));
        let rows =
            self.select([number, self.key().named("k")].into_iter().chain(values)).filtered(whole);
        let query = match self.only_range() {
            Some(at) => self.overlapping_neighbours(rows, at),
            None => self.conflicting_pairs(rows),
        };
        newest(session, query.limited(1), Vec::new()).await
    }

    /// Among ranges in order, some overlap only if two neighbours do.
    fn overlapping_neighbours(&self, rows: Select, range: usize) -> Query {
        let column = |at: usize| Expr::column([format!("c{at}")]);
        let equal = self.elements.iter().enumerate().filter(|(_, element)| element.operator == "=");
        let equal: Vec<Expr> = equal.map(|(at, _)| column(at)).collect();
        let before =
            |value| over(Call::built_in("lag", [value]), equal.clone(), vec![column(range).into()]);
        let [key, other, overlaps] = ["k", "other", "overlaps"].map(|name| Expr::column([name]));
        let outputs = [
            key.clone().into(),
            before(key.clone()).named("other"),
            column(range).by_built_in("&&", before(column(range))).named("overlaps"),
        ];
        let pairs = Select::of(outputs).reading(Source::query(rows).named("r"));
        let pairs = pairs.filtered(!Expr::call("isempty", [column(range)]));
        Select::of([key, other]).reading(Source::query(pairs).named("p")).filtered(overlaps).into()
    }

    /// Compares each row with all earlier ones.
    fn conflicting_pairs(&self, rows: Select) -> Query {
        let is_later = Expr::column(["a", "n"]).by_built_in(">", Expr::column(["b", "n"]));
        let compared = |name: &str, element: &Element<'_>| {
            element.conflict(Expr::column(["a", name]), Expr::column(["b", name]))
        };
        let conflicts =
            self.elements.iter().enumerate().map(|(at, it)| compared(&format!("c{at}"), it));
        let condition = JoinCondition::On(Expr::all([is_later].into_iter().chain(conflicts)));
        let [first, right] =
            ["a", "b"].map(|alias| Source::table(ObjectName::new(["r"])).named(alias));
        let joins = vec![Join { kind: JoinKind::Inner, right, condition }];
        let pairs = Select::of(["a", "b"].map(|side| Expr::column([side, "k"])))
            .reading(FromItem { first, joins });
        let alias = Alias { name: Ident::new("r"), columns: Vec::new() };
        let rows = Cte {
            alias,
            is_materialized: Some(true),
            query: Box::new(rows.into()),
            search: None,
            cycle: None,
        };
        Query { with: Some(With { is_recursive: false, queries: vec![rows] }), ..pairs.into() }
    }

    fn violation(&self, message: String, (values, other): Conflict, is_existing: bool) -> Report {
        let columns = index_names(&self.state, &self.target.table, &self.index);
        let violation =
            Violation::Exclusion { key: ShownKey { columns, values }, other, is_existing };
        self.target.named(
            Report::new(SqlState::EXCLUSION_VIOLATION, message).with_violation(violation),
            Some(&self.definition.name),
        )
    }
}

/// Whether no nondeterministic collation can make different texts in an element equal.
fn compares_bytes(state: &CatalogState, table: &Table, column: &IndexColumn) -> bool {
    let Some(expression) = column.expression.as_ref().filter(|it| has_texts(it.ty)) else {
        return column.compares_bytes(table);
    };
    let mut named =
        expression.definition.named().into_iter().filter_map(|oid| state.collation(oid));
    let mut of_columns = table.visible_columns().filter_map(|column| column.collation);
    column.compares_bytes(table)
        && named.all(|collation| collation.compares_bytes())
        && of_columns.all(|collation| collation.definition().compares_bytes())
}

/// The outputs of a query that is asked only whether it has a row.
fn no_keys() -> [Output; 2] {
    ["", ""].map(|text| Expr::string(text).into())
}

fn over(call: Call, partition_by: Vec<Expr>, order_by: Vec<SortItem>) -> Expr {
    let window = Window { base: None, partition_by, order_by, frame: None, span: Span::NONE };
    Call { over: Some(Over::Window(Box::new(window))), ..call }.into()
}
