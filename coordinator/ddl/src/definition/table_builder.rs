//! Builds the catalog objects of a table or index from its draft: ids, names, keys and partitions.

use std::sync::Arc;

use binder::definitions::{columns_of, to_store};
use bytes::Bytes;
use catalog::objects::triggers::Trigger;
use catalog::objects::{
    Check, Column, Enforcement, Index, IndexColumn, IndexState, PartitionMap, PartitionMethod,
    PartitionPolicy, Partitioning, Sequence, Table, UniqueConstraint,
};
use catalog::placement;
use catalog::state::CatalogState;
use common::datum::Datum;
use common::error::Report;
use common::ids::{Oid, RelationId};
use common::sqlstate::SqlState;
use common::types::{Scalar, SqlType};
use functions::context::SessionSettings;
use partition::hash::buckets_for;
use partition::key::{KeyColumn, KeySchema};
use schema::names::generated_name;
use schema::storage_parameters::{IndexShape, colocation, compare_bytes};
use syntax::table::partition_clause::{Method, PartitionClause};

use crate::change::ids::Ids;
use crate::definition::draft::{CheckDraft, TableDraft, UniqueDraft};
use crate::definition::index_builder::{IndexDraft, copied_index};
use crate::definition::index_keys::{KeyUse, assign_classes};
use crate::definition::inverted::with_tokens;
use crate::definition::split_points::{hash_lowers, partition_columns, range_lowers};
use crate::definition::storage_parameters::index_placement;
use crate::expression::defaults::check_generated;
use crate::expression::stored_expression;
use crate::lookup::columns::{attnum, check_column_count, column_index};
use crate::lookup::context::DdlContext;
use crate::lookup::new_names::is_name_taken;
use crate::sequence::{self, OwnedSequence};

/// The name of the hidden row id of tables without a primary key.
const ROW_ID: &str = "\u{1}row_id";

/// How a relation is to be partitioned, from the clause and the options.
#[derive(Debug, Default)]
pub(crate) struct PartitionOptions<'a> {
    pub(crate) clause: Option<&'a PartitionClause>,
    pub(crate) partitions: Option<u32>,
    pub(crate) buckets: Option<u32>,
    /// The first columns of the key, where split points need more than the partition columns.
    pub(crate) key_columns: Vec<String>,
    pub(crate) policy: Option<PartitionPolicy>,
    pub(crate) colocate_with: Option<Arc<Table>>,
}

/// A table ready to be proposed, with its indexes and maps.
#[derive(Debug)]
pub(crate) struct NewTable {
    pub(crate) table: Table,
    pub(crate) indexes: Vec<Index>,
    pub(crate) maps: Vec<PartitionMap>,
    pub(crate) sequences: Vec<Sequence>,
}

/// What makes one table out of a draft.
pub(crate) struct TableBuilder<'a> {
    pub(crate) state: &'a Arc<CatalogState>,
    pub(crate) settings: &'a SessionSettings,
    pub(crate) schema: Oid,
    pub(crate) name: &'a str,
    pub(crate) ids: &'a mut Ids,
    pub(crate) wish: PartitionOptions<'a>,
    /// Names that constraints of this statement have taken.
    pub(crate) taken: Vec<String>,
}

impl<'a> TableBuilder<'a> {
    /// What adds to a table that is there.
    pub(crate) fn of(context: &'a DdlContext, table: &'a Table, ids: &'a mut Ids) -> Self {
        Self {
            state: &context.state,
            settings: &context.settings,
            schema: table.schema,
            name: &table.name,
            ids,
            wish: PartitionOptions::default(),
            taken: Vec::new(),
        }
    }

