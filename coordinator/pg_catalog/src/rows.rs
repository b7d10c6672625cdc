//! The rows of the system relations: one folder for each schema, and here the types and value
//! constructors that they share.
//!
//! A row has its values in the order of the relation's columns; those that are missing at the end
//! are NULL.

pub(crate) mod information_schema;
pub(crate) mod partita;
pub(crate) mod pg_catalog;

use std::collections::HashMap;
use std::sync::Arc;

use catalog::objects::Table;
use catalog::state::CatalogState;
use common::datum::Datum;
use common::ids::Oid;
use common::version::PostgresVersion;
use futures::future::BoxFuture;
use rpc::host_api::Rumour;
use rpc::statistics::{Statistics, StatisticsCall};
use schema::built_in::definitions::SystemRelation;
use schema::built_in::objects::{self, Listed, ListedIndex};
use txn::maintenance::load::Load;
use txn::replicas::Survey;
use types::text::quoting::quote_ident;

use crate::context::SystemContext;
use crate::sizes::Sizes;

/// A row.
pub(super) type Row = Vec<Datum>;

/// What rows are computed from.
#[derive(Clone, Copy)]
pub(super) struct Reading<'a> {
    pub(super) catalog: &'a Arc<CatalogState>,
    pub(super) system: &'a SystemContext,
    /// Only rows about these relations are wanted.
    pub(super) only: Option<&'a [Oid]>,
    /// The tables that await their first partition, in order.
    pub(super) awaiting: &'a [Oid],
    /// The release of PostgreSQL whose rows are wanted.
    pub(super) version: PostgresVersion,
}

impl<'a> Reading<'a> {
    /// One of all rows.
    pub(super) fn new(catalog: &'a Arc<CatalogState>, system: &'a SystemContext) -> Self {
        Self { catalog, system, only: None, awaiting: &[], version: system.settings.version }
    }

    /// The same for a relation, which a view may read in another version than the session's.
    pub(super) fn of(self, relation: &SystemRelation) -> Self {
        Self { version: relation.version.unwrap_or(self.version), ..self }
    }

    fn is_18(&self) -> bool {
        self.version == PostgresVersion::V18
    }

    /// Whether a table is shown as a partitioned one.
    fn is_partitioned(&self, table: &Table) -> bool {
        table.is_declaratively_partitioned() || self.awaiting.binary_search(&table.oid).is_ok()
    }

    /// The relations that are wanted.
    fn relations(&self) -> Vec<Listed<'a>> {
        let catalog: &'a CatalogState = self.catalog;
        self.only.map_or_else(
            || objects::all(catalog),
            |only| only.iter().filter_map(|oid| objects::listed(catalog, *oid)).collect(),
        )
    }

    /// The tables among them.
    fn tables(&self) -> Vec<&'a Table> {
        let catalog: &'a CatalogState = self.catalog;
        match self.only {
            Some(only) => only.iter().filter_map(|oid| catalog.table_ref(*oid)).collect(),
            None => catalog.tables().map(AsRef::as_ref).collect(),
        }
    }

    /// The indexes of those.
    fn indexes(&self) -> impl Iterator<Item = ListedIndex<'a>> + use<'a> {
        let catalog: &'a CatalogState = self.catalog;
        self.tables().into_iter().flat_map(move |table| objects::indexes_of(catalog, table))
    }

    /// A schema's name as a value.
    fn schema(&self, oid: Oid) -> Datum {
        objects::schema_name(self.catalog, oid).map_or(Datum::Null, text)
    }

    /// A relation's name as SQL that any session reads alike.
    fn qualified(&self, schema: Oid, name: &str) -> String {
        format!(
            "{}.{}",
            quote_ident(objects::schema_name(self.catalog, schema).unwrap_or_default()),
            quote_ident(name)
        )
    }

    /// What gossip says of the nodes.
    async fn rumours(self) -> Vec<Rumour> {
        match &self.system.coordinator {
            Some(coordinator) => coordinator.rumours().await.unwrap_or_default(),
            None => Vec::new(),
        }
    }

    /// The load of the last seconds, asked now.
    async fn load(self) -> Load {
        match &self.system.coordinator {
            Some(coordinator) => coordinator.load().await,
            None => Load::default(),
        }
    }

    /// What all coordinators have counted, asked now.
    async fn statistics(self, call: StatisticsCall) -> Statistics {
        match &self.system.coordinator {
            Some(coordinator) => coordinator.cluster_statistics(call).await,
            None => Statistics::default(),
        }
    }

    /// The session's database: the catalog of the information schema.
    fn database(&self) -> Datum {
        text(&*self.system.settings.database)
    }

    /// What the hosts say of their replicas, asked now.
    async fn survey(self) -> Survey {
        match &self.system.coordinator {
            Some(coordinator) => coordinator.survey().await,
            None => self.without_survey(),
        }
    }

    /// As [`Self::survey`], as far as [`Survey::worker_of`] needs it: nobody is asked while each
    /// group has one copy.
    async fn leaders(self) -> Survey {
        if self.catalog.groups().any(|group| group.is_replicated) {
            self.survey().await
        } else {
            self.without_survey()
        }
    }

    fn without_survey(self) -> Survey {
        Survey { state: Arc::clone(self.catalog), answers: HashMap::new() }
    }

    /// The sizes of all partitions, asked now.
    async fn sizes(self) -> Sizes {
        match &self.system.coordinator {
            Some(coordinator) => Sizes::ask(self.catalog, &coordinator.directory).await,
            None => Sizes::default(),
        }
    }
}

/// Where a relation's rows come from.
#[derive(Clone, Copy)]
pub(super) enum RowSource {
    /// Nothing of the kind exists here.
    Empty,
    Computed(fn(&Reading<'_>) -> Vec<Row>),
    /// The workers are asked.
    Asked(for<'a> fn(Reading<'a>) -> BoxFuture<'a, Vec<Row>>),
}

fn text(value: impl Into<String>) -> Datum {
    Datum::Text(value.into())
}

fn oid(value: Oid) -> Datum {
    Datum::Oid(value.0)
}

/// An oid of nothing.
const NONE: Datum = Datum::Oid(0);
const TRUE: Datum = Datum::Bool(true);
const FALSE: Datum = Datum::Bool(false);
const NULL: Datum = Datum::Null;

fn count(value: usize) -> Datum {
    Datum::Int2(i16::try_from(value).unwrap_or(i16::MAX))
}

fn big(value: u64) -> Datum {
    Datum::Int8(i64::try_from(value).unwrap_or(i64::MAX))
}

fn yes_or_no(value: bool) -> Datum {
    text(if value { "YES" } else { "NO" })
}

fn int2s(values: impl Iterator<Item = i16>) -> Datum {
    Datum::Array(values.map(Datum::Int2).collect())
}

/// A value of the type `pg_lsn`.
pub(super) fn lsn(position: u64) -> Datum {
    Datum::Bytea(position.to_be_bytes().to_vec().into())
}
