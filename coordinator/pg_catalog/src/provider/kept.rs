//! The rows of the system relations that follow from the catalog alone, kept for later statements.
//!
//! A tool asks about one table after another. Without this, each question would compute the rows of
//! all of them.

use std::collections::VecDeque;
use std::sync::Arc;

use batch::system::SystemRows;
use functions::context::SessionSettings;
use parking_lot::Mutex;
use schema::built_in::definitions::SystemRelation;
use types::format_settings::FormatSettings;

use crate::context::RelationForm;
use crate::rows::Reading;

/// Beside all of the information schema. The others are small, or report current activity.
const OF_PG_CATALOG: &[&str] = &[
    "pg_aggregate",
    "pg_attrdef",
    "pg_attribute",
    "pg_cast",
    "pg_class",
    "pg_collation",
    "pg_constraint",
    "pg_depend",
    "pg_description",
    "pg_enum",
    "pg_index",
    "pg_indexes",
    "pg_inherits",
    "pg_operator",
    "pg_partitioned_table",
    "pg_policy",
    "pg_proc",
    "pg_rewrite",
    "pg_sequence",
    "pg_tables",
    "pg_trigger",
    "pg_type",
    "pg_views",
];
/// Of one relation, for different states or kinds of sessions.
const VARIANTS_MAX: usize = 3;
/// With their indexes.
const BYTES_MAX: usize = 64 << 20;

/// The last that was used comes first. A state's stamp is unique in the process, so all
/// coordinators can share this.
static KEPT: Mutex<VecDeque<Entry>> = Mutex::new(VecDeque::new());

struct Entry {
    relation: RelationForm,
    stamp: u64,
    binding_key: Arc<str>,
    settings: SessionSettings,
    rows: Arc<SystemRows>,
    bytes: usize,
}

impl Entry {
    /// Whether the rows are those that a statement would compute. Definitions are written for its
    /// search path and in its formats.
    fn serves(&self, relation: RelationForm, reading: &Reading<'_>) -> bool {
        let (own, other) = (&self.settings, &reading.system.settings);
        let timeless = |settings: &SessionSettings| FormatSettings {
            transaction_micros: 0,
            ..settings.format
        };
        (self.relation, self.stamp) == (relation, reading.catalog.stamp())
            && self.binding_key == *reading.system.parameters.binding_key()
            && (own.role, &own.session_user, &own.database, timeless(own))
                == (other.role, &other.session_user, &other.database, timeless(other))
            && (&own.search_path, &own.barred_schemas, &own.new_labels)
                == (&other.search_path, &other.barred_schemas, &other.new_labels)
            && own.temporary_schema == other.temporary_schema
            && (own.temporary_schema.is_none() || own.backend_pid == other.backend_pid)
            && own.types == other.types
            && Arc::ptr_eq(&own.routines, &other.routines)
    }
}

pub(super) fn is_kept(relation: &SystemRelation) -> bool {
    match relation.schema.name {
        "pg_catalog" => OF_PG_CATALOG.contains(&relation.name),
        name => name == "information_schema",
    }
}

/// All rows of a relation that [`is_kept`], if they were computed for such a statement.
pub(crate) fn find(relation: RelationForm, reading: &Reading<'_>) -> Option<Arc<SystemRows>> {
    let mut kept = KEPT.lock();
    let entry = kept
        .iter()
        .position(|entry| entry.serves(relation, reading))
        .and_then(|at| kept.remove(at))?;
    let rows = Arc::clone(&entry.rows);
    kept.push_front(entry);
    Some(rows)
}

/// Keeps them, unless they are too large.
pub(crate) fn keep(relation: RelationForm, reading: &Reading<'_>, rows: &Arc<SystemRows>) {
    let entry = Entry {
        relation,
        stamp: reading.catalog.stamp(),
        binding_key: Arc::clone(reading.system.parameters.binding_key()),
        settings: reading.system.settings.clone(),
        rows: Arc::clone(rows),
        bytes: rows.bytes_max(),
    };
    if entry.bytes <= BYTES_MAX {
        let (mut kept, mut variants, mut bytes) = (KEPT.lock(), 0, 0);
        kept.push_front(entry);
        kept.retain(|entry| {
            variants += usize::from(entry.relation == relation);
            let stays = (entry.relation != relation || variants <= VARIANTS_MAX)
                && bytes + entry.bytes <= BYTES_MAX;
            bytes += if stays { entry.bytes } else { 0 };
            stays
        });
    }
}
