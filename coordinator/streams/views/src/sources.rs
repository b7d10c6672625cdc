//! The tables that a view reads, and their changes after a timestamp.

use std::collections::BTreeMap;
use std::sync::Arc;

use catalog::objects::streams::Position;
use catalog::objects::{Column, Table, ViewQuery, ViewUse};
use catalog::state::CatalogState;
use changes::round::{Event, Round, members};
use changes::tables::{Tables, row_of};
use common::datum::Datum;
use common::error::Report;
use common::ids::{FIRST_USER_OID, Oid, RelationId, Timestamp};
use common::types::{Scalar, SqlType};
use schema::notes::{Entry, Note, NotedTable};
use txn::coordinator::Coordinator;

use crate::definition::{refuse, refused};
use crate::store::{Digest, digest, packed};
use crate::weighted::Weighted;

/// Of the way in which a query's keys and aggregates are numbered. A state of another is rebuilt.
const STATE_VERSION: u8 = 2;

/// Those of one view, in one state of the catalog.
pub(crate) struct Sources {
    pub(crate) view: Arc<Table>,
    database: Oid,
    /// For each of [`ViewQuery::uses`].
    pub(crate) tables: Vec<Source>,
    /// These tables and their partitions.
    members: BTreeMap<Oid, Vec<Member>>,
    pub(crate) storages: Vec<RelationId>,
    /// It changes with anything that the stream does not tell, and that may change the rows.
    pub(crate) fingerprint: Digest,
}

/// A relation that the view names.
pub(crate) struct Source {
    pub(crate) oid: Oid,
    /// The columns that it needs.
    pub(crate) columns: Vec<Column>,
}

/// A table's part in a [`Source`].
struct Member {
    source: usize,
    attnums: Vec<i16>,
}

/// The changes of a view's tables, from a timestamp on.
pub(crate) struct Tail<'a> {
    sources: &'a Sources,
    round: Round,
    layouts: Tables<Layout>,
    /// For each [`Source`].
    pub(crate) changes: Vec<Weighted>,
    /// The bytes of all notes so far.
    pub(crate) scanned: usize,
    /// Whether a removed row cancels an added one. Otherwise each counts as added.
    pub(crate) cancels: bool,
}

/// Where the notes of a table have the columns of each source that it belongs to.
struct Layout {
    types: Vec<SqlType>,
    positions: Vec<(usize, Vec<usize>)>,
}

/// What [`Tail::step`] has found.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Found {
    /// The changes are those up to [`Tail::reached`], and those of one later timestamp.
    Change,
    /// They are those up to [`Tail::reached`].
    Boundary,
    /// The same, and no more is resolved.
    End,
    /// A change whose rows are not noted.
    Gap,
}

impl Sources {
    pub(crate) fn of(state: &CatalogState, view: Arc<Table>) -> Self {
        let (mut tables, mut members) = (Vec::new(), BTreeMap::<_, Vec<_>>::new());
        let (mut storages, mut described) = (Vec::new(), view.storage.0.to_be_bytes().to_vec());
        described.push(STATE_VERSION);
        for (source, used) in view.materialized.iter().flat_map(|it| &it.query.uses).enumerate() {
            let table = state.table(used.relation);
            let columns = table.iter().flat_map(|table| needed(table, used)).collect::<Vec<_>>();
            described.push(has_row_security(state, used.relation).into());
            for table in table.into_iter().chain(state.descendants(used.relation)) {
                let named = |name| table.visible_columns().find(|own| own.name == name);
                let attnums = columns.iter().filter_map(|it| Some(named(it.name.as_str())?.attnum));
                members
                    .entry(table.oid)
                    .or_default()
                    .push(Member { source, attnums: attnums.collect() });
                storages.push(table.storage);
                described.extend(
                    [table.oid.0, table.hints.unnoted_changes].map(u32::to_be_bytes).as_flattened(),
                );
            }
            tables.push(Source { oid: used.relation, columns });
        }
        // All nodes must compute the same fingerprint.
        if state.is_upgraded() {
            described.extend(definitions(state, &view, &tables));
        }
        Self {
            view,
            database: state.own_database(),
            tables,
            members,
            storages,
            fingerprint: digest(&described),
        }
    }

    pub(crate) fn query(&self) -> Result<&ViewQuery, Report> {
        let query = self.view.materialized.as_ref().map(|materialized| &materialized.query);
        query.ok_or_else(|| Report::internal("a table is maintained as a view"))
    }

    /// Refuses tables whose changes do not tell what the view shows.
    pub(crate) fn check(&self, state: &CatalogState) -> Result<(), Report> {
        for Source { oid, columns } in &self.tables {
            let table = state.table(*oid).filter(|table| table.materialized.is_none());
            let table = table.ok_or_else(|| refused("a relation that is no table"))?;
            let is_parent = state.children(*oid).next().is_some();
            refuse([
                (
                    is_parent && !table.is_declaratively_partitioned(),
                    "a table that others inherit from",
                ),
                (has_row_security(state, *oid), "row-level security"),
                (
                    columns.iter().any(|it| it.collation.is_some()),
                    "a column with its own collation",
                ),
            ])?;
        }
        Ok(())
    }

