//! This crate's implementation of the interfaces that the crates below it call.

use std::sync::Arc;

use batch::context::StatementContext;
use binder::schema::{ColumnInfo, RelationInfo, RelationKind};
use catalog::objects::Sequence;
use common::types::Scalar;
use common::version::PostgresVersion;
use executor::hosts::CatalogFunctions;
use executor::session::SessionState;
use functions::context::CatalogLookup;
use logical::RowSource;
use schema::built_in::definitions;
use schema::schema_view::{SchemaView, SystemCatalog};
use schema::settings::Settings;

use crate::context::SystemContext;
use crate::{provider, sequence_row};

/// The system relations and the functions that read the catalog.
pub struct PgCatalog;

impl SystemCatalog for PgCatalog {
    fn relation(&self, schema: &str, name: &str, version: PostgresVersion) -> Option<RelationInfo> {
        let relation = definitions::named(schema, name)?.in_version(version);
        let columns = relation.columns.iter().zip(1..).map(|(column, attnum)| ColumnInfo {
            name: column.name.to_owned(),
            ty: column.ty,
            not_null: column.not_null,
            attnum,
            default: None,
            generated: None,
            generation: None,
            collation: None,
        });
        Some(RelationInfo {
            oid: relation.oid,
            schema: schema.to_owned(),
            name: name.to_owned(),
            kind: RelationKind::SystemView,
            columns: columns.collect(),
            unique_keys: Vec::new(),

            view: None,
            tree: None,
            is_declaratively_partitioned: false,
            source: compiler::provider(RowSource::System(provider::table(relation))),
        })
    }

    fn sequence_relation(&self, sequence: &Sequence, schema: &str) -> RelationInfo {
        let column = |name: &str, ty: Scalar, attnum| ColumnInfo {
            name: name.to_owned(),
            ty: ty.into(),
            not_null: true,
            attnum,
            default: None,
            generated: None,
            generation: None,
            collation: None,
        };
        RelationInfo {
            oid: sequence.oid,
            schema: schema.to_owned(),
            name: sequence.name.clone(),
            kind: RelationKind::Sequence,
            columns: vec![
                column("last_value", Scalar::Int8, 1),
                column("log_cnt", Scalar::Int8, 2),
                column("is_called", Scalar::Bool, 3),
            ],
            unique_keys: Vec::new(),

            view: None,
            tree: None,
            is_declaratively_partitioned: false,
            source: compiler::provider(RowSource::Provider(Arc::new(
                sequence_row::SequenceRow::new(sequence.oid),
            ))),
        }
    }
}

impl CatalogFunctions for PgCatalog {
    fn lookup(&self, session: &SessionState, view: &SchemaView) -> Arc<dyn CatalogLookup> {
        Arc::<SystemContext>::new_cyclic(|shared| {
            let mut context = SystemContext::new(session, view, &Self);
            context.shared.clone_from(shared);
            context
        })
    }

    fn show_settings(&self, statement: &StatementContext, settings: Settings) {
        if let Some(context) = SystemContext::of(statement) {
            *context.after_calls.lock() = Some(settings);
        }
    }
}
