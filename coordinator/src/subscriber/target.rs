//! A published table with its local one, and the statements that apply a single change to it.

use std::collections::HashMap;
use std::sync::Arc;

use catalog::objects::{Column, Generated, IndexState, Table};
use catalog::state::CatalogState;
use common::error::Report;
use common::sqlstate::SqlState;
use common::types::SqlType;
use executor::prepared::Prepared;
use publisher::pgoutput::{Change, Relation, Row, Value};
use syntax::ast::{
    Alias, Body, Cte, Expr, Ident, Kind, ObjectName, Overriding, Query, RelationName, Select,
    Source, TypeName, With,
};
use types::text::quoting::quote_ident;

use super::local::Local;

/// An UPDATE has a statement for each set of columns that it leaves alone.
const STATEMENTS_MAX: usize = 64;

/// A column of both tables.
pub(super) struct Mapped {
    /// In the publisher's rows.
    pub(super) at: usize,
    pub(super) name: String,
    /// Every value is read as this type, so a key is rounded alike when it is stored and searched.
    pub(super) ty: SqlType,
    /// No UPDATE can assign it.
    is_fixed: bool,
}

impl Mapped {
    /// The type of a parameter that the column is compared with.
    pub(super) fn compared_as(&self) -> SqlType {
        self.ty.without_alias().without_typmod()
    }
}

#[derive(Clone, PartialEq, Eq, Hash)]
enum Shape {
    Insert,
    /// With the assigned columns, as indexes into [`Target::columns`].
    Update(Vec<usize>),
    Delete,
    /// Finds the row if it has another value in this column.
    Differs(usize),
    /// Deletes the row, and inserts it again with new values in these columns.
    Replace(Vec<usize>),
}

/// Holds for one definition of each table.
pub(super) struct Target {
    /// As messages show it.
    pub(super) name: String,
    /// Without the tables that inherit from it.
    pub(super) only: RelationName,
    /// The [written](Self::written) ones, and then those of the key that are generated here.
    pub(super) columns: Vec<Mapped>,
    written: usize,
    /// The names of all columns that an INSERT here can set, also those that are not published.
    stored: Vec<String>,
    /// The columns that find a row, as indexes into those.
    pub(super) key: Vec<usize>,
    /// Whether an index allows only one row for each such key.
    pub(super) is_unique: bool,
    /// Whether the publisher sends all that a row stores.
    pub(super) is_complete: bool,
    /// Whether a trigger sees the order of the changes.
    pub(super) has_triggers: bool,
    /// Whether a replication slot here may pass the changes on, so that they must stay as they are.
    pub(super) is_streamed: bool,
    /// The number of columns at the publisher.
    width: usize,
    statements: HashMap<Shape, Arc<Prepared>>,
}

/// The sets of columns that are unique at all times, the primary key first.
fn unique_keys(state: &CatalogState, table: &Table) -> Vec<Vec<i16>> {
    let keys = table.primary_key().into_iter().chain(table.keys());
    let keys = keys.filter(|key| table.timing_of(key).is_none()).map(|key| key.columns.clone());
    let indexes = state.indexes_of(table).filter(|index| {
        index.unique && index.predicate.is_none() && index.state == IndexState::Ready
    });
    let of_indexes = indexes.map(|index| index.columns.iter().map(|it| it.attnum).collect());
    keys.chain(of_indexes).filter(|key| !key.is_empty()).collect()
}

/// Whether a user's slot reads the database, and the stream has the changes of one of these tables.
fn is_streamed<'a>(state: &CatalogState, mut tables: impl Iterator<Item = &'a Arc<Table>>) -> bool {
    let mut slots = state.live_slots().filter(|slot| slot.database == state.own_database());
    slots.any(|slot| slot.consumer.plugin().is_some())
        && tables.any(|table| state.capture_of(table).is_captured)
}

