//! The binder's view of one catalog state, and everything else that is computed once for each
//! catalog version.

use std::collections::HashMap;
use std::sync::{Arc, OnceLock};

use batch::access::table::PartitaTable;
use batch::access::table_tree::TableTree;
use batch::sampled_table::SampledTable;
use binder::definitions::default_in_view;
use binder::schema::{
    CatalogView, CheckOption, ColumnInfo, InsteadOf, Provider, RelationInfo, RelationKind,
    RowSecurity, RuleInfo, UniqueKey, ViewInfo,
};
use catalog::dependencies::Dependencies;
use catalog::objects::roles::BOOTSTRAP;
use catalog::objects::{Enforcement, Generated, IndexState, Sequence, Table, View, ViewQuery};
use catalog::state::CatalogState;
use common::definitions::Stored;
use common::error::Report;
use common::ids::{FIRST_USER_OID, IdMap, Oid};
use common::types::Scalar;
use common::user_types::{Lookup, LookupLog, UserTypes};
use common::version::PostgresVersion;
use compiler::accesses::AccessKind;
use compiler::{provider, source_of};
use datafusion::datasource::source_as_provider;
use functions::context::SessionSettings;
use functions::routines::Routines;
use logical::RowSource;
use parking_lot::Mutex;

use crate::built_in::functions::object_text;
use crate::built_in::{lookup, row_types};
use crate::partition_routing::PartitionRouter;
use crate::privileges::{self, barred_schemas};
use crate::target_table::TargetTable;
use crate::target_tree::TargetTree;
use crate::{routine_signatures, rules, settings};

/// The numbers of databases' views, above those of single sessions.
const DATABASES: u64 = 1 << 63;

/// With this many foreign keys to a table, what writing to it needs is worth keeping from one state
/// to the next.
const MANY_REFERENCES: usize = 16;

type KeptTarget = Arc<(Arc<TargetTable>, Dependencies)>;
type SchemaNames = Arc<[String]>;

/// The relations whose rows are computed rather than stored. The crate `pg_catalog` implements it.
pub trait SystemCatalog: Sync {
    /// A relation of `pg_catalog`, `information_schema` or `partita`.
    fn relation(&self, schema: &str, name: &str, version: PostgresVersion) -> Option<RelationInfo>;

    /// A sequence as a relation of one row.
    fn sequence_relation(&self, sequence: &Sequence, schema: &str) -> RelationInfo;
}

/// One catalog state as the coordinator uses it.
pub struct SchemaView {
    system_catalog: &'static dyn SystemCatalog,
    state: Arc<CatalogState>,
    number: u64,
    relations: Mutex<HashMap<Oid, Arc<RelationInfo>>>,
    system: Mutex<HashMap<(String, String, PostgresVersion), Arc<RelationInfo>>>,
    targets: Mutex<IdMap<Oid, Arc<TargetTable>>>,
    /// Those with [`MANY_REFERENCES`], shared with earlier and later views.
    kept_targets: Arc<Mutex<HashMap<Oid, KeptTarget>>>,
    trees: Mutex<IdMap<Oid, Arc<TargetTree>>>,
    divisions: Mutex<HashMap<Oid, Option<Arc<PartitionRouter>>>>,
    routines: OnceLock<Arc<Routines>>,
    /// See [`Self::types`]; for versions 15 and 18.
    types: [OnceLock<Arc<UserTypes>>; 2],
    /// By role, the schemas that it may not look into.
    barred: Arc<Mutex<HashMap<Oid, SchemaNames>>>,
}

impl SchemaView {
    /// A view of a state.
    pub fn new(state: Arc<CatalogState>, system_catalog: &'static dyn SystemCatalog) -> Self {
        Self::private(state, 0, system_catalog)
    }

    /// A view of what one database has.
    pub fn of_database(
        state: Arc<CatalogState>,
        system_catalog: &'static dyn SystemCatalog,
    ) -> Self {
        let number = u64::from(state.own_database().0) | DATABASES;
        Self::private(state, number, system_catalog)
    }

    /// A view of a state that one session alone sees, with a number of its own.
    fn private(
        state: Arc<CatalogState>,
        number: u64,
        system_catalog: &'static dyn SystemCatalog,
    ) -> Self {
        Self {
            system_catalog,
            state,
            number,
            relations: Mutex::default(),
            system: Mutex::default(),
            targets: Mutex::default(),
            kept_targets: Arc::default(),
            trees: Mutex::default(),
            divisions: Mutex::default(),
            routines: OnceLock::new(),
            types: Default::default(),
            barred: Arc::default(),
        }
    }