    /// The table with its indexes and maps.
    pub(crate) fn define(
        mut self,
        mut draft: TableDraft,
        options: Vec<(String, String)>,
    ) -> Result<NewTable, Report> {
        check_column_count(draft.columns.iter().filter(|column| !column.hidden).count())?;
        self.refuse_second_primary_key(&draft)?;
        let oid = self.ids.oid()?;
        let storage = self.ids.relation()?;
        let primary = storage_key(&mut draft)?;
        let (partitioning, lowers) = self.partitioning(&mut draft, primary.as_deref())?;
        let map = self.table_map(storage, &partitioning, &lowers)?;
        let mut table = self.table((oid, storage), draft.columns, partitioning, options);
        for (column, name) in std::mem::take(&mut draft.not_nulls) {
            name_not_null(&mut table, &column, name)?;
        }
        check_generated(&mut table.columns, &draft.generated, self.settings)?;
        let sequences: Vec<_> = draft
            .sequences
            .iter()
            .map(|owned| self.owned_sequence(&mut table, owned))
            .collect::<Result<_, _>>()?;
        for check in std::mem::take(&mut draft.checks) {
            let check = self.check(&table, &sequences, check)?;
            table.checks.push(check);
        }
        let mut new = NewTable { table, indexes: Vec::new(), maps: vec![map], sequences };
        // Beside a deferrable key, ON CONFLICT depends on the order of the keys' oids. PostgreSQL
        // creates the primary key first.
        if draft.uniques.iter().any(|unique| unique.timing.is_some()) {
            draft.uniques.sort_by_key(|unique| !unique.is_declared_primary());
        }
        for unique in std::mem::take(&mut draft.uniques) {
            self.unique(&mut new, unique, IndexState::Ready)?;
        }
        for (from, index) in &draft.indexes {
            let mut draft = copied_index(index, from, &new.table, &mut self)?;
            let shape =
                IndexShape { columns: &draft.columns, unique: draft.unique, has_entries: true };
            draft.local &= shape.can_be_local(&new.table, new.maps.first());
            let (index, map) = self.index(&new.table, draft)?;
            let index = with_tokens(&new.table, &index)
                .map_or(index, |index| Index { state: IndexState::Ready, ..index });
            new.table.indexes.push(index.oid);
            new.indexes.push(index);
            new.maps.extend(map);
        }
        for draft in &draft.foreign_keys {
            let key = self.foreign_key(&new, draft)?;
            new.table.foreign_keys.push(key);
        }
        Ok(new)
    }

    /// A table without constraints.
    fn table(
        &self,
        (oid, storage): (Oid, RelationId),
        columns: Vec<Column>,
        partitioning: Partitioning,
        options: Vec<(String, String)>,
    ) -> Table {
        let colocated_with =
            self.wish.colocate_with.as_ref().map(|other| colocation::root(self.state, other));
        Table {
            oid,
            schema: self.schema,
            name: self.name.to_owned(),
            storage,
            columns,
            partitioning,
            colocated_with,
            checks: Vec::new(),
            uniques: Vec::new(),
            indexes: Vec::new(),
            options,
            foreign_keys: Vec::new(),
            on_commit: None,
            of_type: None,
            materialized: None,
            triggers: Vec::new(),
            parents: Vec::new(),
            partition_key: None,
            partition_bound: None,
            mirroring: None,
            published: Vec::new(),
            hints: Default::default(),
        }
    }

    /// Assigns the partitions of a new table to groups.
    fn table_map(
        &mut self,
        storage: RelationId,
        partitioning: &Partitioning,
        lowers: &[Bytes],
    ) -> Result<PartitionMap, Report> {
        let map = match &self.wish.colocate_with {
            Some(other) => {
                let map = self.colocated_map(other, partitioning, lowers)?;
                placement::colocate(&map, storage, self.ids.run(map.partitions.len())?)
            }
            None => {
                let position = if partitioning.is_unasked() {
                    placement::place_at_home
                } else {
                    placement::place
                };
                let home = self.state.default_placement();
                position(self.state, home, storage, lowers, self.ids.run(lowers.len())?)?
            }
        };
        Ok(map)
    }

    fn refuse_second_primary_key(&self, draft: &TableDraft) -> Result<(), Report> {
        if let Some(second) = draft.uniques.iter().filter(|u| u.is_declared_primary()).nth(1) {
            let message =
                format!("multiple primary keys for table \"{}\" are not allowed", self.name);
            return Err(second
                .span
                .locate(Report::new(SqlState::INVALID_TABLE_DEFINITION, message)));
        }
        Ok(())
    }