impl Target {
    pub(super) fn new(
        local: &Local,
        table: &Arc<Table>,
        relation: &Relation,
    ) -> Result<Self, Report> {
        let (name, mut columns, mut identity) = (local.name_of(table), Vec::new(), Vec::new());
        let mut generated = Vec::new();
        let is_stored = |column: &&Column| column.generated != Some(Generated::Stored);
        for (at, (published, is_identity)) in relation.columns.iter().enumerate() {
            let Some(column) = table.column_named(published) else {
                let message = format!(
                    "logical replication target relation \"{}.{}\" is missing replicated column: \
                     \"{published}\"",
                    relation.schema, relation.name
                );
                return Err(Report::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message));
            };
            if is_stored(&column) {
                identity.extend(is_identity.then_some((column, columns.len())));
                let is_fixed = column.generated == Some(Generated::IdentityAlways);
                columns.push(Mapped { at, name: published.clone(), ty: column.ty, is_fixed });
            } else if *is_identity {
                generated.push((at, column));
            }
        }
        // A generated column helps to find a row, unless all that it is computed from is compared.
        let written = columns.len();
        if identity.len() < written {
            for (at, column) in generated {
                identity.push((column, columns.len()));
                columns.push(Mapped {
                    at,
                    name: column.name.clone(),
                    ty: column.ty,
                    is_fixed: false,
                });
            }
        }
        let of_identity = |attnum: &i16| {
            identity.iter().find(|(it, _)| it.attnum == *attnum && it.not_null).map(|(_, at)| *at)
        };
        let keys = unique_keys(&local.state(), table);
        let unique: Option<Vec<usize>> =
            keys.iter().find_map(|key| key.iter().map(of_identity).collect());
        let is_partitioned = table.is_declaratively_partitioned();
        let partitions =
            if is_partitioned { local.state().descendants(table.oid) } else { Vec::new() };
        let mut triggers = partitions.iter().flat_map(|it| &it.triggers).chain(&table.triggers);
        let stored: Vec<String> =
            table.visible_columns().filter(is_stored).map(|it| it.name.clone()).collect();
        Ok(Self {
            name: name.to_string(),
            only: RelationName { name: ObjectName::of_oid(table.oid), is_only: !is_partitioned },
            is_unique: unique.is_some(),
            key: unique.unwrap_or_else(|| identity.iter().map(|(_, at)| *at).collect()),
            is_complete: stored.len() == written,
            has_triggers: triggers.any(|trigger| trigger.is_active(true) && !trigger.is_of_key()),
            is_streamed: is_streamed(&local.state(), partitions.iter().chain([table])),
            width: relation.columns.len(),
            statements: HashMap::new(),
            columns,
            written,
            stored,
        })
    }

    /// The columns that take the publisher's values.
    pub(super) fn written(&self) -> &[Mapped] {
        &self.columns[..self.written]
    }

    /// Refuses a change that does not fit the relation's description.
    pub(super) fn check(&self, change: &Change) -> Result<(), Report> {
        let (old, new) = match change {
            Change::Insert(new) => (None, Some(new)),
            Change::Update { old, new } => (Some(old.as_ref().unwrap_or(new)), Some(new)),
            Change::Delete(old) => (Some(old), None),
        };
        if old.iter().chain(&new).any(|row| row.len() != self.width) {
            let message = format!("the publisher has sent other columns for table {}", self.name);
            return Err(Report::new(SqlState::PROTOCOL_VIOLATION, message));
        }
        // Rows that store nothing are all alike, and need no key.
        if old.is_some() && self.key.is_empty() && !self.stored.is_empty() {
            let message =
                format!("publisher did not send replica identity column for table {}", self.name);
            return Err(Report::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message));
        }
        Ok(())
    }

    pub(super) fn key_of(&self, row: &Row) -> Vec<Value> {
        self.key.iter().map(|column| row[self.columns[*column].at].clone()).collect()
    }

    /// A change in the words of an error's context.
    pub(super) fn describe(&self, change: &Change) -> String {
        const BYTES_MAX: usize = 64;
        let (verb, row) = match change {
            Change::Insert(row) => ("INSERT into", row),
            Change::Update { old, new } => ("UPDATE of", old.as_ref().unwrap_or(new)),
            Change::Delete(row) => ("DELETE from", row),
        };
        let shown = |(column, value): (&usize, Value)| {
            let text = if let Value::Text(text) = &value {
                &text[..text.len().min(BYTES_MAX)]
            } else {
                b"null"
            };
            format!(
                ", {} = {}",
                quote_ident(&self.columns[*column].name),
                String::from_utf8_lossy(text)
            )
        };
        let key: String = self.key.iter().zip(self.key_of(row)).map(shown).collect();
        format!("{verb} {}{key}", self.name)
    }

    /// Returns whether there was a row to change. A trigger may say that there was none.
    pub(super) async fn apply(
        &mut self,
        local: &mut Local,
        change: &Change,
    ) -> Result<bool, Report> {
        let (old, new) = match change {
            Change::Insert(row) => return self.run(local, Shape::Insert, row, row).await,
            Change::Delete(row) => return self.run(local, Shape::Delete, row, row).await,
            Change::Update { old, new } => (old.as_ref().unwrap_or(new), new),
        };
        let is_sent = |column: &usize| new[self.columns[*column].at] != Value::Unchanged;
        let sent: Vec<usize> = (0..self.written).filter(is_sent).collect();
        let is_whole = sent.len() == self.written;
        let fixed: Vec<usize> =
            sent.iter().copied().filter(|at| self.columns[*at].is_fixed).collect();
        if sent.is_empty() || self.run(local, Shape::Update(sent.clone()), old, new).await? {
            return Ok(true);
        }
        // An identity column may have a new value, which only an INSERT can give it.
        if self.has_triggers {
            for column in fixed {
                if self.run(local, Shape::Differs(column), old, new).await? {
                    return Err(Report::unsupported(
                        "a replicated change of an identity column beside a replica trigger",
                    ));
                }
            }
            return Ok(false);
        }
        if fixed.is_empty() {
            return Ok(false);
        }
        if !is_whole || !self.is_complete {
            return self.run(local, Shape::Replace(sent), old, new).await;
        }
        if !self.run(local, Shape::Delete, old, old).await? {
            return Ok(false);
        }
        self.run(local, Shape::Insert, new, new).await
    }

    async fn run(
        &mut self,
        local: &mut Local,
        shape: Shape,
        old: &Row,
        new: &Row,
    ) -> Result<bool, Report> {
        let prepared = self.statement(local, &shape)?;
        let (of_new, of_old) = self.parameters(&shape);
        let value = |row: &'_ Row, column: usize| {
            let column = &self.columns[column];
            local.datum(&row[column.at], column.ty)
        };
        let values = of_new
            .into_iter()
            .map(|it| value(new, it))
            .chain(of_old.iter().map(|it| value(old, *it)));
        let parameters = values.collect::<Result<_, _>>()?;
        Ok(local.execute(&prepared, parameters).await? > 0)
    }

    /// The columns whose new values a statement takes, and then those whose old ones it takes.
    fn parameters(&self, shape: &Shape) -> (Vec<usize>, &[usize]) {
        match shape {
            Shape::Insert => ((0..self.written).collect(), &[]),
            Shape::Update(sent) | Shape::Replace(sent) => (sent.clone(), &self.key),
            Shape::Delete => (Vec::new(), &self.key),
            Shape::Differs(column) => (vec![*column], &self.key),
        }
    }

    fn statement(&mut self, local: &Local, shape: &Shape) -> Result<Arc<Prepared>, Report> {
        if let Some(known) = self.statements.get(shape) {
            return Ok(Arc::clone(known));
        }
        let (query, declared) = self.query(shape);
        let prepared = local.prepare(query, declared)?;
        if self.statements.len() >= STATEMENTS_MAX {
            self.statements.clear();
        }
        self.statements.insert(shape.clone(), Arc::clone(&prepared));
        Ok(prepared)
    }

    /// Without a unique key, values are compared as text, since not all types have an equality, and
    /// one of several equal rows is changed.
    fn query(&self, shape: &Shape) -> (Query, Vec<Option<SqlType>>) {
        let (Self { only, columns, .. }, (new, old)) = (self, self.parameters(shape));
        let mut declared = vec![None; new.len()];
        let (mut conditions, mut assignments) = (Vec::new(), Vec::new());
        let text = |value: Expr| value.cast(TypeName::built_in("text"));
        for column in old.iter().map(|at| &columns[*at]) {
            declared.push(Some(if self.is_unique { column.compared_as() } else { column.ty }));
            let (own, given) = (Expr::column([&column.name]), Expr::parameter(declared.len()));
            conditions.push(if self.is_unique {
                own.binary("=", given)
            } else {
                text(own).is_same(text(given))
            });
        }
        let operator = if matches!(shape, Shape::Differs(_)) { "<>" } else { "=" };
        for (column, n) in new.iter().map(|at| &columns[*at]).zip(1..) {
            if matches!(shape, Shape::Replace(_)) {
                declared[n - 1] = Some(column.ty);
            } else if column.is_fixed {
                conditions.push(Expr::column([&column.name]).binary(operator, Expr::parameter(n)));
            } else {
                assignments.push((column.name.as_str(), Expr::parameter(n)));
            }
        }
        let select = |output: Expr, condition| {
            Query::from(
                Select::of([output]).reading(Source::from(only.clone())).filtered(condition),
            )
        };
        if !self.is_unique {
            let first = select(Expr::column(["ctid"]), Expr::all(conditions.clone())).limited(1);
            conditions
                .push(Expr::column(["ctid"]).binary("=", Kind::Subquery(Box::new(first)).into()));
        }
        let condition = Expr::all(conditions);
        let query = match shape {
            Shape::Insert => {
                let names = self.written().iter().map(|it| Ident::new(&it.name)).collect();
                let row = (self.written > 0)
                    .then(|| Query::values((1..=self.written).map(Expr::parameter)));
                Query::insert(
                    only.name.clone(),
                    names,
                    row.is_some().then_some(Overriding::System),
                    row,
                )
            }
            // It changes nothing, and counts as not finding its row.
            Shape::Update(_) if assignments.is_empty() => {
                Query::delete(only.clone(), Some(Expr::all([false.into(), condition])))
            }
            Shape::Update(_) => Query::update(only.clone(), assignments, condition),
            Shape::Delete => Query::delete(only.clone(), Some(condition)),
            Shape::Differs(_) => select(Expr::number(1), condition),
            Shape::Replace(sent) => self.replacement(sent, condition),
        };
        (query, declared)
    }

    /// The statement of [`Shape::Replace`]. The columns that were not sent keep their values.
    fn replacement(&self, sent: &[usize], condition: Expr) -> Query {
        let mut delete = Query::delete(self.only.clone(), Some(condition));
        if let Body::Delete(delete) = &mut delete.body {
            delete.returning.outputs.push(Expr::star(None).into());
        }
        let gone = Cte {
            alias: Alias { name: Ident::new("gone"), columns: Vec::new() },
            is_materialized: None,
            query: Box::new(delete),
            search: None,
            cycle: None,
        };
        let value = |name: &String| {
            let at = sent.iter().position(|at| self.columns[*at].name == *name);
            at.map_or_else(|| Expr::column([name]), |at| Expr::parameter(at + 1))
        };
        let row = Select::of(self.stored.iter().map(value))
            .reading(Source::table(ObjectName::new(["gone"])));
        let names = self.stored.iter().map(Ident::new).collect();
        let insert =
            Query::from(row).inserted(self.only.name.clone(), names, Some(Overriding::System));
        Query { with: Some(With { is_recursive: false, queries: vec![gone] }), ..insert }
    }
}
