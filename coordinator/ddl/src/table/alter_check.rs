//! Adds, drops, renames and validates CHECK constraints. A table that inherits one has a copy with
//! the same name, which it may also inherit from other parents, or declare itself.

use std::collections::VecDeque;
use std::sync::Arc;

use catalog::objects::{Check, Inheritance, Table};
use common::error::Report;
use common::ids::Oid;
use common::sqlstate::SqlState;
use executor::session::SessionState;
use syntax::ast::Expr;

use crate::change::ids::Ids;
use crate::change::proposal::redefine;
use crate::definition::draft::CheckDraft;
use crate::definition::table_builder::TableBuilder;
use crate::expression::stored_expression::{is_same, unqualified, with_oids};
use crate::lookup::context::DdlContext;
use crate::table::alter_column::with_other_parents;
use crate::table::alter_constraints::{inherited_constraint, refuse_taken_constraint};
use crate::table::alteration::{Alteration, children, invalid, notice};
use crate::table::inherits::{one_parent_less, refuse_weaker_check};
use crate::table::only::Propagated;

/// Adds a constraint to the named table and those that inherit from it.
pub(super) async fn add(
    alteration: &mut Alteration,
    session: &mut SessionState,
    draft: CheckDraft,
) -> Result<(), Report> {
    let mut waiting = VecDeque::from([(alteration.named, draft)]);
    while let Some((oid, draft)) = waiting.pop_front() {
        let table = alteration.open(session, oid).await?;
        if let Some(own) = table.checks.iter().find(|it| Some(&it.name) == draft.name.as_ref()) {
            // The tables below have it already.
            merge(session, &table, own, &draft).await?;
            continue;
        }
        let mut ids = Ids::take(session, 1).await?;
        let context = DdlContext::of(session);
        let check = TableBuilder::of(&context, &table, &mut ids).check(&table, &[], draft)?;
        refuse_no_inherit(&table, &check)?;
        redefine(session, oid, |table, _| {
            table.checks.push(check.clone());
            Ok(Vec::new())
        })
        .await?;
        alteration.plan(oid)?.checks.extend((!check.not_valid).then_some(check.oid));
        if !check.no_inherit {
            alteration.check_only(session, Propagated::AddCheck)?;
            let like = CheckDraft::like(&check, Inheritance::FROM_PARENT);
            let copy = CheckDraft { not_valid: check.not_valid, ..like };
            waiting.extend(children(session, oid).into_iter().map(|child| (child, copy.clone())));
        }
    }
    Ok(())
}

/// Lets a table's constraint stand for a new one of the same name too. One of the two must be
/// inherited.
async fn merge(
    session: &mut SessionState,
    table: &Table,
    own: &Check,
    new: &CheckDraft,
) -> Result<(), Report> {
    let (name, is_partition) = (&own.name, table.partition_bound.is_some());
    let is_inherited = new.inheritance.is_inherited();
    let may_merge = is_inherited || own.inheritance.is_inherited_only && !is_partition;
    let (known, written) =
        (Expr::stored(&own.expression), unqualified(&new.expression, &table.name));
    let written = with_oids(&written, &DdlContext::of(session))?;
    if !may_merge || !is_same(&known, &written, &table.columns, &session.expression_settings()) {
        return refuse_taken_constraint(table, name);
    }
    let on = format!("relation \"{}\"", table.name);
    refuse_weaker_check(own, (!new.not_valid && !new.not_enforced, !new.not_enforced), &on)?;
    if new.no_inherit {
        let message = format!("constraint \"{name}\" conflicts with inherited constraint on {on}");
        return Err(Report::new(SqlState::INVALID_OBJECT_DEFINITION, message));
    }
    let message = format!("merging constraint \"{name}\" with inherited definition");
    session.notices.push(notice(message));
    change(session, table.oid, name, |check| match (is_partition, is_inherited) {
        (true, _) => check.inheritance = Inheritance::FROM_PARENT,
        (false, true) => check.inheritance.parents += 1,
        (false, false) => check.inheritance.is_inherited_only = false,
    })
    .await
}