    /// A view of another state of the same database, which takes over what is still valid.
    pub fn successor(&self, state: CatalogState, number: u64) -> Self {
        let (routines, barred) = if state.shared_stamp() == self.state.shared_stamp() {
            (Arc::clone(self.routines()), Arc::clone(&self.barred))
        } else {
            (
                Arc::new(routine_signatures::updated(self.routines(), &self.state, &state)),
                Arc::default(),
            )
        };
        self.kept_targets.lock().retain(|oid, _| state.table(*oid).is_some());
        Self {
            routines: routines.into(),
            barred,
            kept_targets: Arc::clone(&self.kept_targets),
            ..Self::private(Arc::new(state), number, self.system_catalog)
        }
    }

    /// One for each database, and one for each view that a single session sees.
    pub fn number(&self) -> u64 {
        self.number
    }

    /// The state.
    pub fn state(&self) -> &Arc<CatalogState> {
        &self.state
    }

    /// The types that statements may name: those of the state, and the system's row types.
    pub fn types(&self, version: PostgresVersion) -> &Arc<UserTypes> {
        self.types[usize::from(version == PostgresVersion::V18)]
            .get_or_init(|| Arc::new(self.state.user_types().with_system(row_types::all(version))))
    }

    /// The functions that users made, as calls find them.
    pub fn routines(&self) -> &Arc<Routines> {
        self.routines.get_or_init(|| Arc::new(routine_signatures::all(&self.state)))
    }

    /// The schemas of a search path that a role may look into, and all that it may not.
    pub fn open_schemas(&self, role: Oid, path: &Arc<[String]>) -> (Arc<[String]>, Arc<[String]>) {
        if role == BOOTSTRAP || self.state.is_superuser(role) {
            return (Arc::clone(path), Arc::default());
        }
        let barred = Arc::clone(
            self.barred.lock().entry(role).or_insert_with(|| barred_schemas(&self.state, role)),
        );
        let open = if path.iter().any(|schema| barred.contains(schema)) {
            path.iter().filter(|schema| !barred.contains(schema)).cloned().collect()
        } else {
            Arc::clone(path)
        };
        (open, barred)
    }

    /// What writing to a table needs; `None` when there is no such table.
    pub fn target_table(
        &self,
        oid: Oid,
        settings: &SessionSettings,
    ) -> Result<Option<Arc<TargetTable>>, Report> {
        if let Some(found) = self.known_target(oid) {
            return Ok(Some(found));
        }
        let Some(table) = self.state.table(oid) else { return Ok(None) };
        let kept = self.kept_targets.lock().get(&oid).cloned();
        let target = match kept.filter(|kept| kept.1.hold_in(&self.state)) {
            Some(kept) => Arc::clone(&kept.0),
            None => {
                let target = Arc::new(TargetTable::new(&self.state, &table, settings)?);
                if target
                    .foreign_keys
                    .as_ref()
                    .is_some_and(|keys| keys.referenced_by.len() >= MANY_REFERENCES)
                {
                    let dependencies =
                        Dependencies::new(&self.state, [Lookup::Relation(oid)].into(), true);
                    self.kept_targets
                        .lock()
                        .insert(oid, Arc::new((Arc::clone(&target), dependencies)));
                }
                target
            }
        };
        self.targets.lock().insert(oid, Arc::clone(&target));
        Ok(Some(target))
    }

    /// What writing to a table and those that inherit from it takes.
    pub fn target_tree(
        &self,
        oid: Oid,
        settings: &SessionSettings,
    ) -> Result<Arc<TargetTree>, Report> {
        if let Some(found) = self.known_tree(oid) {
            return Ok(found);
        }
        let tree = Arc::new(TargetTree::new(self, oid, settings)?);
        self.trees.lock().insert(oid, Arc::clone(&tree));
        Ok(tree)
    }

    /// What [`Self::target_table`] has returned before.
    pub fn known_target(&self, oid: Oid) -> Option<Arc<TargetTable>> {
        self.targets.lock().get(&oid).cloned()
    }

    /// What [`Self::target_tree`] has returned before.
    pub fn known_tree(&self, oid: Oid) -> Option<Arc<TargetTree>> {
        self.trees.lock().get(&oid).cloned()
    }