    /// The key of the table and the lower bounds of its partitions.
    fn partitioning(
        &mut self,
        draft: &mut TableDraft,
        primary: Option<&[i16]>,
    ) -> Result<(Partitioning, Vec<Bytes>), Report> {
        let clause = self.wish.clause;
        let named = clause.map(|c| partition_columns(&draft.columns, &c.columns)).transpose()?;
        let columns = match (named, primary, &self.wish.colocate_with) {
            (Some(named), ..) => named,
            (None, Some(primary), Some(other)) => {
                primary.iter().copied().take(other.partitioning.columns.len()).collect()
            }
            (None, Some(primary), None) => primary.to_vec(),
            (None, None, _) => Vec::new(),
        };
        let mut key_columns = columns.clone();
        for attnum in partition_columns(&draft.columns, &self.wish.key_columns)?
            .iter()
            .chain(primary.unwrap_or_default())
        {
            if !key_columns.contains(attnum) {
                key_columns.push(*attnum);
            }
        }
        if primary.is_none() {
            let row_id = attnum(draft.columns.len())?;
            draft.columns.push(self::row_id(row_id));
            key_columns.push(row_id);
        }
        let columns = if columns.is_empty() { key_columns.clone() } else { columns };
        let method = match clause.map(|c| c.method) {
            Some(Method::Range) => PartitionMethod::Range,
            Some(Method::Hash | Method::List) | None => PartitionMethod::Hash,
        };
        let hashed = if method == PartitionMethod::Hash { columns.len() } else { 0 };
        let buckets = match &self.wish.colocate_with {
            Some(other) => other.partitioning.key.hash_buckets,
            None if let Some(buckets) = self.wish.buckets => buckets,
            // Where nobody asks for partitions there is one bucket, and so the rows are in the
            // order of their key.
            None if clause.is_none() && self.wish.partitions.is_none() => 1,
            None => buckets_for(self.wish.partitions.unwrap_or(1)),
        };
        let key = key_schema(&draft.columns, &key_columns, hashed, buckets)?;
        let lowers = match (&method, clause) {
            (PartitionMethod::Range, Some(clause)) => {
                let names: Vec<String> = key_columns
                    .iter()
                    .map(|a| draft.columns[schema::target_table::position(*a)].name.clone())
                    .collect();
                range_lowers(&key, &names, &clause.splits, self.state, self.settings)?
            }
            _ => hash_lowers(self.wish.partitions.unwrap_or(1)),
        };
        let fixed = self.wish.partitions.is_some() || clause.is_some();
        let policy = self.wish.policy.unwrap_or(if fixed {
            PartitionPolicy::Fixed
        } else {
            PartitionPolicy::Dynamic
        });
        Ok((Partitioning { method, policy, columns, key_columns, key }, lowers))
    }

    fn colocated_map(
        &self,
        other: &Table,
        partitioning: &Partitioning,
        lowers: &[Bytes],
    ) -> Result<Arc<PartitionMap>, Report> {
        let theirs = &other.partitioning;
        let types = |p: &Partitioning| -> Vec<SqlType> {
            p.key.columns.iter().take(p.columns.len()).map(|c| c.ty.without_typmod()).collect()
        };
        if types(theirs) != types(partitioning) || theirs.method != partitioning.method {
            return Err(Report::new(
                SqlState::INVALID_TABLE_DEFINITION,
                format!("cannot colocate \"{}\" with \"{}\"", self.name, other.name),
            )
            .with_detail(format!(
                "Colocated tables are partitioned by the same method and by columns of the same \
                 types: \"{}\" {}, \"{}\" {}.",
                self.name,
                shape(partitioning),
                other.name,
                shape(theirs)
            )));
        }
        let map = self
            .state
            .partition_map(other.storage)
            .ok_or_else(|| Report::internal("a table has no partition map"))?;
        let has_splits = self.wish.clause.is_some_and(|clause| !clause.splits.is_empty());
        if has_splits && !map.partitions.iter().map(|partition| &partition.lower).eq(lowers) {
            let message = format!("cannot colocate \"{}\" with \"{}\"", self.name, other.name);
            return Err(Report::new(SqlState::INVALID_TABLE_DEFINITION, message)
                .with_detail("Colocated tables have the same split points."));
        }
        Ok(map)
    }

