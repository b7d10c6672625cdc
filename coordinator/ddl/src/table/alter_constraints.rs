//! ADD, DROP, RENAME and VALIDATE CONSTRAINT, for constraints of any kind.
//!
//! Children inherit CHECK constraints ([`super::alter_check`]). Keys and foreign keys reach only
//! partitions, each of which has a counterpart of them ([`schema::counterparts`]).

use std::mem::take;
use std::sync::Arc;

use catalog::objects::{Enforcement, Index, Table, UniqueConstraint};
use catalog::state::CatalogState;
use catalog::state::changes::Change;
use common::error::Report;
use common::ids::Oid;
use common::sqlstate::SqlState;
use executor::session::SessionState;
use schema::counterparts::Counterparts;
use syntax::table::constraint::Constraint;

use crate::change::proposal::{propose_now, redefine};
use crate::definition::draft::{CheckDraft, TableDraft, UniqueDraft};
use crate::definition::foreign_key::ForeignDraft;
use crate::definition::table_builder::name_not_null;
use crate::dependency::key_dependents::{cascade_to_foreign_keys, referencing_keys};
use crate::index::partition_indexes;
use crate::lookup::context::DdlContext;
use crate::lookup::descriptions::describe_relation;
use crate::lookup::new_names::refuse_taken_name;
use crate::table::add_key::add_unique;
use crate::table::alteration::{Alteration, current, invalid, notice};
use crate::table::{alter_check, alter_column, alter_foreign_key, partitions};

/// The constraints that a statement adds, by themselves or with new columns.
#[derive(Default)]
pub(super) struct NewConstraints {
    /// Each column, with the name of its constraint if one is given.
    not_nulls: Vec<(String, Option<String>)>,
    checks: Vec<CheckDraft>,
    pub(super) keys: Vec<UniqueDraft>,
    /// Each with whether it is validated.
    foreign_keys: Vec<(ForeignDraft, bool)>,
}

impl NewConstraints {
    /// Takes the constraint of an ADD CONSTRAINT.
    pub(super) fn collect(&mut self, tree: &Constraint) -> Result<(), Report> {
        let mut draft = TableDraft::default();
        draft.add_constraint(tree)?;
        self.extend(draft, !tree.attributes.is_not_valid);
        Ok(())
    }

    /// Takes the constraints of a draft.
    pub(super) fn extend(&mut self, draft: TableDraft, is_validated: bool) {
        let primary = draft.uniques.iter().filter(|key| key.is_declared_primary());
        self.not_nulls.extend(primary.flat_map(|key| &key.columns).map(|it| (it.clone(), None)));
        self.not_nulls.extend(draft.not_nulls);
        let checks = draft.checks.into_iter();
        self.checks.extend(checks.map(|check| CheckDraft { not_valid: !is_validated, ..check }));
        self.keys.extend(draft.uniques);
        self.foreign_keys.extend(draft.foreign_keys.into_iter().map(|key| (key, is_validated)));
    }

    /// Adds the NOT NULL constraints, which include those that a primary key implies.
    pub(super) async fn add_not_nulls(
        &mut self,
        alteration: &mut Alteration,
        session: &mut SessionState,
    ) -> Result<(), Report> {
        for (column, name) in take(&mut self.not_nulls) {
            alter_column::set_not_null(alteration, session, &column).await?;
            if name.is_some() {
                redefine(session, alteration.named, |table, _| {
                    name_not_null(table, &column, name.clone()).map(|()| Vec::new())
                })
                .await?;
            }
        }
        Ok(())
    }

    pub(super) async fn add_checks(
        &mut self,
        alteration: &mut Alteration,
        session: &mut SessionState,
    ) -> Result<(), Report> {
        for check in take(&mut self.checks) {
            alter_check::add(alteration, session, check).await?;
        }
        Ok(())
    }

    /// Adds the keys. Then the partitions get a counterpart of each new key of the named table,
    /// which includes one that the rewrite has added.
    pub(super) async fn add_keys(
        &mut self,
        alteration: &mut Alteration,
        session: &mut SessionState,
    ) -> Result<(), Report> {
        for key in take(&mut self.keys) {
            Box::pin(add_unique(session, alteration.named, key)).await?;
        }
        let whole = alteration.table(session)?;
        let before = Arc::clone(&alteration.plan(whole.oid)?.before);
        let is_new = |key: &UniqueConstraint| before.uniques.iter().all(|old| old.oid != key.oid);
        let state = session.state();
        let wanted = |key: &UniqueConstraint| {
            let mut indexes = state.indexes_of(&whole);
            let index = indexes.find(|index| key.enforced_by == Enforcement::Index(index.oid));
            is_new(key).then(|| index.map(|index| index.options.clone()).unwrap_or_default())
        };
        if !alteration.only && whole.uniques.iter().any(is_new) {
            for partition in alteration.partitions(session).await? {
                partitions::add_keys(session, &whole, partition.oid, wanted).await?;
            }
        }
        Ok(())
    }

