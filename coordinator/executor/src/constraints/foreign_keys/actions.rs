//! Referential actions: CASCADE, SET NULL and SET DEFAULT on rows whose referenced row is gone.
//!
//! An action is a DELETE or UPDATE by the owner of the referencing table, and fires its triggers.
//! It runs for all partitions of that table together, because it may move rows among them.
//! If the table has rules for the action, it is a real statement for each referenced row.

use std::collections::HashSet;
use std::sync::Arc;

use batch::row_expression::RowExpression;
use binder::schema::{AccessKind, CatalogView};
use bytes::Bytes;
use catalog::objects::{Column, ReferentialAction, Table};
use catalog::state::CatalogState;
use common::datum::{Datum, are_identical};
use common::error::{Report, SqlError};
use common::ids::column_reference;
use compiler::accesses::Accesses;
use rpc::worker_api::LockMode;
use schema::counterparts::Counterparts;
use schema::foreign_keys::{CompiledKey, attnums_in_partition};
use schema::privileges::check_expression;
use schema::target_table::TargetTable;
use schema::target_tree::{Member, TargetTree};
use syntax::ast::{Expr, Kind, ObjectName, Query, RelationName};
use syntax::parse::ParsedStatement;
use txn::transaction::row_watch::RowWatch;

use super::children::{self, RemovedParent};
use super::locked_children::{LockedChild, LockedChildren};
use crate::execute::attempt::{begin_watch, snapshot_for_functions};
use crate::execute::execute_inside_with;
use crate::routine_calls::with_calls;
use crate::session::{SessionState, definer};
use crate::triggers::{self, Event, RewrittenAction, Round};
use crate::write::found_rows::HeldRow;
use crate::write::row_checks::RowChecks;
use crate::write::unsent::Unsent;
use crate::write::update_delete::{remove, write_changed};

/// One table with referencing rows: its copy of the key, and what the action assigns there.
type Referencing = (Arc<CompiledKey>, Option<Assigned>);

/// Carries out an action for rows that all have the same: all deleted, or all changed. Gives a
/// violation, if that is what comes of it.
pub(super) async fn carry_out(
    session: &mut SessionState,
    key: &Arc<CompiledKey>,
    gone: &[RemovedParent],
    rounds: &mut [Round],
) -> Result<Option<(usize, Report)>, Report> {
    let Some(RemovedParent { number, action, new, .. }) = gone.first() else { return Ok(None) };
    let done = |key: &Arc<CompiledKey>| (key.definition.oid, *number);
    if rounds.last().is_some_and(|round| round.actions.contains(&done(key))) {
        return Ok(None);
    }
    let (declaring, name) = declaring(session, key)?;
    let targets = session.target_tree(&session.view(), declaring.table.oid)?;
    let keys = copies(&session.state(), key, &targets, &name);
    if let Some(round) = rounds.last_mut() {
        round.actions.extend(keys.iter().chain([key]).map(done));
    }
    let deletes = *action == ReferentialAction::Cascade && new.is_none();
    if !deletes && definer::is_superuser_job(session) {
        let mut written = Accesses::default();
        written.of(declaring.table.oid, None, AccessKind::Insert);
        definer::check_job(session, &written)?;
    }
    let outer = std::mem::take(&mut session.statement.assigned);
    let runs_code =
        |member: &Member| member.target.calls_routines || !member.target.table.triggers.is_empty();
    let has_rules = has_rules(session, &declaring.table, deletes);
    let runs_code = has_rules
        || *action == ReferentialAction::SetDefault
        || targets.members().iter().any(runs_code);
    let as_owner =
        runs_code.then(|| definer::act_as_owner(session, declaring.table.oid)).transpose()?;
    // In PostgreSQL an action is a trigger itself.
    session.calls.trigger_depth += 1;
    let changed = async {
        let mut tables = Vec::with_capacity(keys.len());
        for key in &keys {
            let assigned = Assigned::new(session, (&declaring, key), *action, new.is_none())?;
            for table in [&targets.member(key.child)?.target.table, &targets.root().table] {
                let attnums = attnums_in(table, key, &targets)?;
                let columns = assigned.iter().flat_map(|assigned| &assigned.columns);
                let attnums = columns.map(|(at, ..)| attnums[*at]).collect();
                session.statement.assigned.insert(table.oid, attnums);
            }
            tables.push((Arc::clone(key), assigned));
        }
        if has_rules {
            return Box::pin(change_through_rules(session, (&targets, &tables), gone, rounds))
                .await;
        }
        let event = if deletes { Event::Delete } else { Event::Update };
        triggers::before_action(session, rounds, &declaring, event).await?;
        match runs_code {
            true => Box::pin(change_with_code(session, (&targets, tables.as_slice()), gone)).await,
            false => change_children(session, (&targets, tables.as_slice()), gone, None).await,
        }
    }
    .await;
    session.calls.trigger_depth -= 1;
    if as_owner.is_some() {
        definer::leave(session);
    }
    session.statement.assigned = outer;
    // Rows that have the default values already go on to reference what is gone.
    let unchanged = changed?;
    let left = gone.iter().filter(|gone| unchanged.contains(&gone.canonical));
    let left: Vec<RemovedParent> = left.map(RemovedParent::copy).collect();
    if left.is_empty() {
        return Ok(None);
    }
    for key in &keys {
        if let Some(violation) = children::refuse(session, key, &left, true).await? {
            return Ok(Some(violation));
        }
    }
    Ok(None)
}