    /// A name for a constraint or index: the one that was given, or one generated as in PostgreSQL.
    pub(crate) fn constraint_name(
        &mut self,
        given: Option<String>,
        columns: &[&str],
        suffix: &str,
    ) -> String {
        if let Some(name) = given {
            self.taken.push(name.clone());
            return name;
        }
        let columns = columns.join("_");
        let mut name = generated_name(self.name, &columns, suffix);
        let mut number = 0;
        while self.taken.contains(&name) || is_name_taken(self.state, self.schema, &name) {
            number += 1;
            name = generated_name(self.name, &columns, &format!("{suffix}{number}"));
        }
        self.taken.push(name.clone());
        name
    }

    /// The sequence of a serial or identity column, which asks it from now on.
    pub(crate) fn owned_sequence(
        &mut self,
        table: &mut Table,
        owned: &OwnedSequence,
    ) -> Result<Sequence, Report> {
        let given = owned.options.name.as_ref().map(schema::names::split_name).transpose()?;
        let name = self.constraint_name(given.map(|(_, name)| name), &[&owned.column], "seq");
        let oid = self.ids.oid()?;
        let column = table.columns.iter_mut().find(|c| c.name == owned.column && !c.dropped);
        let column = column.ok_or_else(|| Report::internal("the column of a sequence has gone"))?;
        column.default = Some(sequence::next_value(oid)?);
        let attnum = column.attnum;
        owned.make(oid, name, table, attnum)
    }

    /// A CHECK constraint over the table's columns. It may name the `sequences` that are
    /// created with the table.
    pub(crate) fn check(
        &mut self,
        table: &Table,
        sequences: &[Sequence],
        draft: CheckDraft,
    ) -> Result<Check, Report> {
        let CheckDraft {
            name, expression, no_inherit, inheritance, not_enforced, is_not_null, ..
        } = draft;
        let not_valid = draft.not_valid || not_enforced;
        let columns: Vec<_> = table.visible_columns().map(|c| c.named()).collect();
        let tree = stored_expression::unqualified(&expression, &table.name);
        let context = DdlContext { state: Arc::clone(self.state), settings: self.settings.clone() };
        let own = (self.schema, self.name);
        let tree = stored_expression::with_own_oid(&tree, own, table.oid, &context);
        let tree = sequences.iter().fold(tree, |tree, it| {
            stored_expression::with_own_oid(&tree, (it.schema, &it.name), it.oid, &context)
        });
        let tree = stored_expression::with_oids(&tree, &context)?;
        let ty = compiler::bind_check(&tree, &columns, self.settings)?.ty;
        let expression = to_store(&tree, &compiler::one_row_of(&columns), Some(ty), self.settings)?;
        // A check of one column has the column in its name.
        let used = columns_of(&expression);
        let only = if let [only] = &*used { vec![only.as_str()] } else { Vec::new() };
        let is_taken = |name: &String| {
            self.taken.contains(name) || table.constraint_names().any(|taken| taken == name)
        };
        if let Some(name) = name.as_ref().filter(|name| is_taken(name)) {
            let message = if self.taken.contains(name) {
                format!("check constraint \"{name}\" already exists")
            } else {
                format!("constraint \"{name}\" for relation \"{}\" already exists", table.name)
            };
            return Err(Report::new(SqlState::DUPLICATE_OBJECT, message));
        }
        self.taken.extend(table.checks.iter().map(|c| c.name.clone()));
        let name = self.constraint_name(name, &only, "check");
        Ok(Check {
            oid: self.ids.oid()?,
            name,
            expression,
            not_valid,
            no_inherit,
            inheritance,
            not_enforced,
            is_not_null,
        })
    }

