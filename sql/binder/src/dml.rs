//! UPDATE, DELETE and MERGE, with the targets and RETURNING lists of all changes.

mod assignments;
mod insert;

use std::sync::Arc;

use common::sqlstate::SqlState;
use common::types::Scalar;
use syntax::ast::{self, Ident, visit};
use tree::keywords::MergeMatch;
use tree::{
    Body, Delete, FromItem, Item, ItemId, Merge, MergeAction, MergeClause, Returning, Target,
    Update,
};

use crate::context::{Binder, row_item};
use crate::error::{BindError, Result};
use crate::relations::{Named, relation_entry, relation_item};
use crate::schema::RelationInfo;
use crate::scope::{Entry, Environment, Scope};

/// The target of a change.
struct Changed {
    target: Target,
    info: Arc<RelationInfo>,
    entry: Entry,
}

impl Binder<'_> {
    fn target(&self, written: &ast::Target) -> Result<Changed> {
        let Named { reference, info } = self.relation(&written.relation)?;
        info.check_writable()?;
        let name = written.alias.as_ref().map_or(&info.name, |alias| &alias.name);
        let item = Item {
            aliases: written.alias.as_ref().map(|_| 0),
            ..relation_item(self.new_id(), name, &info)
        };
        // A view that is changed has those of its table.
        let entry = Entry { has_system_columns: true, ..relation_entry(item, Arc::clone(&info)) };
        Ok(Changed {
            target: Target { relation: reference, item: Arc::clone(&entry.item) },
            info,
            entry,
        })
    }

    /// The target, and FROM or USING beside it.
    fn joined_target(
        &self,
        written: &ast::Target,
        others: &[ast::FromItem],
        outer: &Environment<'_>,
    ) -> Result<(Changed, Vec<FromItem>, Scope)> {
        let changed = self.target(written)?;
        let (items, others) = self.sources(others, outer).map_err(|error| {
            let alias = written.alias.clone().map(|name| ast::Alias { name, columns: Vec::new() });
            let own = ast::Source {
                alias,
                ..ast::SourceKind::Relation(written.relation.clone(), None).into()
            };
            self.out_of_reach(&[own.into()], error)
        })?;
        let mut scope = Scope::from(changed.entry.clone());
        scope.append(others)?;
        Ok((changed, items, scope))
    }

    pub(crate) fn update(&self, written: &ast::Update, outer: &Environment<'_>) -> Result<Body> {
        let (Changed { target, info, .. }, from, scope) =
            self.joined_target(&written.target, &written.from, outer)?;
        let filter = self.filter(written.filter.as_ref(), &outer.with(&scope), "WHERE")?;
        let assignments = self.assignments(&info, &written.assignments, &outer.with(&scope))?;
        let returning = self.returning(&written.returning, &info, scope, outer)?;
        Ok(Body::Update(Box::new(Update { target, assignments, from, filter, returning })))
    }

    pub(crate) fn delete(&self, written: &ast::Delete, outer: &Environment<'_>) -> Result<Body> {
        let (Changed { target, info, .. }, using, scope) =
            self.joined_target(&written.target, &written.using, outer)?;
        let filter = self.filter(written.filter.as_ref(), &outer.with(&scope), "WHERE")?;
        let returning = self.returning(&written.returning, &info, scope, outer)?;
        Ok(Body::Delete(Box::new(Delete { target, using, filter, returning })))
    }

    pub(crate) fn merge(&self, written: &ast::Merge, outer: &Environment<'_>) -> Result<Body> {
        check_reachable(&written.clauses)?;
        let Changed { target, info, entry } = self.target(&written.target)?;
        let (source, others) = self.sources(std::slice::from_ref(&written.source), outer)?;
        if others.entries.iter().any(|other| other.item.name == entry.item.name) {
            let message = format!("name \"{}\" specified more than once", entry.item.name);
            return Err(BindError::new(SqlState::DUPLICATE_ALIAS, message)
                .with_detail("The name is used both as MERGE target table and data source."));
        }
        let (own, mut both) = (Scope::from(entry), others.clone());
        both.append(own.clone())?;
        let on = self.condition(&written.on, &outer.with(&both), "JOIN/ON")?;
        let clause = |clause: &ast::MergeClause| {
            let scope = match clause.when {
                MergeMatch::Matched => &both,
                MergeMatch::NotMatched => &others,
                MergeMatch::NotMatchedBySource => &own,
            };
            self.merge_clause(clause, &info, &outer.with(scope))
        };
        let clauses = written.clauses.iter().map(clause).collect::<Result<_>>()?;
        both.entries.push(Entry::new(row_item(
            ItemId::MERGE_ACTION,
            "",
            [("", Scalar::Text.into())],
        )));
        let returning = self.returning(&written.returning, &info, both, outer)?;
        Ok(Body::Merge(Box::new(Merge { target, source, on, clauses, returning })))
    }

    fn merge_clause(
        &self,
        written: &ast::MergeClause,
        info: &RelationInfo,
        env: &Environment<'_>,
    ) -> Result<MergeClause> {
        let condition = self.filter(written.condition.as_ref(), env, "WHEN")?;
        let action = match &written.action {
            ast::MergeAction::Nothing => MergeAction::Nothing,
            ast::MergeAction::Delete => MergeAction::Delete,
            ast::MergeAction::Update(list) => {
                MergeAction::Update(self.assignments(info, list, env)?)
            }
            ast::MergeAction::Insert { columns, overriding, values } => {
                let (columns, mut rows) =
                    self.inserted_values(info, columns, std::slice::from_ref(values), env)?;
                MergeAction::Insert {
                    columns,
                    overriding: *overriding,
                    values: rows.pop().unwrap_or_default(),
                }
            }
        };
        Ok(MergeClause { when: written.when, condition, action })
    }

    fn returning(
        &self,
        written: &ast::Returning,
        info: &Arc<RelationInfo>,
        mut scope: Scope,
        outer: &Environment<'_>,
    ) -> Result<Returning> {
        if written.is_empty() {
            return Ok(Returning::default());
        }
        let [old, new] = [("old", &written.old), ("new", &written.new)]
            .map(|name| self.version(name, written, info, &mut scope));
        let versions = [old?, new?];
        let mut outputs = self.select_list(written, &outer.with(&scope))?.outputs;
        if outputs.is_empty() {
            return Err(BindError::syntax("RETURNING must have at least one column"));
        }
        outputs.iter_mut().try_for_each(|output| self.settle(&mut output.value))?;
        Ok(Returning { outputs, versions })
    }

    /// Adds `old` or `new` to the scope, if the list names it. An item or a variable hides it.
    fn version(
        &self,
        (usual, alias): (&str, &Option<Ident>),
        list: &[ast::Output],
        info: &Arc<RelationInfo>,
        scope: &mut Scope,
    ) -> Result<Option<Arc<Item>>> {
        let name = alias.as_ref().map_or(usual, |alias| &alias.name);
        let of_it = |expr: &ast::Expr| match &expr.kind {
            ast::Kind::Column(it) | ast::Kind::Star(it) if it.0.first()?.name == name => {
                Some(it.clone())
            }
            _ => None,
        };
        let Some(used) = list.iter().find_map(|output| visit::find(&output.value, of_it)) else {
            return Ok(None);
        };
        if alias.is_none()
            && (scope.entry(None, name)?.is_some() || self.or_variable(None, &used.0)?.is_some())
        {
            return Ok(None);
        }
        let entry = relation_entry(relation_item(self.new_id(), name, info), Arc::clone(info));
        let item = Arc::clone(&entry.item);
        let entries = vec![Entry { needs_name: true, ..entry }];
        scope.append(Scope { entries, star: Vec::new() }).map(|()| Some(item))
    }
}

/// A clause after one of its kind that always holds is never reached.
fn check_reachable(clauses: &[ast::MergeClause]) -> Result<()> {
    for kind in [MergeMatch::Matched, MergeMatch::NotMatched, MergeMatch::NotMatchedBySource] {
        let of_kind: Vec<&ast::MergeClause> =
            clauses.iter().filter(|clause| clause.when == kind).collect();
        let always = of_kind.iter().position(|clause| clause.condition.is_none());
        if always.is_some_and(|at| at + 1 < of_kind.len()) {
            let message = "unreachable WHEN clause specified after unconditional WHEN clause";
            return Err(BindError::new(SqlState::SYNTAX_ERROR, message));
        }
    }
    Ok(())
}