    pub(super) async fn add_foreign_keys(
        &mut self,
        alteration: &mut Alteration,
        session: &mut SessionState,
    ) -> Result<(), Report> {
        if self.foreign_keys.is_empty() {
            return Ok(());
        }
        for (key, is_validated) in take(&mut self.foreign_keys) {
            alter_foreign_key::add(alteration, session, &key, is_validated).await?;
        }
        let whole = alteration.table(session)?;
        for partition in alteration.partitions(session).await? {
            partitions::add_foreign_keys(alteration, session, &whole, partition.oid).await?;
        }
        Ok(())
    }
}

/// DROP CONSTRAINT.
pub(super) async fn drop(
    alteration: &mut Alteration,
    session: &mut SessionState,
    name: &str,
    if_exists: bool,
    cascade: bool,
) -> Result<(), Report> {
    let (context, table) = (DdlContext::of(session), alteration.table(session)?);
    if let Some(check) = table.checks.iter().find(|check| check.name == name) {
        return alter_check::drop(alteration, session, &table, check).await;
    }
    let key = table.uniques.iter().find(|key| key.name == name);
    if key.is_none() && table.foreign_keys.iter().all(|key| key.name != name) {
        let missing = missing_constraint(&table, name);
        if !if_exists {
            return Err(missing);
        }
        session.notices.push(notice(format!("{}, skipping", missing.message)));
        return Ok(());
    }
    let above = Counterparts::with_parent(&context.state, &table);
    if above.is_some_and(|above| above.name_in_whole(name).is_some()) {
        return Err(inherited_constraint(&table, name));
    }
    if let Some(Enforcement::Index(index)) = key.map(|key| key.enforced_by)
        && let Some(index) = context.state.index(index)
    {
        partition_indexes::refuse_part(&context, &table, &index)?;
    }
    for (member, own) in with_counterparts(alteration, session, name).await? {
        let found = current(session, member)?;
        if member == table.oid || !is_still_needed(&session.state(), &found, &own) {
            drop_key(session, member, &own, cascade).await?;
        }
    }
    Ok(())
}

/// Whether a partition's key stands for a key or an index that its parent still has. The parent's
/// own key must have been dropped first.
fn is_still_needed(state: &CatalogState, partition: &Table, name: &str) -> bool {
    let Some(key) = partition.uniques.iter().find(|key| key.name == name) else { return false };
    let mut without = partition.clone();
    without.uniques.retain(|other| other.oid != key.oid);
    without.indexes.retain(|index| key.enforced_by != Enforcement::Index(*index));
    let lacking = |table: &Table| {
        let Some(pairs) = Counterparts::with_parent(state, table) else { return 0 };
        let keys = pairs.keys().iter().filter(|(_, own)| own.is_none()).count();
        keys + pairs.indexes().iter().filter(|(_, own)| own.is_none()).count()
    };
    lacking(&without) > lacking(partition)
}

/// Drops a key or a foreign key of one table. The foreign keys that rest on a key go before it.
async fn drop_key(
    session: &mut SessionState,
    oid: Oid,
    name: &str,
    cascade: bool,
) -> Result<(), Report> {
    let (context, table) = (DdlContext::of(session), current(session, oid)?);
    let mut changes = Vec::new();
    if let Some(key) = table.uniques.iter().find(|key| key.name == name) {
        let by = match key.enforced_by {
            Enforcement::TableKey => key.oid,
            Enforcement::Index(index) => {
                changes.push(Change::DropIndex(index));
                index
            }
        };
        let on = format!("index {name}");
        let keys = referencing_keys(&context, &table, &on, |_, key| key.unique == by);
        let what = format!("constraint {name} on {}", describe_relation(&context, oid));
        let cascaded = cascade_to_foreign_keys(&context, session, &what, &keys, cascade)?;
        if !cascaded.is_empty() {
            propose_now(session, &cascaded).await?;
        }
    }
    redefine(session, oid, |table, _| {
        table.foreign_keys.retain(|key| key.name != name);
        table.uniques.retain(|key| key.name != name);
        table.forget_key_checks();
        Ok(changes.clone())
    })
    .await
}

