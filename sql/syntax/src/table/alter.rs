//! ALTER TABLE, and ALTER VIEW, INDEX, SEQUENCE and MATERIALIZED VIEW, which say the same of other
//! relations: a name, and any number of actions. Whether a relation has an action is known to
//! whoever carries it out.

use crate::clause::object_kind::ObjectKind;
use crate::clause::options::with_parameters;
use crate::clause::role_name::role_name;
use crate::parser::{Parsed, Parser};
use crate::table::action::{TableAction, TriggerChoice, TriggerState};
use crate::table::alter_column::column_action;
use crate::table::constraint::{attributes, begins_table_constraint, table_constraint};
use crate::table::create::column;
use crate::table::partition_clause::{partition_bound, partition_by, split_values};
use crate::table::storage_hints::{foreign_options, storage};

/// What follows the name of the relation.
pub(crate) fn actions(parser: &mut Parser<'_>, kind: ObjectKind) -> Parsed<Vec<TableAction>> {
    alone(parser, kind)?.map_or_else(|| parser.list(action), |action| Ok(vec![action]))
}

/// Actions that stand beside no others.
fn alone(parser: &mut Parser<'_>, kind: ObjectKind) -> Parsed<Option<TableAction>> {
    Ok(Some(if parser.take("rename") {
        rename(parser)?
    } else if parser.take("set schema") {
        TableAction::SetSchema(parser.name()?)
    } else if parser.clause("attach partition")? {
        let partition = parser.qualified_name()?;
        let bound = (kind != ObjectKind::Index).then(|| partition_bound(parser)).transpose()?;
        TableAction::AttachPartition { partition, bound }
    } else if parser.clause("detach partition")? {
        let partition = parser.qualified_name()?;
        // The table is locked for a moment in any case.
        let finalize = !parser.take("concurrently") && parser.take("finalize");
        TableAction::DetachPartition { partition, finalize }
    } else if let Some(splits) = parser.choice(&[("split at", true), ("merge at", false)]) {
        TableAction::SplitOrMerge { splits, bounds: split_values(parser)? }
    } else if parser.is("partition by") {
        TableAction::PartitionBy {
            clause: partition_by(parser)?,
            options: with_parameters(parser)?
                .iter()
                .map(|it| (it.name.clone(), Some(it.text())))
                .collect(),
        }
    } else {
        return Ok(None);
    }))
}

fn rename(parser: &mut Parser<'_>) -> Parsed<TableAction> {
    if parser.take("to") {
        return parser.name().map(TableAction::Rename);
    }
    let is_constraint = !parser.take("column") && parser.take("constraint");
    let name = parser.name()?;
    parser.expect("to")?;
    let to = parser.name()?;
    Ok(match is_constraint {
        true => TableAction::RenameConstraint { name, to },
        false => TableAction::RenameColumn { column: name, to },
    })
}

/// An action that may stand beside others.
fn action(parser: &mut Parser<'_>) -> Parsed<TableAction> {
    Ok(if parser.take("add") {
        add(parser)?
    } else if parser.take("drop") {
        let is_constraint = !parser.take("column") && parser.take("constraint");
        let (if_exists, name, cascade) =
            (parser.take("if exists"), parser.name()?, parser.cascades());
        match is_constraint {
            true => TableAction::DropConstraint { name, if_exists, cascade },
            false => TableAction::DropColumn { column: name, if_exists, cascade },
        }
    } else if parser.clause("validate constraint")? {
        TableAction::ValidateConstraint(parser.name()?)
    } else if parser.take("alter constraint") {
        let name = parser.name()?;
        TableAction::AlterConstraint { name, attributes: attributes(parser, "ALTER CONSTRAINT")? }
    } else if parser.take("alter") {
        column_action(parser)?
    } else if parser.clause("owner to")? {
        TableAction::OwnerTo(role_name(parser)?)
    } else if let Some(inherits) = parser.choice(&[("inherit", true), ("no inherit", false)]) {
        TableAction::Inherit { parent: parser.qualified_name()?, inherits }
    } else if parser.clause("not of")? {
        TableAction::Of(None)
    } else if parser.take("of") {
        TableAction::Of(Some(parser.qualified_name()?))
    } else if parser.take("options") {
        foreign_options(parser).map(|()| TableAction::ForeignOptions("OPTIONS"))?
    } else if matches!(parser.text(0), "enable" | "disable" | "force" | "no") {
        switch(parser)?
    } else {
        storage(parser)?
    })
}

fn add(parser: &mut Parser<'_>) -> Parsed<TableAction> {
    if !parser.take("column") && begins_table_constraint(parser) {
        return Ok(TableAction::AddConstraint(Box::new(table_constraint(parser)?)));
    }
    let if_not_exists = parser.if_not_exists()?;
    Ok(TableAction::AddColumn { if_not_exists, column: Box::new(column(parser)?) })
}

/// What is turned on or off: triggers, rules, row security.
fn switch(parser: &mut Parser<'_>) -> Parsed<TableAction> {
    let Some(enables) = parser.choice(&[("enable", true), ("disable", false)]) else {
        let forces = parser.one_of(&[("force", true), ("no force", false)])?;
        parser.expect("row level security")?;
        return Ok(TableAction::RowSecurity { enables: None, forces: Some(forces) });
    };
    if parser.clause("row level security")? {
        return Ok(TableAction::RowSecurity { enables: Some(enables), forces: None });
    }
    let state = trigger_state(parser, enables);
    if parser.one_of(&[("rule", true), ("trigger", false)])? {
        return parser.name().map(|name| TableAction::Rule { name, state });
    }
    let which = match matches!(state, TriggerState::Enabled | TriggerState::Disabled) {
        true if parser.take("all") => TriggerChoice::All,
        true if parser.take("user") => TriggerChoice::User,
        _ => TriggerChoice::Named(parser.name()?),
    };
    Ok(TableAction::Triggers { which, state })
}

/// What follows ENABLE or DISABLE.
pub(crate) fn trigger_state(parser: &mut Parser<'_>, enables: bool) -> TriggerState {
    match enables {
        false => TriggerState::Disabled,
        true if parser.take("always") => TriggerState::Always,
        true if parser.take("replica") => TriggerState::Replica,
        true => TriggerState::Enabled,
    }
}