    fn layout(&self, noted: &NotedTable) -> Result<Layout, Report> {
        let relation = &noted.relation;
        let position = |attnum: &i16| relation.columns.iter().position(|it| it.attnum == *attnum);
        let positions = self.members.get(&relation.oid).into_iter().flatten().map(|member| {
            Some((member.source, member.attnums.iter().map(position).collect::<Option<_>>()?))
        });
        let positions = positions.collect::<Option<_>>();
        let positions =
            positions.ok_or_else(|| Report::internal("a change lacks a column of a view"))?;
        Ok(Layout { types: relation.types(), positions })
    }
}

fn needed(table: &Table, used: &ViewUse) -> Vec<Column> {
    used.needed.iter().filter_map(|attnum| table.column(*attnum).cloned()).collect()
}

/// The user-defined types and text search objects that a view's rows depend on, encoded. A new
/// label, attribute or mapping changes what the query makes of values that stay as they are stored.
fn definitions(state: &CatalogState, view: &Table, tables: &[Source]) -> Vec<u8> {
    let named: Vec<Oid> =
        view.materialized.iter().flat_map(|it| it.query.definition.named()).collect();
    let columns = tables.iter().flat_map(|table| &table.columns).chain(view.visible_columns());
    let of_query = named.iter().filter_map(|oid| state.user_types().value_type(*oid));
    let types = columns.map(|column| column.ty).chain(of_query).map(SqlType::without_alias);
    let mut encoded: Vec<u8> =
        types.filter(|ty| ty.oid() >= FIRST_USER_OID).flat_map(|ty| packed(&ty)).collect();
    // A configuration depends on its dictionaries, which the query does not name. A column may
    // name any of them.
    let is_chosen_by_rows = tables
        .iter()
        .flat_map(|table| &table.columns)
        .any(|column| matches!(column.ty.scalar, Scalar::Regconfig | Scalar::Regdictionary));
    if is_chosen_by_rows || state.search_objects().any(|object| named.contains(&object.oid)) {
        encoded.extend(state.search_objects().flat_map(|object| packed(&object.kind)));
    }
    encoded
}

fn has_row_security(state: &CatalogState, table: Oid) -> bool {
    state.privileges(table).is_some_and(|privileges| privileges.row_security.is_enabled)
}

impl Source {
    pub(crate) fn types(&self) -> Vec<SqlType> {
        self.columns.iter().map(|column| column.ty).collect()
    }
}

impl<'a> Tail<'a> {
    /// The changes in `(after, up_to]`, as far as they are resolved.
    pub(crate) async fn begin(
        coordinator: &Arc<Coordinator>,
        sources: &'a Sources,
        after: Timestamp,
        up_to: Timestamp,
    ) -> Result<Self, Report> {
        Ok(Self {
            sources,
            round: round(coordinator, sources.database, after, up_to).await?,
            layouts: Tables::default(),
            changes: sources.tables.iter().map(|source| Weighted::new(source.types())).collect(),
            scanned: 0,
            cancels: true,
        })
    }

    /// After [`Found::End`]: goes on with what has been resolved since.
    pub(crate) async fn resume(
        &mut self,
        coordinator: &Arc<Coordinator>,
        up_to: Timestamp,
    ) -> Result<(), Report> {
        self.round = round(coordinator, self.sources.database, self.reached(), up_to).await?;
        Ok(())
    }

    pub(crate) fn reached(&self) -> Timestamp {
        self.round.reached().at
    }

    pub(crate) fn bytes(&self) -> usize {
        self.changes.iter().map(Weighted::bytes).sum()
    }

    pub(crate) async fn step(&mut self) -> Result<Found, Report> {
        let before = self.reached();
        match self.round.next().await? {
            None => Ok(Found::End),
            Some(Event::Note(_, entry)) => self.take(&entry),
            Some(Event::Begin(_)) if self.reached() > before => Ok(Found::Boundary),
            Some(_) => Ok(Found::Change),
        }
    }

    fn take(&mut self, entry: &Entry) -> Result<Found, Report> {
        self.scanned += usize::try_from(entry.length).unwrap_or_default();
        if matches!(entry.note, Note::Message { .. }) {
            return Ok(Found::Change);
        }
        let layout = self.layouts.get(&entry.table, |noted| self.sources.layout(&noted))?;
        let rows = match &entry.note {
            _ if layout.positions.is_empty() => return Ok(Found::Change),
            Note::Insert(new) => [None, Some((new, 1))],
            Note::Delete(old) => [Some((old, -1)), None],
            Note::Update { old: Some(old), new } => [Some((old, -1)), Some((new, 1))],
            _ => return Ok(Found::Gap),
        };
        for (row, weight) in rows.into_iter().flatten() {
            let row = row_of(&layout.types, row)?;
            for (source, positions) in &layout.positions {
                let needed: Vec<Datum> = positions.iter().map(|at| row[*at].clone()).collect();
                self.changes[*source].add(&needed, if self.cancels { weight } else { 1 })?;
            }
        }
        Ok(Found::Change)
    }
}

async fn round(
    coordinator: &Arc<Coordinator>,
    database: Oid,
    after: Timestamp,
    up_to: Timestamp,
) -> Result<Round, Report> {
    let groups = members(coordinator).await?;
    Round::begin(coordinator, (database, &groups), Position { at: after, lsn: 0 }, up_to).await
}
