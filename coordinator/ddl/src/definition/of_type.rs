//! The columns that CREATE TABLE … OF takes from a composite type.

use binder::expr::type_name::named_type;
use catalog::objects::Column;
use common::composites::RowDefinition;
use common::error::{Report, SqlError};
use common::sqlstate::SqlState;
use syntax::ast::TypeName;
use syntax::table::create::ColumnDefinition;

use crate::definition::draft::TableDraft;
use crate::lookup::columns::attnum;
use crate::lookup::context::DdlContext;

impl TableDraft {
    /// Adds the columns of a composite type.
    pub(crate) fn add_type(&mut self, name: &TypeName, context: &DdlContext) -> Result<(), Report> {
        let of = composite_type(context, name)?;
        self.of_type = Some(of.oid);
        for (_, attribute) in of.visible() {
            self.columns.push(Column {
                domain: attribute.domain,
                collation: attribute.collation.or(attribute.ty.domain_collation()),
                ..Column::new(attnum(self.columns.len())?, &attribute.name, attribute.ty)
            });
        }
        Ok(())
    }

    /// Adds the constraints of a column that a type gave the table.
    pub(crate) fn add_options(
        &mut self,
        tree: &ColumnDefinition,
        table: &str,
        context: &DdlContext,
    ) -> Result<(), Report> {
        let name = tree.name.name.clone();
        let missing =
            || Report::new(SqlState::UNDEFINED_COLUMN, format!("column \"{name}\" does not exist"));
        let at = self.columns.iter().position(|column| column.name == name).ok_or_else(missing)?;
        let mut column = self.columns[at].clone();
        self.column_options(&mut column, tree, table, context)?;
        self.columns[at] = column;
        Ok(())
    }
}

/// The definition of a type that CREATE TYPE … AS made.
pub(crate) fn composite_type(
    context: &DdlContext,
    name: &TypeName,
) -> Result<&'static RowDefinition, Report> {
    let named = named_type(name, &context.settings).map_err(|e| e.report())?;
    let of = named
        .ty
        .row_definition()
        .filter(|of| named.ty.alias.is_none() && context.state.user_type(of.oid).is_some());
    of.ok_or_else(|| {
        Report::new(
            SqlState::WRONG_OBJECT_TYPE,
            format!("type {} is not a composite type", named.ty.plain_name()),
        )
    })
}
