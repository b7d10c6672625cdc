//! ALTER TABLE … DROP COLUMN. The column's constraints and indexes go with it; whatever else
//! depends on it goes only with CASCADE.

use std::collections::BTreeMap;
use std::sync::Arc;

use catalog::objects::{Column, ForeignKey, Generated, Inheritance, Sequence, Table, View};
use catalog::state::changes::{Change, RoleChange};
use common::error::Report;
use common::ids::Oid;
use common::sqlstate::SqlState;
use executor::session::SessionState;
use types::text::quoting::quote_ident;

use crate::change::proposal::{propose_now, redefine};
use crate::change::table_locks::locked;
use crate::dependency::column_dependents::{
    reads, server_uses, triggers_on_column, without_column,
};
use crate::dependency::key_dependents::{DependentKey, drop_foreign_keys, referencing_keys};
use crate::dependency::relation_dependents::{
    drop_view_change, policies_reading, rules_using, views_reading,
};
use crate::expression::stored_query::needs_column;
use crate::lookup::columns::column_index;
use crate::lookup::context::DdlContext;
use crate::lookup::descriptions::{cascades_to, describe_policy, describe_relation, describe_rule};
use crate::table::alter_column::{refuse_inherited, refuse_partition_key};
use crate::table::alteration::{Alteration, children, current, notice};
use crate::table::inherits::one_parent_less;
use crate::table::only::Propagated;

/// What depends on the columns that go.
#[derive(Default)]
struct Dependents {
    /// The tables whose foreign keys go with their own copies of the columns.
    heirs: Vec<Oid>,
    /// Each in words, with the line that says what it depends on.
    described: Vec<(String, String)>,
    keys: Vec<DependentKey>,
    /// The changes that drop the views, policies and rules.
    changes: Vec<Change>,
}

/// Drops a column from the named table, and from the tables that have it from there alone.
pub(super) async fn drop(
    alteration: &mut Alteration,
    session: &mut SessionState,
    name: &str,
    if_exists: bool,
    cascade: bool,
) -> Result<(), Report> {
    let table = alteration.table(session)?;
    if let Err(missing) = column_index(&table, name) {
        if !if_exists {
            return Err(missing);
        }
        session.notices.push(notice(format!("{}, skipping", missing.message)));
        return Ok(());
    }
    refuse_inherited(&table, name, "drop")?;
    refuse_partition_key(&table, name, "drop")?;
    alteration.check_only(session, Propagated::DropColumn)?;
    let only = alteration.only;
    let (mut waiting, mut reached) = (vec![table.oid], Vec::new());
    let before = DdlContext::of(session);
    let heirs = if only { Vec::new() } else { losing_heirs(session, table.oid, name) };
    while let Some(oid) = waiting.pop() {
        let gone = drop_in(session, (oid, &heirs), name, cascade).await?;
        reached.push(oid);
        for child in children(session, oid) {
            let child = alteration.open(session, child).await?;
            let is_only_inherited = |it: &Column| it.inheritance == Inheritance::FROM_PARENT;
            if !only && child.column_named(name).is_some_and(is_only_inherited) {
                refuse_partition_key(&child, name, "drop")?;
                waiting.push(child.oid);
            }
            redefine(session, child.oid, |table, _| {
                let inherited = table.columns.iter_mut().filter(|it| it.inheritance.is_inherited());
                for column in inherited.filter(|it| gone.contains(&it.name)) {
                    // A generated column stays for as long as the columns that it reads.
                    one_parent_less(&mut column.inheritance, only || column.name != name);
                }
                Ok(Vec::new())
            })
            .await?;
        }
    }
    // The defaults of the children's columns have gone with these by now.
    for table in reached.iter().filter_map(|oid| before.state.table(*oid)) {
        let column = &table.columns[column_index(&table, name)?];
        let what = describe_column(&before, &table, column);
        let owned = before.state.sequences_of(table.oid);
        let owned: Vec<_> = owned
            .filter(|it| it.owner.is_some_and(|owner| owner.attnum == column.attnum))
            .collect();
        for sequence in owned {
            drop_defaults_using(session, sequence, &what, cascade).await?;
        }
    }
    Ok(())
}

/// The descendants of a table that lose a column with it.
fn losing_heirs(session: &SessionState, table: Oid, name: &str) -> Vec<Oid> {
    let (mut waiting, mut heirs, mut left) = (vec![table], Vec::new(), BTreeMap::new());
    while let Some(parent) = waiting.pop() {
        for oid in children(session, parent) {
            let own =
                session.state().table(oid).and_then(|it| Some(it.column_named(name)?.inheritance));
            let Some(inheritance) = own.map(|own| left.entry(oid).or_insert(own)) else { continue };
            if *inheritance == Inheritance::FROM_PARENT {
                heirs.push(oid);
                waiting.push(oid);
            }
            one_parent_less(inheritance, false);
        }
    }
    heirs
}

/// Drops the defaults that still use a sequence which has gone with what `what` describes.
pub(super) async fn drop_defaults_using(
    session: &mut SessionState,
    sequence: &Sequence,
    what: &str,
    cascade: bool,
) -> Result<(), Report> {
    let context = DdlContext::of(session);
    let uses_it = |column: &Column| {
        column.default.as_ref().is_some_and(|it| it.classes().contains(&sequence.oid))
    };
    let mut tables = Vec::new();
    let mut dependents = Dependents::default();
    for table in context.state.tables_mentioning(sequence.oid) {
        for column in table.visible_columns().filter(|column| uses_it(column)) {
            let default = format!("default value for {}", describe_column(&context, table, column));
            dependents.note(default, &format!("sequence {}", quote_ident(&sequence.name)));
            tables.push(table.oid);
        }
    }
    dependents.report(session, what, cascade)?;
    for oid in tables {
        Box::pin(locked(session, oid)).await?;
        redefine(session, oid, |table, _| {
            for column in &mut table.columns {
                if uses_it(column) {
                    column.default = None;
                }
            }
            Ok(Vec::new())
        })
        .await?;
    }
    Ok(())
}

