//! The stage after parsing: expands what a rewrite has deferred, and rejects what only the tree
//! shows to be invalid.
//!
//! It applies to `sqlparser`'s trees, so it also looks for those inside our own statements.

use common::error::Report;
use sqlparser::ast::{Visit, VisitMut};
use sqlparser::tokenizer::Location;

use crate::parse::expand::expand;
use crate::statement::alter_table::TableAction;
use crate::statement::cursor::CursorStatement;
use crate::statement::object::ObjectStatement;
use crate::statement::policy::PolicyStatement;
use crate::statement::publication::Object;
use crate::statement::role::RoleStatement;
use crate::statement::routine::RoutineStatement;
use crate::statement::statistics::StatisticsStatement;
use crate::statement::trigger::TriggerStatement;
use crate::validate::other_dialects;
use crate::validate::reserved_names::refuse_reserved_names;

/// Finishes the trees of one statement.
pub(super) struct Finisher<'a> {
    pub(super) source: &'a str,
    /// Where the statement starts in the source.
    pub(super) start: Location,
}

impl Finisher<'_> {
    pub(super) fn tree(&self, tree: &mut (impl Visit + VisitMut)) -> Result<(), Report> {
        expand(tree)?;
        other_dialects::refuse(tree, self.start, self.source)?;
        refuse_reserved_names(tree, self.source)
    }

    pub(super) fn cursor(&self, statement: &mut CursorStatement) -> Result<(), Report> {
        match statement {
            CursorStatement::Declare(declare) => self.tree(&mut declare.query),
            CursorStatement::Fetch { .. } | CursorStatement::Close(_) => Ok(()),
        }
    }

    pub(super) fn routine(&self, statement: &mut RoutineStatement) -> Result<(), Report> {
        match statement {
            RoutineStatement::Call(call) => self.tree(call),
            RoutineStatement::Create(create) => create
                .arguments
                .iter_mut()
                .try_for_each(|argument| self.tree(&mut argument.default)),
            _ => Ok(()),
        }
    }

    pub(super) fn object(&self, statement: &mut ObjectStatement) -> Result<(), Report> {
        match statement {
            ObjectStatement::AlterTable(alter) => {
                alter.actions.iter_mut().try_for_each(|action| match action {
                    TableAction::Plain(operation) => self.tree(operation),
                    TableAction::SetType { using, .. } => self.tree(using),
                    TableAction::AttachPartition { bound, .. } => self.tree(bound),
                    _ => Ok(()),
                })
            }
            ObjectStatement::Trigger(TriggerStatement::Create(create)) => {
                self.tree(&mut create.condition)
            }
            ObjectStatement::Role(role) => match role.as_mut() {
                RoleStatement::Policy(
                    PolicyStatement::Create { clauses, .. }
                    | PolicyStatement::Alter { clauses, .. },
                ) => {
                    self.tree(&mut clauses.using)?;
                    self.tree(&mut clauses.check)
                }
                _ => Ok(()),
            },
            ObjectStatement::Publication(publication) => {
                publication.objects.iter_mut().try_for_each(|object| match object {
                    Object::Table { filter, .. } => self.tree(filter),
                    Object::Schema(_) => Ok(()),
                })
            }
            ObjectStatement::Statistics(statistics) => match statistics.as_mut() {
                StatisticsStatement::Create { columns, .. } => self.tree(columns),
                _ => Ok(()),
            },
            _ => Ok(()),
        }
    }
}
