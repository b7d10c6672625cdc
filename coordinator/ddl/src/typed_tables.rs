//! Tables of a composite type: CREATE TABLE … OF, ALTER TABLE … OF and NOT OF.

use catalog::objects::{Column, Inheritance, Table};
use common::composites::RowDefinition;
use common::datum::Datum;
use common::error::{Report, SqlError};
use common::ids::Oid;
use common::sqlstate::SqlState;
use executor::session::SessionState;
use schema::names::folded;
use sql::bind::type_name::named_type;
use sqlparser::ast::{ColumnDef, DataType};

use crate::DdlContext;
use crate::alter_table::redefine;
use crate::definition::{TableDraft, attnum};

/// The definition of a type that CREATE TYPE … AS made.
fn composite_type(around: &DdlContext, name: &DataType) -> Result<&'static RowDefinition, Report> {
    let named = named_type(name, &around.settings).map_err(|e| e.report())?;
    let of = named.ty.row_definition().filter(|of| named.ty.alias.is_none() && around.state.user_type(of.oid).is_some());
    of.ok_or_else(|| Report::new(SqlState::WRONG_OBJECT_TYPE, format!("type {} is not a composite type", named.ty.plain_name())))
}

impl TableDraft {
    /// Adds the columns of a composite type.
    pub(super) fn add_type(&mut self, name: &DataType, around: &DdlContext) -> Result<(), Report> {
        let of = composite_type(around, name)?;
        self.of_type = Some(of.oid);
        for (_, attribute) in of.visible() {
            self.columns.push(Column {
                attnum: attnum(self.columns.len())?,
                name: attribute.name.clone(),
                ty: attribute.ty,
                not_null: false,
                default: None,
                missing: Datum::Null,
                dropped: false,
                hidden: false,
                domain: attribute.domain,
                generated: None,
                collation: None,
                inheritance: Inheritance::default(),
            });
        }
        Ok(())
    }

    /// Adds the constraints of a column that a type gave the table.
    pub(super) fn add_options(&mut self, tree: &ColumnDef, table: &str, around: &DdlContext) -> Result<(), Report> {
        let name = folded(&tree.name);
        let missing = || Report::new(SqlState::UNDEFINED_COLUMN, format!("column \"{name}\" does not exist"));
        let at = self.columns.iter().position(|column| column.name == name).ok_or_else(missing)?;
        let mut column = self.columns[at].clone();
        for option in &tree.options {
            self.column_option(&mut column, option, table, around)?;
        }
        self.columns[at] = column;
        Ok(())
    }
}

/// Makes a table one of a type that has its columns, or one of none.
pub(super) async fn set(session: &mut SessionState, table: Oid, of: Option<&DataType>) -> Result<(), Report> {
    redefine(session, table, |table, around| {
        table.of_type = match of {
            None if table.of_type.is_none() => {
                return Err(Report::new(SqlState::WRONG_OBJECT_TYPE, format!("\"{}\" is not a typed table", table.name)));
            }
            None => None,
            Some(of) => {
                let of = composite_type(around, of)?;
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
                return refused(format!("table has column \"{}\" where type requires \"{}\"", column.name, wanted.name));
            }
            Some(column) if column.ty != wanted.ty || column.ty.alias != wanted.ty.alias => {
                return refused(format!("table \"{}\" has different type for column \"{}\"", table.name, wanted.name));
            }
            Some(_) => {}
        }
    }
    match columns.next() {
        Some(column) => refused(format!("table has extra column \"{}\"", column.name)),
        None => Ok(()),
    }
}