/// Whether rules rewrite a DELETE, or else an UPDATE, of a table.
fn has_rules(session: &SessionState, table: &Table, deletes: bool) -> bool {
    let view = session.view();
    if view.state().rules_of(table.oid).is_empty() {
        return false;
    }
    let settings = session.expression_settings();
    let change = if deletes { AccessKind::Delete } else { AccessKind::Update };
    !settings.replaces_rows && !view.rules(table.oid, change, settings.is_replica).is_empty()
}

/// [`change_children`] for a table with rules. A rule may keep any row as it is, so this gives all
/// keys that were referenced.
async fn change_through_rules(
    session: &mut SessionState,
    (targets, tables): (&TargetTree, &[Referencing]),
    gone: &[RemovedParent],
    rounds: &mut [Round],
) -> Result<HashSet<Bytes>, Report> {
    let Some((key, assigned)) = tables.first() else { return Ok(HashSet::new()) };
    let declaring = &targets.root().table;
    let attnums = attnums_in(declaring, key, targets)?;
    let names: Vec<String> = attnums.iter().copied().map(column_reference).collect();
    let mut locked = locked_children(session, (targets, tables), gone).await?;
    let mut referenced = HashSet::new();
    for (at, parent) in gone.iter().enumerate() {
        referenced.extend(locked.next_of(at)?.map(|_| parent.canonical.clone()));
        let found = children::condition(&session.state(), key, &attnums, &[parent])?;
        let Some((filter, mut parameters)) = found else { continue };
        let name = ObjectName::of_oid(declaring.oid);
        let table = RelationName { name, is_only: !declaring.is_declaratively_partitioned() };
        let mut statement = ParsedStatement::built(match assigned {
            Some(assigned) => {
                let values = assigned.written(key, &names, parent, &mut parameters)?;
                Query::update(table, values, filter)
            }
            None => Query::delete(table, Some(filter)),
        });
        statement.ignores_rules = false;
        let (types, values) = parameters.into_iter().map(|(ty, value)| (Some(ty), value)).unzip();
        let prepared = session.prepare(&statement, types)?;
        let outer = std::mem::take(&mut session.statement);
        session.statement.action = Some(Box::new(RewrittenAction::after(rounds)));
        let done = execute_inside_with(session, &prepared, values).await;
        let inner = std::mem::replace(&mut session.statement, outer);
        done?;
        if let Some(action) = inner.action {
            action.join(rounds, session.statement.row_events.len());
        }
        for piece in inner.row_events.into_pieces() {
            session.statement.keep_events(piece?)?;
        }
    }
    Ok(referenced)
}

/// The key's columns in one of the `targets`: its own table, or one of which that is a partition.
/// They may have been renamed since the key was compiled.
fn attnums_in(table: &Table, key: &CompiledKey, targets: &TargetTree) -> Result<Vec<i16>, Report> {
    let own = &targets.member(key.child)?.target.table;
    attnums_in_partition(table, key.child_columns.iter().map(|(at, _)| &own.columns[*at].name))
}

/// The key in each table that holds referencing rows. It has `name` in the declaring table.
fn copies(
    state: &CatalogState,
    key: &Arc<CompiledKey>,
    declaring: &TargetTree,
    name: &str,
) -> Vec<Arc<CompiledKey>> {
    if !declaring.is_declaratively_partitioned() {
        return vec![Arc::clone(key)];
    }
    let all = declaring.members().iter().map(|member| &member.target);
    let leaves = all.filter(|target| !target.table.is_declaratively_partitioned());
    let copy_in = |leaf: &Arc<TargetTable>| {
        let pairs = Counterparts::new(state, &declaring.root().table, &leaf.table);
        let own = pairs.name_in_partition(name)?;
        let keys = &leaf.foreign_keys.as_ref()?.references;
        keys.iter().find(|it| it.definition.name == own).cloned()
    };
    leaves.filter_map(copy_in).filter(|own| !own.definition.is_action_disabled).collect()
}