/// Drops a column of one table, and the generated columns that read it. Returns their names.
/// The `heirs` lose the column too.
async fn drop_in(
    session: &mut SessionState,
    (oid, heirs): (Oid, &[Oid]),
    name: &str,
    cascade: bool,
) -> Result<Vec<String>, Report> {
    let (context, table) = (DdlContext::of(session), current(session, oid)?);
    let column = &table.columns[column_index(&table, name)?];
    let is_derived = |other: &&Column| {
        other.generated == Some(Generated::Stored)
            && other.default.iter().any(|it| reads(it, &table, column.attnum))
    };
    let gone: Vec<&Column> =
        std::iter::once(column).chain(table.visible_columns().filter(is_derived)).collect();
    let what = describe_column(&context, &table, column);
    let mut dependents = Dependents { heirs: heirs.to_vec(), ..Dependents::default() };
    for derived in &gone[1..] {
        dependents.note(describe_column(&context, &table, derived), &what);
        dependents.add(session, &context, (&table, derived), &gone);
    }
    dependents.add(session, &context, (&table, column), &gone);
    dependents.report(session, &what, cascade)?;
    let changes = [drop_foreign_keys(&context, &dependents.keys)?, dependents.changes].concat();
    if !changes.is_empty() {
        propose_now(session, &changes).await?;
    }
    for column in gone.iter().rev() {
        redefine(session, oid, |table, context| Ok(without_column(table, column.attnum, context)))
            .await?;
    }
    Ok(gone.iter().map(|column| column.name.clone()).collect())
}

impl Dependents {
    /// Adds what depends on one of the columns that go.
    fn add(
        &mut self,
        session: &SessionState,
        context: &DdlContext,
        (table, column): (&Table, &Column),
        gone: &[&Column],
    ) {
        let what = describe_column(context, table, column);
        let depends = |child: &Table, key: &ForeignKey| {
            let goes_anyway =
                child.oid == table.oid && gone.iter().any(|it| key.columns.contains(&it.attnum));
            key.referenced == table.oid
                && key.referenced_columns.contains(&column.attnum)
                && !goes_anyway
        };
        for key in referencing_keys(context, table, &what, depends) {
            let is_gone = |own: &Column| own.name == gone[0].name;
            let mut columns = key.key.columns.iter().filter_map(|it| key.child.column(*it));
            if !(self.heirs.contains(&key.child.oid) && columns.any(is_gone)) {
                self.note(key.described(context), &what);
            }
            self.keys.push(key);
        }
        let of_table = describe_relation(context, table.oid);
        for trigger in triggers_on_column(table, column) {
            self.note(format!("trigger {} on {of_table}", quote_ident(&trigger.name)), &what);
        }
        for view in dependent_views(session, table, column.attnum) {
            let above = views_reading(&context.state, view.oid).into_iter();
            let above = above.map(|it| (it.view.oid, describe_relation(context, it.of)));
            for (view, on) in std::iter::once((view.oid, what.clone())).chain(above) {
                if self.note(describe_relation(context, view), &on) {
                    self.changes.push(drop_view_change(&context.state, view));
                }
            }
        }
        for used in server_uses(context, table, column.attnum) {
            self.note(used, &what);
        }
        for policy in policies_reading(&context.state, table.oid, Some(column.attnum)) {
            if self.note(describe_policy(context, &policy), &what) {
                self.changes.push(RoleChange::DropPolicy(policy.oid).into());
            }
        }
        for rule in rules_using(&context.state, table.oid, Some(column.attnum)) {
            if self.note(describe_rule(context, &rule), &what) {
                self.changes.insert(0, Change::DropRule(rule.oid));
            }
        }
    }

    /// Refuses to drop what `what` describes if anything depends on it, or with CASCADE says so.
    fn report(&self, session: &mut SessionState, what: &str, cascade: bool) -> Result<(), Report> {
        let (names, lines): (Vec<String>, Vec<String>) = self.described.iter().cloned().unzip();
        if names.is_empty() {
            return Ok(());
        }
        if !cascade {
            let message = format!("cannot drop {what} because other objects depend on it");
            return Err(Report::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, message)
                .with_detail(lines.join("\n"))
                .with_hint("Use DROP ... CASCADE to drop the dependent objects too."));
        }
        session.notices.push(cascades_to(&names));
        Ok(())
    }

    /// Notes that an object depends on another. Returns false if the object is known already.
    fn note(&mut self, object: String, on: &str) -> bool {
        let is_new = self.described.iter().all(|(known, _)| *known != object);
        if is_new {
            let line = format!("{object} depends on {on}");
            self.described.push((object, line));
        }
        is_new
    }
}

fn describe_column(context: &DdlContext, table: &Table, column: &Column) -> String {
    format!("column {} of {}", quote_ident(&column.name), describe_relation(context, table.oid))
}

/// The views that depend on a column.
pub(super) fn dependent_views(
    session: &SessionState,
    table: &Table,
    attnum: i16,
) -> Vec<Arc<View>> {
    let views = session.state().views_of(table.oid);
    views.into_iter().filter(|view| needs_column(session, &view.query, table.oid, attnum)).collect()
}