    /// A key or uniqueness constraint, enforced by the table's own key, a local index, or a
    /// synchronous global one.
    pub(crate) fn unique(
        &mut self,
        new: &mut NewTable,
        draft: UniqueDraft,
        state: IndexState,
    ) -> Result<(), Report> {
        self.refuse_taken_index_name(&draft)?;
        if let Some(exclusion) = &draft.exclusion {
            return self.exclusion(new, (&draft, exclusion), state);
        }
        let columns = attnums(&new.table.columns, &draft.columns, draft.is_primary)
            .map_err(|it| draft.span.locate(it))?;
        let shown: Vec<&str> = if draft.is_primary {
            Vec::new()
        } else {
            draft.columns.iter().chain(&draft.include).map(String::as_str).collect()
        };
        let suffix = if draft.is_primary { "pkey" } else { "key" };
        let name = self.constraint_name(draft.name, &shown, suffix);
        let oid = self.ids.oid()?;
        // Only a primary key keeps its columns NOT NULL, and has them in every later storage key.
        let is_key = draft.is_primary
            && draft.timing.is_none()
            && sorted(&columns) == sorted(&new.table.partitioning.key_columns)
            && !new.table.uniques.iter().any(|u| u.enforced_by == Enforcement::TableKey);
        let mut include = included_attnums(&new.table, &draft.include)?;
        let enforced_by = if is_key {
            Enforcement::TableKey
        } else {
            let mut plain: Vec<_> = columns.iter().map(|a| IndexColumn::plain(*a)).collect();
            let usage = KeyUse { method: None, is_range_partitioned: false };
            assign_classes(self.state, self.settings, &new.table, &mut plain, usage)?;
            let shape = IndexShape { columns: &plain, unique: true, has_entries: true };
            let map = self.map_of(new);
            let placement =
                index_placement(&new.table, map.as_ref(), shape, None, &draft.parameters)?;
            let (index, map) = self.index(
                &new.table,
                IndexDraft {
                    name: name.clone(),
                    columns: plain,
                    include: std::mem::take(&mut include),
                    unique: draft.timing.is_none(),
                    local: placement.local,
                    maintenance: placement.maintenance,
                    partitions: placement.partitions,
                    clause: placement.clause.as_ref(),
                    state,
                    options: draft.parameters,
                    predicate: None,
                    nulls_not_distinct: draft.nulls_not_distinct,
                    method: None,
                    is_ordered: false,
                },
            )?;
            new.table.indexes.push(index.oid);
            let by = Enforcement::Index(index.oid);
            new.indexes.push(index);
            new.maps.extend(map);
            by
        };
        new.table.uniques.push(UniqueConstraint {
            oid,
            name,
            is_primary: draft.is_primary,
            columns,
            enforced_by,
            operators: Vec::new(),
            temporal: None,
            include,
        });
        new.table.triggers.extend(draft.timing.map(|timing| Trigger::of_key(oid, timing)));
        Ok(())
    }

    /// The partitions of a table that is being created, or is there.
    fn map_of(&self, new: &NewTable) -> Option<PartitionMap> {
        let own = new.maps.iter().find(|map| map.relation == new.table.storage).cloned();
        own.or_else(|| self.state.partition_map(new.table.storage).as_deref().cloned())
    }

    /// The index of a constraint has the name of the constraint, so no relation may have it.
    fn refuse_taken_index_name(&self, draft: &UniqueDraft) -> Result<(), Report> {
        if let Some(name) = draft
            .name
            .as_ref()
            .filter(|name| *name == self.name || is_name_taken(self.state, self.schema, name))
        {
            return Err(Report::new(
                SqlState::DUPLICATE_TABLE,
                format!("relation \"{name}\" already exists"),
            ));
        }
        Ok(())
    }
}

/// The columns of a key's INCLUDE.
pub(crate) fn included_attnums(table: &Table, names: &[String]) -> Result<Vec<i16>, Report> {
    let attnum = |name: &String| {
        table.column_named(name).map(|it| it.attnum).ok_or_else(|| missing_key_column(name))
    };
    names.iter().map(attnum).collect()
}

/// How a relation is partitioned, in words.
fn shape(partitioning: &Partitioning) -> String {
    let method = match partitioning.method {
        PartitionMethod::Hash => "HASH",
        PartitionMethod::Range => "RANGE",
    };
    let types = partitioning
        .key
        .columns
        .iter()
        .take(partitioning.columns.len())
        .map(|column| column.ty.without_typmod().to_string());
    format!("by {method} ({})", types.collect::<Vec<_>>().join(", "))
}

