//! ALTER TABLE … ADD COLUMN.

use std::collections::VecDeque;

use batch::row_expression::RowExpression;
use catalog::objects::{Column, Generated, Inheritance, Table};
use catalog::state::changes::Change;
use common::datum::Datum;
use common::error::{Report, SqlError};
use common::sqlstate::SqlState;
use executor::session::SessionState;
use schema::privileges::{check_calls, check_expression};
use schema::target_table::{check_domain, guard};
use syntax::ast::{Expr, Literal};
use syntax::table::create::ColumnDefinition;

use crate::change::ids::Ids;
use crate::change::proposal::redefine;
use crate::definition::draft::TableDraft;
use crate::definition::table_builder::TableBuilder;
use crate::expression::defaults::check_generated;
use crate::lookup::columns::{attnum, check_column_count, column_index};
use crate::lookup::context::DdlContext;
use crate::table::alter_constraints::NewConstraints;
use crate::table::alteration::{Alteration, children, invalid, notice};
use crate::table::inherits::refuse_different;
use crate::table::only::Propagated;

/// How the rows that exist get their values of a new column.
enum Filling {
    /// All have one value, which the catalog keeps. It may violate the column's domain.
    Constant(Datum, Option<Report>),
    /// A rewrite evaluates this for each row.
    Each(Expr),
    /// A rewrite computes the generation expression.
    Generated,
}

/// Adds a column to the named table and those that inherit from it. The constraints that are
/// written with it go to `added`.
pub(in crate::table) async fn add(
    alteration: &mut Alteration,
    session: &mut SessionState,
    tree: &ColumnDefinition,
    if_not_exists: bool,
    added: &mut NewConstraints,
) -> Result<(), Report> {
    let table = alteration.table(session)?;
    let name = &tree.name.name;
    if table.partition_bound.is_some() {
        return Err(Report::new(SqlState::WRONG_OBJECT_TYPE, "cannot add column to a partition"));
    }
    if table.column_named(name).is_some() {
        let message = format!("column \"{name}\" of relation \"{}\" already exists", table.name);
        if !if_not_exists {
            return Err(Report::new(SqlState::DUPLICATE_COLUMN, message));
        }
        let skipping = Report::new(SqlState::DUPLICATE_COLUMN, format!("{message}, skipping"));
        session.notices.push(skipping);
        return Ok(());
    }
    let (column, draft) = define(session, &table, tree).await?;
    let mut waiting = VecDeque::from(children(session, table.oid));
    if !waiting.is_empty() && column.generated.is_some_and(Generated::is_identity) {
        return Err(invalid(
            "cannot recursively add identity column to table that has child tables",
        ));
    }
    alteration.check_only(session, Propagated::AddColumn)?;
    let filling = filling(session, &column)?;
    append(alteration, session, &table, column.clone(), &filling).await?;

    // A child that has such a column already keeps it, with its values.
    while let Some(oid) = waiting.pop_front() {
        let child = alteration.open(session, oid).await?;
        let Some(own) = child.column_named(name) else {
            let inherited = Column { inheritance: Inheritance::FROM_PARENT, ..column.clone() };
            append(alteration, session, &child, inherited, &filling).await?;
            waiting.extend(children(session, oid));
            continue;
        };
        refuse_different(&child.name, own, &column)?;
        let message =
            format!("merging definition of column \"{name}\" for child \"{}\"", child.name);
        session.notices.push(notice(message));
        redefine(session, oid, |table, _| {
            let at = column_index(table, name)?;
            table.columns[at].inheritance.parents += 1;
            Ok(Vec::new())
        })
        .await?;
    }
    added.extend(draft, true);
    Ok(())
}

/// The column as it is written, and its constraints. Creates its sequence, if it has one.
async fn define(
    session: &SessionState,
    table: &Table,
    tree: &ColumnDefinition,
) -> Result<(Column, TableDraft), Report> {
    let context = DdlContext::of(session);
    let mut draft = TableDraft { columns: table.columns.clone(), ..TableDraft::default() };
    draft.add_column(tree, &table.name, &context)?;
    draft.merge_repeated_keys();
    let mut new = Table { columns: std::mem::take(&mut draft.columns), ..table.clone() };
    check_generated(&mut new.columns, &draft.generated, &context.settings)?;
    for owned in &draft.sequences {
        let mut ids = Ids::take(session, 1).await?;
        let sequence =
            TableBuilder::of(&context, table, &mut ids).owned_sequence(&mut new, owned)?;
        redefine(session, table.oid, |_, _| Ok(vec![Change::PutSequence(sequence.clone())]))
            .await?;
    }
    let column = new.columns.pop().ok_or_else(|| Report::internal("the new column has gone"))?;
    Ok((column, draft))
}

fn filling(session: &SessionState, column: &Column) -> Result<Filling, Report> {
    if column.generated == Some(Generated::Stored) {
        return Ok(Filling::Generated);
    }
    let settings = session.expression_settings();
    let guard = guard(column.ty, column.domain, &settings)?;
    let calls = compiler::domain_calls(column.ty, column.domain, &settings);
    check_calls(&session.state(), session.role(), &calls.map_err(|error| error.report())?)?;
    // Only a statement can run user-defined functions.
    let calls_routines = guard.as_ref().is_some_and(|guard| guard.calls_routines());
    let of_domain = || session.view().domain_default(column.domain?);
    let value = match column.default.clone().or_else(of_domain) {
        None if calls_routines => return Ok(Filling::Each(Literal::Null.into())),
        None => Datum::Null,
        Some(default) => {
            let (tree, reader) = (Expr::stored(&default), settings.for_definition());
            check_expression(&session.state(), &tree, &[], column.ty, &reader)?;
            let bound = compiler::bind_stored(&default, &[], column.ty, &reader)
                .map_err(|error| error.report())?;
            if calls_routines || bound.expr.is_volatile() {
                return Ok(Filling::Each(tree));
            }
            let lookup = session.catalog_lookup(&session.view());
            RowExpression::compile_here(&bound.expr, &[], &[], column.ty, &settings, lookup)?
                .evaluate(&[], &[])?
        }
    };
    let violation = guard.and_then(|guard| check_domain(&guard, &value).err());
    Ok(Filling::Constant(value, violation))
}

/// Gives one table the column, and notes what its rows need.
async fn append(
    alteration: &mut Alteration,
    session: &SessionState,
    table: &Table,
    mut column: Column,
    filling: &Filling,
) -> Result<(), Report> {
    check_column_count(table.columns.iter().filter(|column| !column.hidden).count() + 1)?;
    column.attnum = attnum(table.columns.len())?;
    if !matches!(filling, Filling::Constant(Datum::Null, _)) {
        DdlContext::of(session).refuse_used_rows(table)?;
    }
    let plan = alteration.plan(table.oid)?;
    match filling {
        Filling::Constant(value, violation) => {
            column.missing = value.clone();
            plan.refusal = plan.refusal.take().or_else(|| violation.clone());
            plan.not_nulls.extend((column.not_null && value.is_null()).then_some(column.attnum));
        }
        Filling::Each(value) => drop(plan.values.insert(column.attnum, value.clone())),
        Filling::Generated => plan.computed.extend([column.attnum]),
    }
    redefine(session, table.oid, |table, _| {
        table.columns.push(column.clone());
        Ok(Vec::new())
    })
    .await
}
