//! Resolving the COLLATE clause of a column.

use binder::expr::collation::named_collation;
use common::collations::{Collation, DEFAULT};
use common::error::{Report, SqlError};
use common::sqlstate::SqlState;
use syntax::ast::ObjectName;

/// The collation of a column that COLLATE names; 42804 for a type without.
pub(crate) fn column_collation(
    name: &ObjectName,
    ty: common::types::SqlType,
    settings: &functions::context::SessionSettings,
) -> Result<Option<Collation>, Report> {
    let collation = named_collation(name, settings).map_err(|e| e.report())?;
    if !functions::collation::is_collatable(ty) {
        let message = format!("collations are not supported by type {}", ty.plain_name());
        return Err(Report::new(SqlState::DATATYPE_MISMATCH, message));
    }
    Ok(Some(collation).filter(|collation| collation.definition().oid != DEFAULT))
}