/// The table for which a key was declared, and the key's name there: partitions have counterparts
/// of their parents' keys, which may have other names.
fn declaring(
    session: &SessionState,
    key: &CompiledKey,
) -> Result<(Arc<TargetTable>, String), Report> {
    let view = session.view();
    let mut target = children::child_table(session, key)?;
    let mut name = key.definition.name.clone();
    loop {
        let above = Counterparts::with_parent(view.state(), &target.table)
            .and_then(|pairs| Some((pairs.whole().oid, pairs.name_in_whole(&name)?.to_owned())));
        let Some((whole, model)) = above else { break };
        let Some(parent) = view.target_table(whole, &session.expression_settings())? else { break };
        (target, name) = (parent, model);
    }
    Ok((target, name))
}

/// Deletes or updates the referencing rows; gives what those that stay as they are reference.
///
/// [`change_children`] where functions or triggers run. The action is a statement of its own to
/// them: a STABLE one sees the changed parents, but none of the changed children.
async fn change_with_code(
    session: &mut SessionState,
    (targets, tables): (&Arc<TargetTree>, &[Referencing]),
    gone: &[RemovedParent],
) -> Result<HashSet<Bytes>, Report> {
    let on_targets = RowWatch::new(session.state(), vec![Arc::clone(targets)], false);
    let watch = begin_watch(session, on_targets).await?;
    let of_statement = std::mem::take(&mut session.statement.attempt.for_functions);
    let _snapshot = snapshot_for_functions(session).await?;
    let changed = change_children(session, (targets, tables), gone, Some(&watch)).await;
    session.statement.attempt.for_functions = of_statement;
    changed
}

/// The rows of all parents are found together. Once a trigger may have changed the table, each
/// parent's rows are found when it is its turn.
async fn change_children(
    session: &mut SessionState,
    (targets, tables): (&Arc<TargetTree>, &[Referencing]),
    gone: &[RemovedParent],
    watch: Option<&RowWatch>,
) -> Result<HashSet<Bytes>, Report> {
    let (mut unsent, mut unchanged) = (Unsent::new(session, targets), HashSet::new());
    let mut found = locked_children(session, (targets, tables), gone).await?;
    let mut is_outdated = false;
    for (mut at, parent) in gone.iter().enumerate() {
        is_outdated |= watch.is_some_and(RowWatch::reset);
        if is_outdated {
            unsent.send(session).await?;
            let own = std::slice::from_ref(parent);
            (found, at) = (locked_children(session, (targets, tables), own).await?, 0);
        }
        while let Some(LockedChild { table, key: row_key, row }) = found.next_of(at)? {
            let (key, assigned) = &tables[table];
            let member = targets.member(key.child)?;
            let target = &member.target;
            let (old, mode) = (target.decode(&row)?, lock_mode(assigned.as_ref(), target));
            let held = HeldRow { key: row_key, stored: &old, mode, action: "updated" };
            if let Some(assigned) = assigned {
                let before = target.visible_of(&old);
                let new =
                    with_calls(session, |_| assigned.applied(key, parent, before.clone())).await?;
                // A default may equal the key that is gone, and a trigger may restore that key.
                if parent.action == ReferentialAction::SetDefault || are_identical(&new, &before) {
                    unchanged.insert(parent.canonical.clone());
                }
                let (checks, row) = (RowChecks::default(), (held, member.shown(new)));
                write_changed(session, targets, member, &checks, row, &unsent).await?;
            } else {
                remove(session, target, &HeldRow { action: "deleted", ..held }, &unsent).await?;
            }
            unsent.send_if_large(session).await?;
        }
    }
    unsent.send(session).await?;
    Ok(unchanged)
}

/// Finds the referencing rows, and locks them in `targets`, by which they are decoded.
async fn locked_children(
    session: &mut SessionState,
    (targets, tables): (&TargetTree, &[Referencing]),
    gone: &[RemovedParent],
) -> Result<LockedChildren, Report> {
    let mut sources = Vec::with_capacity(tables.len());
    for (key, assigned) in tables {
        let target = &targets.member(key.child)?.target;
        sources.push((&**key, lock_mode(assigned.as_ref(), target)));
    }
    LockedChildren::find(session, (targets, &sources), gone).await
}

impl RemovedParent {
    fn copy(&self) -> Self {
        Self {
            number: self.number,
            action: self.action,
            canonical: self.canonical.clone(),
            old: self.old.clone(),
            new: self.new.clone(),
        }
    }
}