pub(crate) fn sorted(attnums: &[i16]) -> Vec<i16> {
    let mut sorted = attnums.to_vec();
    sorted.sort_unstable();
    sorted
}

/// The hidden row id of a table without a primary key.
pub(crate) fn row_id(attnum: i16) -> Column {
    Column {
        not_null: true,
        missing: Datum::Int8(0),
        hidden: true,
        ..Column::new(attnum, ROW_ID, Scalar::Int8.into())
    }
}

fn missing_key_column(name: &str) -> Report {
    Report::new(
        SqlState::UNDEFINED_COLUMN,
        format!("column \"{name}\" named in key does not exist"),
    )
}

/// The attnums of named columns.
pub(crate) fn attnums(
    columns: &[Column],
    names: &[String],
    is_primary: bool,
) -> Result<Vec<i16>, Report> {
    let mut found: Vec<i16> = Vec::with_capacity(names.len());
    for name in names {
        let column = columns
            .iter()
            .find(|c| c.name == *name && !c.dropped && !c.hidden)
            .ok_or_else(|| missing_key_column(name))?;
        if found.contains(&column.attnum) {
            return Err(Report::new(
                SqlState::DUPLICATE_COLUMN,
                format!(
                    "column \"{name}\" appears twice in {} constraint",
                    if is_primary { "primary key" } else { "unique" }
                ),
            ));
        }
        found.push(column.attnum);
    }
    Ok(found)
}

pub(crate) fn key_column(columns: &[Column], attnum: i16) -> Result<KeyColumn, Report> {
    let at = usize::try_from(attnum - 1).unwrap_or(0);
    ordered(columns[at].ty)
}

/// A key column of a type, which must have an order.
pub(crate) fn ordered(ty: SqlType) -> Result<KeyColumn, Report> {
    let column = KeyColumn::ascending(ty);
    if column.is_ordered() {
        Ok(column)
    } else {
        let message = format!(
            "data type {} has no default operator class for access method \"btree\"",
            ty.without_typmod()
        );
        Err(Report::new(SqlState::UNDEFINED_OBJECT, message).with_hint(
            "You must specify an operator class for the index or define a default operator class \
             for the data type.",
        ))
    }
}

/// A key over these columns, the first `hashed` of them hashed into `buckets`.
pub(crate) fn key_schema(
    columns: &[Column],
    attnums: &[i16],
    hashed: usize,
    buckets: u32,
) -> Result<KeySchema, Report> {
    let columns: Result<Vec<KeyColumn>, Report> =
        attnums.iter().map(|a| key_column(columns, *a)).collect();
    Ok(KeySchema {
        columns: columns?,
        hash_columns: hashed,
        hash_buckets: buckets,
        salts: Vec::new(),
    })
}

/// Makes the columns of the primary key NOT NULL, and returns them if rows can be stored by them.
fn storage_key(draft: &mut TableDraft) -> Result<Option<Vec<i16>>, Report> {
    let Some(key) = draft.uniques.iter().find(|unique| unique.is_declared_primary()) else {
        return Ok(None);
    };
    let columns = attnums(&draft.columns, &key.columns, true).map_err(|it| key.span.locate(it))?;
    for attnum in &columns {
        draft.columns[usize::try_from(attnum - 1).unwrap_or(0)].not_null = true;
    }
    Ok(Some(columns)
        .filter(|it| key.is_primary && key.timing.is_none() && compare_bytes(&draft.columns, it)))
}

/// Makes a column NOT NULL, under a name if one is given.
pub(crate) fn name_not_null(
    table: &mut Table,
    column: &str,
    name: Option<String>,
) -> Result<(), Report> {
    let at = column_index(table, column)?;
    table.columns[at].not_null = true;
    let Some(name) = name.filter(|name| table.columns[at].not_null_name.as_ref() != Some(name))
    else {
        return Ok(());
    };
    if table.constraint_names().any(|taken| *taken == name) {
        let message =
            format!("constraint \"{name}\" for relation \"{}\" already exists", table.name);
        return Err(Report::new(SqlState::DUPLICATE_OBJECT, message));
    }
    table.columns[at].not_null_name = Some(name);
    Ok(())
}