    /// How the rows of a table are routed to partitions; `None` when it holds them itself.
    pub fn division(&self, table: &Arc<Table>) -> Option<Arc<PartitionRouter>> {
        if let Some(found) = self.divisions.lock().get(&table.oid) {
            return found.clone();
        }
        let columns: Vec<String> =
            table.visible_columns().map(|column| column.name.clone()).collect();
        let division = PartitionRouter::new(&self.state, table, &columns).map(Arc::new);
        self.divisions.lock().insert(table.oid, division.clone());
        division
    }

    /// The default that a domain, or the nearest that it is made over, gives.
    pub fn domain_default(&self, domain: Oid) -> Option<Stored> {
        let types = self.state.user_types();
        types.domain_chain(domain).into_iter().find_map(|ty| ty.domain()?.default.clone())
    }

    /// A table's unique constraints, followed by its other valid unique indexes. Deferrable ones
    /// come first: ON CONFLICT takes the first key that fits, and must fail if one of those does.
    fn unique_keys(&self, table: &Table) -> Vec<UniqueKey> {
        let mut uniques: Vec<_> = table.uniques.iter().collect();
        uniques.sort_by_key(|unique| table.timing_of(unique).is_none());
        let constraints = uniques.into_iter().map(|u| UniqueKey {
            oid: match u.enforced_by {
                Enforcement::TableKey => u.oid,
                Enforcement::Index(index) => index,
            },
            name: u.name.clone(),
            // Nothing can rest on a key that does not hold all the time.
            is_primary: u.is_primary && table.timing_of(u).is_none(),
            // ON CONFLICT finds an exclusion constraint by its name alone.
            attnums: if u.is_exclusion() { Vec::new() } else { u.columns.clone() },
            collations: u.columns.iter().map(|attnum| table.column(*attnum)?.collation).collect(),
            expressions: Vec::new(),
            predicate: None,
        });
        let by_constraint: Vec<Oid> = table
            .uniques
            .iter()
            .filter_map(|u| match u.enforced_by {
                Enforcement::Index(index) => Some(index),
                Enforcement::TableKey => None,
            })
            .collect();
        let unique_indexes = table
            .indexes
            .iter()
            .filter_map(|oid| self.state.index(*oid))
            .filter(|i| i.unique && i.state == IndexState::Ready)
            .filter(|i| !by_constraint.contains(&i.oid))
            .map(|i| UniqueKey {
                oid: i.oid,
                name: i.name.clone(),
                is_primary: false,
                attnums: i.columns.iter().map(|c| c.attnum).collect(),
                collations: i.columns.iter().map(|c| c.collation_in(table)).collect(),
                expressions: i
                    .columns
                    .iter()
                    .filter_map(|c| Some(c.expression.as_ref()?.definition.clone()))
                    .collect(),
                predicate: i.predicate.as_ref().map(|predicate| predicate.definition.clone()),
            });
        constraints.chain(unique_indexes).collect()
    }

    /// What SQL sees of a table.
    fn table_info(&self, table: &Arc<Table>, schema: &str) -> Arc<RelationInfo> {
        if let Some(found) = self.relations.lock().get(&table.oid) {
            return Arc::clone(found);
        }
        let columns = table.visible_columns().map(|c| ColumnInfo {
            name: c.name.clone(),
            ty: c.ty,
            not_null: c.not_null,
            attnum: c.attnum,
            collation: c.collation,
            // What is made of the row's other columns is made when the row is written.
            default: c
                .default
                .clone()
                .filter(|_| c.generated != Some(Generated::Stored))
                .or_else(|| self.domain_default(c.domain?)),
            generation: c.default.clone().filter(|_| c.generated == Some(Generated::Stored)),
            generated: c.generated.map(|generated| match generated {
                Generated::Stored => binder::schema::Generated::Stored,
                Generated::IdentityAlways => binder::schema::Generated::IdentityAlways,
                Generated::IdentityByDefault => binder::schema::Generated::IdentityByDefault,
            }),
        });

        // A table that has lost its last partition stays a tree, which refuses older snapshots.
        let is_tree =
            table.is_declaratively_partitioned() || self.state.children(table.oid).next().is_some();
        let info = Arc::new(RelationInfo {
            oid: table.oid,
            schema: schema.to_owned(),
            name: table.name.clone(),
            kind: if table.materialized.is_some() {
                RelationKind::MaterializedView
            } else {
                RelationKind::Table
            },
            columns: columns.collect(),
            unique_keys: self.unique_keys(table),

            view: table.materialized.as_ref().map(|materialized| {
                Arc::new(ViewInfo {
                    is_populated: materialized.is_populated,
                    is_incremental: table.is_incremental(),
                    ..query_info(&materialized.query)
                })
            }),
            tree: is_tree.then(|| provider(RowSource::Tree(Arc::clone(table)))),
            is_declaratively_partitioned: table.is_declaratively_partitioned(),
            source: provider(RowSource::Table(Arc::clone(table))),
        });
        self.relations.lock().insert(table.oid, Arc::clone(&info));
        info
    }
}

