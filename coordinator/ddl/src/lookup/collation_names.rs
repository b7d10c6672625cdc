//! Resolving the COLLATE clause of a column, and the collations that a key may have.

use binder::expr::collation::named_collation;
use common::collations::Collation;
use common::error::{ErrorKind, Report, SqlError};
use common::ids::Oid;
use common::sqlstate::SqlState;
use sqlparser::ast::ObjectName;

/// The database's collation, which is not kept.
const DEFAULT: Oid = Oid(100);

/// The collation of a column that COLLATE names; 42804 for a type without.
pub(crate) fn column_collation(
    name: &ObjectName,
    ty: common::types::SqlType,
    settings: &functions::context::SessionSettings,
) -> Result<Option<Collation>, Report> {
    let collation = named_collation(name, settings).map_err(|e| e.report())?;
    if !functions::collation::is_collatable(ty) {
        let message = format!("collations are not supported by type {}", ty.plain_name());
        return Err(
            Report::new(SqlState::DATATYPE_MISMATCH, message).with_kind(ErrorKind::NotCollatable)
        );
    }
    Ok(Some(collation).filter(|collation| collation.definition().oid != DEFAULT))
}

/// Keys are compared by bytes: they cannot be over texts of which different ones are equal.
pub(crate) fn refuse_loose_key(collation: Option<Collation>) -> Result<(), Report> {
    match collation {
        Some(collation) if !collation.definition().compares_bytes() => {
            Err(Report::unsupported("a unique key over a column with a nondeterministic collation"))
        }
        _ => Ok(()),
    }
}
