//! ALTER TABLE … OF and NOT OF.

use catalog::objects::Table;
use common::composites::RowDefinition;
use common::error::Report;
use common::ids::Oid;
use common::sqlstate::SqlState;
use executor::session::SessionState;
use syntax::ast::TypeName;

use crate::change::proposal::redefine;
use crate::definition::of_type::composite_type;

/// Makes a table one of a type that has its columns, or one of none.
pub(super) async fn set(
    session: &mut SessionState,
    table: Oid,
    of: Option<&TypeName>,
) -> Result<(), Report> {
    redefine(session, table, |table, context| {
        table.of_type = match of {
            None if table.of_type.is_none() => {
                return Err(Report::new(
                    SqlState::WRONG_OBJECT_TYPE,
                    format!("\"{}\" is not a typed table", table.name),
                ));
            }
            None => None,
            Some(of) => {
                let of = composite_type(context, of)?;
                if !table.parents.is_empty() {
                    let message = "typed tables cannot inherit";
                    return Err(Report::new(SqlState::WRONG_OBJECT_TYPE, message));
                }
                check_columns(table, of)?;
                Some(of.oid)
            }
        };
        Ok(Vec::new())
    })
    .await
}

/// 42804 for columns that are not the type's.
fn check_columns(table: &Table, of: &RowDefinition) -> Result<(), Report> {
    let refused = |message: String| Err(Report::new(SqlState::DATATYPE_MISMATCH, message));
    let mut columns = table.visible_columns();
    for (_, wanted) in of.visible() {
        match columns.next() {
            None => return refused(format!("table is missing column \"{}\"", wanted.name)),
            Some(column) if column.name != wanted.name => {
                return refused(format!(
                    "table has column \"{}\" where type requires \"{}\"",
                    column.name, wanted.name
                ));
            }
            Some(column)
                if (column.ty, column.ty.alias, column.collation)
                    != (wanted.ty, wanted.ty.alias, wanted.collation) =>
            {
                return refused(format!(
                    "table \"{}\" has different type for column \"{}\"",
                    table.name, wanted.name
                ));
            }
            Some(_) => {}
        }
    }
    match columns.next() {
        Some(column) => refused(format!("table has extra column \"{}\"", column.name)),
        None => Ok(()),
    }
}