/// What WITH CHECK OPTION says.
pub fn check_option(view: &View) -> Option<CheckOption> {
    let (_, value) = view.options.iter().find(|(name, _)| name == "check_option")?;
    Some(if value.eq_ignore_ascii_case("local") {
        CheckOption::Local
    } else {
        CheckOption::Cascaded
    })
}

/// The operations that its INSTEAD OF triggers perform.
fn instead_of(view: &View) -> InsteadOf {
    let has = |fires: fn(&catalog::objects::triggers::TriggerEvents) -> bool| {
        view.triggers
            .iter()
            .any(|trigger| trigger.is_instead && trigger.is_enabled && fires(&trigger.events))
    };
    InsteadOf {
        insert: has(|events| events.insert),
        update: has(|events| events.update),
        delete: has(|events| events.delete),
    }
}

/// Whether a view has a storage parameter that is on.
pub fn has_option(view: &View, option: &str) -> bool {
    view.options
        .iter()
        .any(|(name, value)| name == option && settings::parse_bool(value).unwrap_or(false))
}

/// A query that the catalog keeps, as a view's.
pub fn query_info(query: &ViewQuery) -> ViewInfo {
    ViewInfo::new(query.definition.clone(), rules::uses_of(&query.uses))
}

/// What SQL sees of a view.
pub fn view_info(view: &View, schema: &str) -> RelationInfo {
    let columns: Vec<ColumnInfo> = view
        .columns
        .iter()
        .zip(1..)
        .map(|((name, ty), attnum): (_, i16)| ColumnInfo {
            name: name.clone(),
            ty: *ty,
            not_null: false,
            attnum,
            default: view.default_of(usize::from(attnum.unsigned_abs()) - 1).cloned(),
            generated: None,
            generation: None,
            collation: view.collation_of(usize::from(attnum.unsigned_abs()) - 1),
        })
        .collect();

    RelationInfo {
        oid: view.oid,
        schema: schema.to_owned(),
        name: view.name.clone(),
        kind: RelationKind::View,
        columns,
        unique_keys: Vec::new(),

        view: Some(Arc::new(ViewInfo {
            check_option: check_option(view),
            instead: instead_of(view),
            is_barrier: has_option(view, "security_barrier"),
            is_invoker: has_option(view, "security_invoker"),
            ..query_info(&view.query)
        })),
        tree: None,
        is_declaratively_partitioned: false,
        // It is never scanned: its query replaces it.
        source: Provider(Arc::new(())),
    }
}

impl CatalogView for SchemaView {
    fn sampled(&self, table: &Provider) -> Option<Provider> {
        let whole = match source_of(table)? {
            RowSource::Table(table) => PartitaTable::source(&table),
            RowSource::Tree(table) => TableTree::source(&table),
            _ => return None,
        };
        let sample = source_as_provider(&SampledTable::source(&whole)?).ok()?;
        Some(provider(RowSource::Provider(sample)))
    }

    fn row_security(
        &self,
        table: Oid,
        through: Option<Oid>,
        settings: &SessionSettings,
    ) -> Result<Option<Arc<RowSecurity>>, Report> {
        if !self.state.row_security(table).is_enabled {
            return Ok(None);
        }
        privileges::row_security(&self.state, settings.role, table, through, settings.row_security)
    }

    fn relation(&self, schema: &str, name: &str) -> Option<Arc<RelationInfo>> {
        if let Some(table) = self.state.table_named(schema, name) {
            return Some(self.table_info(&table, schema));
        }
        if let Some(sequence) = self.state.sequence_named(schema, name) {
            return Some(Arc::new(self.system_catalog.sequence_relation(&sequence, schema)));
        }
        if let Some(view) = self.state.view_named(schema, name) {
            let mut info = view_info(&view, schema);
            for column in info.columns.iter_mut().filter(|column| column.default.is_none()) {
                column.default = default_in_view(column.ty, self.state.user_types());
            }
            info.view =
                info.view.map(|own| rules::with_replaced_changes(&self.state, view.oid, own));
            return Some(Arc::new(info));
        }
        self.system_relation(schema, name, PostgresVersion::V15)
    }