/// The named table with the name of one of its keys or foreign keys, and each partition with the
/// name of the counterpart.
pub(super) async fn with_counterparts(
    alteration: &mut Alteration,
    session: &mut SessionState,
    name: &str,
) -> Result<Vec<(Oid, String)>, Report> {
    let partitions = alteration.partitions(session).await?;
    let (state, whole) = (session.state(), alteration.table(session)?);
    let below = partitions.iter().filter_map(|partition| {
        let own = Counterparts::new(&state, &whole, partition).name_in_partition(name)?;
        Some((partition.oid, own.to_owned()))
    });
    Ok(std::iter::once((whole.oid, name.to_owned())).chain(below).collect())
}

/// RENAME CONSTRAINT. A key and its index have one name.
pub(super) async fn rename(
    alteration: &mut Alteration,
    session: &mut SessionState,
    old: &str,
    new: &str,
) -> Result<(), Report> {
    let table = alteration.table(session)?;
    if let Some(check) = table.checks.iter().find(|check| check.name == old) {
        return alter_check::rename(alteration, session, check, new).await;
    }
    if table.constraint_names().all(|name| name != old) {
        let message = format!("constraint \"{old}\" for table \"{}\" does not exist", table.name);
        return Err(Report::new(SqlState::UNDEFINED_OBJECT, message));
    }
    redefine(session, table.oid, |table, context| {
        let key = table.uniques.iter().position(|key| key.name == old);
        if key.is_some() {
            refuse_taken_name(context, table.schema, new)?;
        }
        refuse_taken_constraint(table, new)?;
        for key in table.foreign_keys.iter_mut().filter(|key| key.name == old) {
            new.clone_into(&mut key.name);
        }
        let Some(key) = key.map(|at| &mut table.uniques[at]) else { return Ok(Vec::new()) };
        new.clone_into(&mut key.name);
        let Enforcement::Index(index) = key.enforced_by else { return Ok(Vec::new()) };
        let renamed = |index: Arc<Index>| Index { name: new.to_owned(), ..Index::clone(&index) };
        Ok(context.state.index(index).map(renamed).into_iter().map(Change::AlterIndex).collect())
    })
    .await
}

/// VALIDATE CONSTRAINT.
pub(super) async fn validate(
    alteration: &mut Alteration,
    session: &mut SessionState,
    name: &str,
) -> Result<(), Report> {
    let table = alteration.table(session)?;
    let check = table.checks.iter().find(|check| check.name == name);
    let key = table.foreign_keys.iter().find(|key| key.name == name);
    if check.is_some_and(|it| it.not_enforced) || key.is_some_and(|it| it.not_enforced) {
        let message = "cannot validate NOT ENFORCED constraint";
        return Err(Report::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message));
    }
    match (check, key) {
        (Some(check), _) => alter_check::validate(alteration, session, check).await,
        (_, Some(_)) => alter_foreign_key::validate(alteration, session, name).await,
        _ => Err(other_constraint(&table, name, "foreign key or check")),
    }
}

/// The error for a name that no constraint of the wanted kind has.
pub(super) fn other_constraint(table: &Table, name: &str, wanted: &str) -> Report {
    if table.constraint_names().all(|taken| taken != name) {
        return missing_constraint(table, name);
    }
    let message = format!(
        "constraint \"{name}\" of relation \"{}\" is not a {wanted} constraint",
        table.name
    );
    Report::new(SqlState::WRONG_OBJECT_TYPE, message)
}

fn missing_constraint(table: &Table, name: &str) -> Report {
    let message = format!("constraint \"{name}\" of relation \"{}\" does not exist", table.name);
    Report::new(SqlState::UNDEFINED_OBJECT, message)
}

/// The error for dropping a constraint that a parent has too.
pub(super) fn inherited_constraint(table: &Table, name: &str) -> Report {
    invalid(format!("cannot drop inherited constraint \"{name}\" of relation \"{}\"", table.name))
}

/// 42710 if a table has a constraint of a name.
pub(super) fn refuse_taken_constraint(table: &Table, name: &str) -> Result<(), Report> {
    if table.constraint_names().all(|taken| taken != name) {
        return Ok(());
    }
    let message = format!("constraint \"{name}\" for relation \"{}\" already exists", table.name);
    Err(Report::new(SqlState::DUPLICATE_OBJECT, message))
}