/// 42P16 for a check that would hold for no row: a partitioned table has none of its own.
pub(super) fn refuse_no_inherit(table: &Table, check: &Check) -> Result<(), Report> {
    if !check.no_inherit || !table.is_declaratively_partitioned() {
        return Ok(());
    }
    let name = &table.name;
    Err(invalid(format!("cannot add NO INHERIT constraint to partitioned table \"{name}\"")))
}

/// Drops a constraint from the named table, and from the tables that have it from there alone.
pub(super) async fn drop(
    alteration: &mut Alteration,
    session: &mut SessionState,
    table: &Table,
    check: &Check,
) -> Result<(), Report> {
    let (name, only) = (&check.name, alteration.only);
    if check.inheritance.is_inherited() {
        return Err(inherited_constraint(table, name));
    }
    if !check.no_inherit {
        alteration.check_only(session, Propagated::DropCheck)?;
    }
    let mut waiting = vec![table.oid];
    while let Some(oid) = waiting.pop() {
        redefine(session, oid, |table, _| {
            table.checks.retain(|other| other.name != *name);
            Ok(Vec::new())
        })
        .await?;
        for child in children(session, oid).into_iter().filter(|_| !check.no_inherit) {
            let child = alteration.open(session, child).await?;
            let own = inheritance(&child, name).filter(|it| it.is_inherited());
            if own == Some(Inheritance::FROM_PARENT) && !only {
                waiting.push(child.oid);
            } else if own.is_some() {
                change(session, child.oid, name, |it| one_parent_less(&mut it.inheritance, only))
                    .await?;
            }
        }
    }
    Ok(())
}

/// RENAME CONSTRAINT.
pub(super) async fn rename(
    alteration: &mut Alteration,
    session: &mut SessionState,
    check: &Check,
    new: &str,
) -> Result<(), Report> {
    let old = &check.name;
    let tables = holders(alteration, session, check, Propagated::RenameCheck(old)).await?;
    if with_other_parents(&tables, |table| inheritance(table, old)).is_some() {
        return Err(invalid(format!("cannot rename inherited constraint \"{old}\"")));
    }
    for table in tables {
        refuse_taken_constraint(&table, new)?;
        change(session, table.oid, old, |check| new.clone_into(&mut check.name)).await?;
    }
    Ok(())
}

/// VALIDATE CONSTRAINT.
pub(super) async fn validate(
    alteration: &mut Alteration,
    session: &mut SessionState,
    check: &Check,
) -> Result<(), Report> {
    if !check.not_valid {
        return Ok(());
    }
    for table in holders(alteration, session, check, Propagated::ValidateCheck).await? {
        if let Some(own) = table.checks.iter().find(|it| it.name == check.name && it.not_valid) {
            alteration.plan(table.oid)?.checks.insert(own.oid);
            change(session, table.oid, &own.name, |own| own.not_valid = false).await?;
        }
    }
    Ok(())
}

/// The tables that have a constraint of the named table.
async fn holders(
    alteration: &mut Alteration,
    session: &mut SessionState,
    check: &Check,
    change: Propagated<'_>,
) -> Result<Vec<Arc<Table>>, Report> {
    if check.no_inherit {
        Ok(vec![alteration.table(session)?])
    } else {
        alteration.reach(session, change).await
    }
}

fn inheritance(table: &Table, name: &str) -> Option<Inheritance> {
    table.checks.iter().find(|check| check.name == name).map(|check| check.inheritance)
}

/// Changes a constraint of one table.
async fn change(
    session: &SessionState,
    table: Oid,
    name: &str,
    step: impl Fn(&mut Check),
) -> Result<(), Report> {
    redefine(session, table, |table, _| {
        table.checks.iter_mut().filter(|check| check.name == name).for_each(&step);
        Ok(Vec::new())
    })
    .await
}