    fn rules(&self, relation: Oid, change: AccessKind, is_replica: bool) -> Vec<RuleInfo> {
        rules::active(&self.state, relation, change, is_replica)
    }

    fn system_relation(
        &self,
        schema: &str,
        name: &str,
        version: PostgresVersion,
    ) -> Option<Arc<RelationInfo>> {
        let key = (schema.to_owned(), name.to_owned(), version);
        if let Some(found) = self.system.lock().get(&key) {
            return Some(Arc::clone(found));
        }
        let info = Arc::new(self.system_catalog.relation(schema, name, version)?);
        self.system.lock().insert(key, Arc::clone(&info));
        Some(info)
    }

    fn built_in_text(&self, kind: Scalar, object: Oid) -> Option<String> {
        object_text(kind, object)
    }

    fn schema_name(&self, schema: Oid) -> Option<String> {
        self.state.schema(schema).map(|schema| schema.name.clone())
    }

    fn schema_exists(&self, schema: &str) -> bool {
        self.state.schema_named(schema).is_some() || lookup::schema_exists(schema)
    }

    fn relation_by_oid(&self, oid: Oid) -> Option<(String, String)> {
        let named = |schema: Oid, name: &str| {
            Some((self.state.schema(schema)?.name.clone(), name.to_owned()))
        };
        if let Some(table) = self.state.table(oid) {
            return named(table.schema, &table.name);
        }
        if let Some(index) = self.state.index(oid) {
            return named(index.schema, &index.name);
        }
        if let Some(sequence) = self.state.sequence(oid) {
            return named(sequence.schema, &sequence.name);
        }
        if let Some(view) = self.state.view(oid) {
            return named(view.schema, &view.name);
        }
        lookup::name_of(&self.state, oid)
    }

    fn relation_oid(&self, schema: &str, name: &str) -> Option<Oid> {
        if let Some(oid) = self.state.relation_named(schema, name) {
            return Some(oid);
        }
        lookup::oid_of(&self.state, schema, name)
    }
}

/// A view that logs what the binder looks up.
pub struct LoggedView<'a> {
    pub view: &'a SchemaView,
    pub log: &'a LookupLog,
}

impl CatalogView for LoggedView<'_> {
    fn sampled(&self, table: &Provider) -> Option<Provider> {
        self.view.sampled(table)
    }

    fn row_security(
        &self,
        table: Oid,
        through: Option<Oid>,
        settings: &SessionSettings,
    ) -> Result<Option<Arc<RowSecurity>>, Report> {
        through.into_iter().chain([table]).for_each(|oid| self.log.add(Lookup::Relation(oid)));
        self.view.row_security(table, through, settings)
    }

    fn relation(&self, schema: &str, name: &str) -> Option<Arc<RelationInfo>> {
        self.log.add_name(schema, name);
        self.view.relation(schema, name)
    }

    fn rules(&self, relation: Oid, change: AccessKind, is_replica: bool) -> Vec<RuleInfo> {
        self.log.add(Lookup::Relation(relation));
        self.view.rules(relation, change, is_replica)
    }

    fn system_relation(
        &self,
        schema: &str,
        name: &str,
        version: PostgresVersion,
    ) -> Option<Arc<RelationInfo>> {
        self.view.system_relation(schema, name, version)
    }

    fn schema_exists(&self, schema: &str) -> bool {
        self.log.add_name(schema, "");
        self.view.schema_exists(schema)
    }

    fn relation_by_oid(&self, oid: Oid) -> Option<(String, String)> {
        let state = &self.view.state;
        let is_stored = state.table(oid).is_some()
            || state.view(oid).is_some()
            || state.index(oid).is_some()
            || state.sequence(oid).is_some();
        // Any table may have a key constraint with this oid.
        self.log.add(if is_stored || oid < FIRST_USER_OID {
            Lookup::Relation(oid)
        } else {
            Lookup::AllRelations
        });
        self.view.relation_by_oid(oid)
    }

    fn relation_oid(&self, schema: &str, name: &str) -> Option<Oid> {
        self.log.add_name(schema, name);
        self.view.relation_oid(schema, name)
    }
}
