//! The actions on constraints, where they are about a NOT NULL constraint ([`schema::not_null`]).
//! Each comes down to SET NOT NULL, DROP NOT NULL, or a change of the name that the column stores.

use catalog::objects::Table;
use common::error::Report;
use executor::session::SessionState;
use schema::not_null;
use syntax::ast::Ident;
use syntax::table::TableAction;
use syntax::table::constraint::{Constraint, ConstraintKind};

use crate::change::proposal::redefine;
use crate::definition::draft::CheckDraft;
use crate::definition::table_builder::name_not_null;
use crate::lookup::columns::column_index;
use crate::table::alter_constraints::inherited_constraint;
use crate::table::alteration::Alteration;
use crate::table::{alter_check, alter_column};

/// Carries out an action if it is such a one, and answers whether it was.
pub(super) async fn action(
    alteration: &mut Alteration,
    session: &mut SessionState,
    action: &TableAction,
) -> Result<bool, Report> {
    let table = &*alteration.table(session)?;
    let (state, version) = (session.state(), session.settings.version());
    let named = |name: &Ident| not_null::named(&state, table, &name.name, version);
    let unvalidated = |name: &Ident| {
        not_null::column_of(table, table.checks.iter().find(|check| check.name == name.name)?)
    };
    let (column, is_not_null, name) = match action {
        TableAction::AddConstraint(added)
            if let ConstraintKind::ColumnNotNull(column) = &added.kind =>
        {
            let column = &table.columns[column_index(table, &column.name)?];
            if column.not_null {
                return Ok(true);
            }
            if added.attributes.is_not_valid {
                let draft =
                    unvalidated_draft(added, not_null::default_name(table, column), &column.name);
                return alter_check::add(alteration, session, draft).await.map(|()| true);
            }
            (column, Some(true), added.name.as_ref())
        }
        TableAction::ValidateConstraint(name)
            if let Some(column) = unvalidated(name).or_else(|| named(name)) =>
        {
            (column, Some(true), None)
        }
        TableAction::RenameConstraint { name, to } if let Some(column) = named(name) => {
            (column, None, Some(to))
        }
        TableAction::DropConstraint { name, .. } if let Some(column) = named(name) => {
            if not_null::inherited(&state, table, column).next().is_some() {
                return Err(inherited_constraint(table, &name.name));
            }
            (column, Some(false), None)
        }
        _ => return Ok(false),
    };
    match is_not_null {
        Some(true) => alter_column::set_not_null(alteration, session, &column.name).await?,
        Some(false) => alter_column::drop_not_null(alteration, session, &column.name).await?,
        None => {}
    }
    if let Some(name) = name {
        let rename = |table: &mut Table, _: &_| {
            name_not_null(table, &column.name, Some(name.name.clone())).map(|()| Vec::new())
        };
        redefine(session, table.oid, rename).await?;
    }
    Ok(true)
}

fn unvalidated_draft(added: &Constraint, default_name: String, column: &str) -> CheckDraft {
    let name = added.name.as_ref().map_or(default_name, |name| name.name.clone());
    let draft = CheckDraft::new(Some(name), not_null::condition(column), added.attributes);
    CheckDraft { not_valid: true, is_not_null: true, ..draft }
}