/// The columns that get other values; a deletion has none.
struct Assigned {
    /// (position among the constraint's columns, position in the visible row, new value)
    columns: Vec<(usize, usize, NewValue)>,
}

enum NewValue {
    Null,
    /// Its default.
    Default(Option<RowExpression>),
    /// What the referenced column has become.
    New,
}

impl Assigned {
    fn new(
        session: &SessionState,
        (declaring, key): (&TargetTable, &CompiledKey),
        action: ReferentialAction,
        is_deleted: bool,
    ) -> Result<Option<Self>, Report> {
        if action == ReferentialAction::Cascade && is_deleted {
            return Ok(None);
        }
        let target = children::child_table(session, key)?;
        let definition = &key.definition;
        let mut columns = Vec::new();
        for (at, (position, _)) in key.child_columns.iter().enumerate() {
            if is_deleted
                && !definition.set_columns.is_empty()
                && !definition.set_columns.contains(&definition.columns[at])
            {
                continue;
            }
            let visible = target.visible.iter().position(|visible| visible == position);
            let visible =
                visible.ok_or_else(|| Report::internal("a referencing column is hidden"))?;
            let becomes = match action {
                ReferentialAction::SetNull => NewValue::Null,
                ReferentialAction::SetDefault => NewValue::Default(default_of(
                    session,
                    declaring,
                    &target.table.columns[*position],
                )?),
                _ => NewValue::New,
            };
            columns.push((at, visible, becomes));
        }
        Ok(Some(Self { columns }))
    }

    /// The assignments of an UPDATE that has these `names` for the key's columns. It adds the
    /// parameters that they need.
    fn written<'k>(
        &self,
        key: &CompiledKey,
        names: &'k [String],
        gone: &RemovedParent,
        parameters: &mut children::Parameters,
    ) -> Result<Vec<(&'k str, Expr)>, Report> {
        let mut assignments = Vec::with_capacity(self.columns.len());
        for (at, _, becomes) in &self.columns {
            let mut parameter = |value: Datum| {
                parameters.push((key.child_types[*at], value));
                Expr::parameter(parameters.len())
            };
            let value = match (becomes, &gone.new) {
                (NewValue::Default(_), _) => Kind::Default.into(),
                (NewValue::New, Some(values)) => parameter(key.as_child(*at, &values[*at])?),
                (NewValue::Null | NewValue::New, _) => parameter(Datum::Null),
            };
            assignments.push((names[*at].as_str(), value));
        }
        Ok(assignments)
    }

    /// A visible row with the new values.
    fn applied(
        &self,
        key: &CompiledKey,
        gone: &RemovedParent,
        mut row: Vec<Datum>,
    ) -> Result<Vec<Datum>, Report> {
        for (at, visible, becomes) in &self.columns {
            row[*visible] = match (becomes, &gone.new) {
                (NewValue::Default(Some(default)), _) => default.evaluate(&[], &[])?,
                (NewValue::New, Some(values)) => key.as_child(*at, &values[*at])?,
                (NewValue::Null | NewValue::Default(None) | NewValue::New, _) => Datum::Null,
            };
        }
        Ok(row)
    }
}

/// How an action locks the rows that it deletes, or in which it assigns these columns.
fn lock_mode(assigned: Option<&Assigned>, target: &TargetTable) -> LockMode {
    assigned.map_or(LockMode::ForUpdate, |assigned| {
        target.lock_mode(assigned.columns.iter().map(|(_, visible, _)| *visible))
    })
}

/// The default that the `declaring` table has for a column, which may be that of a partition.
fn default_of(
    session: &SessionState,
    declaring: &TargetTable,
    column: &Column,
) -> Result<Option<RowExpression>, Report> {
    // As statements see it, a column without a default has that of its domain.
    let relation = session.view().relation(&declaring.schema_name, &declaring.table.name);
    let mut shown = relation.iter().flat_map(|relation| &relation.columns);
    let shown = shown.find(|shown| shown.name == column.name);
    let Some(stored) = shown.and_then(|shown| shown.default.as_ref()) else { return Ok(None) };
    let settings = session.expression_settings();
    let reader = settings.for_definition();
    check_expression(&session.state(), &Expr::stored(stored), &[], column.ty, &reader)?;
    let bound = compiler::bind_stored(stored, &[], column.ty, &reader).map_err(|e| e.report())?;
    let lookup = session.catalog_lookup(&session.view());
    RowExpression::compile_here(&bound.expr, &[], &[], column.ty, &settings, lookup).map(Some)
}
