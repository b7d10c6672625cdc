//! What ALTER TABLE ONLY may do to a table that has children or partitions.
//!
//! A query of the table also reads their rows. So ONLY must not let the columns of the tables
//! differ, nor give the table a constraint that these rows need not satisfy. There are two
//! exceptions, as in PostgreSQL: NOT NULL of a table that is not partitioned, and the keys of a
//! partitioned table, which a dump adds to each partition by itself.

use catalog::objects::Table;
use catalog::state::CatalogState;
use common::error::Report;
use common::sqlstate::SqlState;

use crate::table::alteration::invalid;

/// A change that propagates to the tables that inherit from its table.
#[derive(Clone, Copy)]
pub(super) enum Propagated<'a> {
    /// One that ONLY may always confine to the table, such as a default.
    Optional,
    AddColumn,
    DropColumn,
    RenameColumn(&'a str),
    SetType(&'a str),
    DropExpression,
    SetNotNull(&'a str),
    DropNotNull,
    AddCheck,
    DropCheck,
    RenameCheck(&'a str),
    ValidateCheck,
    /// It has the name of the referenced table.
    AddForeignKey(&'a str),
}

/// Refuses a change that cannot apply to a table alone.
pub(super) fn check(
    state: &CatalogState,
    table: &Table,
    change: Propagated<'_>,
) -> Result<(), Report> {
    let is_partitioned = table.is_declaratively_partitioned();
    let with_hint = |error: Report| error.with_hint("Do not specify the ONLY keyword.");
    let of_partitioned = |what: &str| {
        with_hint(invalid(format!(
            "cannot {what} from only the partitioned table when partitions exist"
        )))
    };
    let check_everywhere = || invalid("constraint must be added to child tables too");
    Err(match change {
        Propagated::AddForeignKey(referenced) if is_partitioned => Report::new(
            SqlState::WRONG_OBJECT_TYPE,
            format!(
                "cannot use ONLY for foreign key on partitioned table \"{}\" referencing \
                 relation \"{referenced}\"",
                table.name
            ),
        ),
        _ if state.children(table.oid).next().is_none() => return Ok(()),
        Propagated::AddColumn => invalid("column must be added to child tables too"),
        Propagated::RenameColumn(name) => {
            invalid(format!("inherited column \"{name}\" must be renamed in child tables too"))
        }
        Propagated::SetType(name) => invalid(format!(
            "type of inherited column \"{name}\" must be changed in child tables too"
        )),
        Propagated::DropExpression => Report::new(
            SqlState::FEATURE_NOT_SUPPORTED,
            "ALTER TABLE / DROP EXPRESSION must be applied to child tables too",
        ),
        Propagated::AddCheck => check_everywhere(),
        Propagated::RenameCheck(name) => {
            invalid(format!("inherited constraint \"{name}\" must be renamed in child tables too"))
        }
        Propagated::ValidateCheck => invalid("constraint must be validated on child tables too"),
        _ if !is_partitioned => return Ok(()),
        Propagated::DropColumn => of_partitioned("drop column"),
        Propagated::DropNotNull | Propagated::DropCheck => of_partitioned("remove constraint"),
        Propagated::SetNotNull(name) => {
            let partitions = state.descendants(table.oid);
            let is_nullable = |it: &Table| it.column_named(name).is_some_and(|it| !it.not_null);
            let Some(nullable) = partitions.iter().find(|it| is_nullable(it)) else {
                return Ok(());
            };
            with_hint(check_everywhere().with_detail(format!(
                "Column \"{name}\" of relation \"{}\" is not already NOT NULL.",
                nullable.name
            )))
        }
        Propagated::Optional | Propagated::AddForeignKey(_) => return Ok(()),
    })
}
