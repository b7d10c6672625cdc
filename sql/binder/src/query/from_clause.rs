//! FROM: its sources and joins.

use std::collections::HashSet;
use std::sync::Arc;

use common::sqlstate::SqlState;
use common::types::Scalar;
use common::user_types::extensions::Extension;
use syntax::ast::{self, Ident, OperatorName, RelationName};
use tree::keywords::JoinKind;
use tree::{
    Call, CastKind, FromItem, Function, Item, Join, JoinCondition, Merged, Sample, Source,
    SourceKind, Span,
};

use crate::context::{Binder, row_item};
use crate::error::{BindError, Result, cannot_sample};
use crate::scope::{Entry, Environment, Scope, Visible, aliased};

const SYSTEM_ROWS: Extension = Extension::TsmSystemRows;

/// What the sources of a FROM clause can name.
#[derive(Clone, Copy)]
struct Around<'e> {
    /// The queries around theirs.
    outer: &'e Environment<'e>,
    /// Those, and what stands left of the source.
    lateral: &'e Environment<'e>,
}

impl Binder<'_> {
    pub(crate) fn sources(
        &self,
        written: &[ast::FromItem],
        outer: &Environment<'_>,
    ) -> Result<(Vec<FromItem>, Scope)> {
        let (mut items, mut scope) = (Vec::with_capacity(written.len()), Scope::default());
        for item in written {
            let bound = self.joins(item, Around { outer, lateral: &outer.with(&scope) });
            let (item, own) = bound.map_err(|error| self.out_of_reach(written, error))?;
            scope.append(own)?;
            items.push(item);
        }
        Ok((items, scope))
    }

    fn joins(&self, written: &ast::FromItem, around: Around<'_>) -> Result<(FromItem, Scope)> {
        // Unlike in PostgreSQL, one lateral source lets all of its join see what precedes the join.
        let outer = if written.sources().any(is_lateral) { around.lateral } else { around.outer };
        let around = if is_lateral(&written.first) { around } else { Around { outer, ..around } };
        let (first, mut scope) = self.source(&written.first, around)?;
        let mut joins = Vec::with_capacity(written.joins.len());
        for ast::Join { kind, right, condition } in &written.joins {
            let (right, other) =
                self.source(right, Around { lateral: &around.lateral.with(&scope), ..around })?;
            let condition = match condition {
                ast::JoinCondition::Cross => scope.append(other).map(|()| JoinCondition::Cross)?,
                ast::JoinCondition::On(condition) => {
                    scope.append(other)?;
                    JoinCondition::On(self.condition(condition, &outer.with(&scope), "JOIN/ON")?)
                }
                ast::JoinCondition::Using(names, alias) => {
                    let names: Vec<String> = names.iter().map(|it| it.name.clone()).collect();
                    self.using(&mut scope, other, *kind, &names, alias.as_ref())?
                }
                ast::JoinCondition::Natural => {
                    let names = common_names(&scope, &other);
                    self.using(&mut scope, other, *kind, &names, None)?
                }
            };
            joins.push(Join { kind: *kind, right, condition });
        }
        Ok((FromItem { first, joins }, scope))
    }

    /// USING. It adds the right side to the scope, where the merged columns then come first.
    fn using(
        &self,
        scope: &mut Scope,
        right: Scope,
        kind: JoinKind,
        names: &[String],
        alias: Option<&Ident>,
    ) -> Result<JoinCondition> {
        let (mut merged, mut unchanged) = (Vec::new(), Vec::new());
        for (at, name) in names.iter().enumerate() {
            if names[..at].contains(name) {
                let message =
                    format!("column name \"{name}\" appears more than once in USING clause");
                return Err(BindError::new(SqlState::DUPLICATE_COLUMN, message));
            }
            let sides = [side(scope, name, "left")?, side(&right, name, "right")?];
            let column = self.merged(sides, kind)?;
            unchanged.push(sides.into_iter().find(|side| side.value() == column.value).cloned());
            merged.push(column);
        }
        let columns = names.iter().zip(&merged).map(|(name, it)| (name, it.value.ty));
        let item = Arc::new(self.item(alias.map_or("", |alias| &alias.name), columns.collect())?);
        scope.append(right)?;
        scope.append(Scope::qualified(Entry::new(Arc::clone(&item))))?;
        scope.star.retain(|column| !names.iter().any(|name| name == column.name()));
        let shown = unchanged.into_iter().enumerate();
        scope.star.splice(
            ..0,
            shown.map(|(at, side)| side.unwrap_or_else(|| Visible(Arc::clone(&item), at))),
        );
        Ok(JoinCondition::Using(item, merged))
    }

    fn merged(&self, sides: [&Visible; 2], kind: JoinKind) -> Result<Merged> {
        let both = sides.map(Visible::value);
        let ty = self.common_type(both.iter().map(|side| (side.ty, Span::NONE)), "JOIN/USING")?;
        let condition = self.operator(&OperatorName::bare("="), both.to_vec())?;
        let value = match (kind, both) {
            (JoinKind::Full, both) => self.built_in_call(
                "coalesce",
                Call::new(Function::BuiltIn("coalesce".to_owned()), both.into()),
            )?,
            // Equal values may look different: the side that has the type already shows.
            (JoinKind::Inner, [left, right]) if left.ty != ty && right.ty == ty => right,
            (JoinKind::Right, [_, side]) | (_, [side, _]) => side,
        };
        let value = self.cast(value, ty, CastKind::Implicit)?;
        Ok(Merged { sides: sides.map(Visible::reference), condition, value })
    }

    fn source(&self, written: &ast::Source, around: Around<'_>) -> Result<(Source, Scope)> {
        let (alias, is_lateral) = (written.alias.as_ref(), is_lateral(written));
        let env = if is_lateral { around.lateral } else { around.outer };
        // A source whose own item no name reaches.
        let nameless = |kind| Source {
            kind,
            item: Arc::new(row_item::<String>(self.new_id(), "", [])),
            is_lateral,
        };
        let (kind, entry) = match &written.kind {
            ast::SourceKind::Relation(relation, _)
                if let Some(rows) = self.changed_rows(&relation.name) =>
            {
                return Ok((nameless(SourceKind::ChangedRows), rows));
            }
            ast::SourceKind::Relation(relation, sample) => {
                let (mut kind, entry) = self.named(relation, alias, env)?;
                match (&mut kind, sample) {
                    (_, None) => {}
                    (SourceKind::Relation(_, own), Some(sample)) => {
                        *own = Some(Box::new(self.sample(sample, env)?))
                    }
                    _ => return Err(cannot_sample()),
                }
                (kind, entry)
            }
            ast::SourceKind::Subquery(query) => {
                let query = self.subquery(query, env)?;
                let item = aliased(self.item("", query.columns())?, alias)?;
                (SourceKind::Subquery(query), Entry::new(item))
            }
            ast::SourceKind::Joined(item) => {
                let (item, scope) = self.joins(item, around)?;
                if alias.is_none() {
                    return Ok((nameless(SourceKind::Joined(Box::new(item), None)), scope));
                }
                let own = self
                    .item("", scope.star.iter().map(|it| (it.name(), it.value().ty)).collect())?;
                let shown = scope.star.iter().map(Visible::reference).collect();
                (SourceKind::Joined(Box::new(item), Some(shown)), Entry::new(aliased(own, alias)?))
            }
            ast::SourceKind::Functions { calls, with_ordinality, .. } => {
                self.function_item(calls, *with_ordinality, alias, env)?
            }
        };
        Ok((Source { kind, item: Arc::clone(&entry.item), is_lateral }, entry.into()))
    }

    /// A WITH query, rows of the program around the statement, or a relation.
    fn named(
        &self,
        relation: &RelationName,
        alias: Option<&ast::Alias>,
        env: &Environment<'_>,
    ) -> Result<(SourceKind, Entry)> {
        let name = relation.name.single().map(|only| &*only.name);
        if let Some(cte) = name.and_then(|name| env.cte(name)) {
            if cte.is_silent {
                let message =
                    format!("WITH query \"{}\" does not have a RETURNING clause", cte.item.name);
                return Err(BindError::new(SqlState::FEATURE_NOT_SUPPORTED, message));
            }
            let item = Item { id: self.new_id(), aliases: None, ..Item::clone(&cte.item) };
            return Ok((
                SourceKind::Cte(cte.item.id),
                Entry { hidden: cte.hidden, ..Entry::new(aliased(item, alias)?) },
            ));
        }
        if let Some(name) = name.filter(|name| crate::incremental::of_stored(name).is_none())
            && let Some(row) = self.names.and_then(|names| names.rows(name))
        {
            let columns = row.definition().visible().map(|(_, field)| (&field.name, field.ty));
            let item = aliased(self.item(name, columns.collect())?, alias)?;
            return Ok((
                SourceKind::Given(name.to_owned()),
                Entry { row_type: Some(row), ..Entry::new(item) },
            ));
        }
        let found = self.relation(relation)?;
        Ok((SourceKind::Relation(found.reference, None), self.relation_in_from(found, alias)?))
    }

    fn sample(
        &self,
        ast::Sample { method, arguments, seed }: &ast::Sample,
        env: &Environment<'_>,
    ) -> Result<Sample> {
        let is_counted = match method.parts().as_slice() {
            [name] if name == "system_rows" => self.settings.types.schema_of(SYSTEM_ROWS).is_some(),
            [schema, name] => {
                name == "system_rows" && self.settings.is_schema_of(schema, SYSTEM_ROWS)
            }
            _ => false,
        };
        let method = method.dotted();
        let method = method.strip_prefix("pg_catalog.").unwrap_or(&method);
        if !is_counted && !matches!(method, "bernoulli" | "system") {
            let message = format!("tablesample method {method} does not exist");
            return Err(BindError::new(SqlState::UNDEFINED_OBJECT, message));
        }
        let [percent] = arguments.as_slice() else {
            let message =
                format!("tablesample method {method} requires 1 argument, not {}", arguments.len());
            return Err(BindError::new(SqlState::INVALID_TABLESAMPLE_ARGUMENT, message));
        };
        if is_counted && seed.is_some() {
            let message = format!("tablesample method {method} does not support REPEATABLE");
            return Err(BindError::new(SqlState::FEATURE_NOT_SUPPORTED, message));
        }
        let ty = if is_counted { Scalar::Int8 } else { Scalar::Float4 };
        let percent = self.clause_argument(percent, env, ty, "TABLESAMPLE")?;
        let seed =
            seed.as_ref().map(|it| self.clause_argument(it, env, Scalar::Float8, "REPEATABLE"));
        Ok(Sample {
            is_by_blocks: method == "system",
            percent,
            seed: seed.transpose()?,
            is_counted,
        })
    }
}

fn is_lateral(source: &ast::Source) -> bool {
    match &source.kind {
        ast::SourceKind::Joined(item) => item.sources().any(is_lateral),
        ast::SourceKind::Functions { .. } => true,
        _ => source.is_lateral,
    }
}

/// The columns that a NATURAL JOIN compares.
fn common_names(left: &Scope, right: &Scope) -> Vec<String> {
    let mut others: HashSet<&str> = right.star.iter().map(Visible::name).collect();
    left.star
        .iter()
        .map(Visible::name)
        .filter(|name| others.remove(name))
        .map(str::to_owned)
        .collect()
}

/// The column of USING on one side.
fn side<'s>(scope: &'s Scope, name: &str, side: &str) -> Result<&'s Visible> {
    let column = scope.listed(name).map_err(|_| {
        let message =
            format!("common column name \"{name}\" appears more than once in {side} table");
        BindError::new(SqlState::AMBIGUOUS_COLUMN, message)
    })?;
    column.ok_or_else(|| {
        let message =
            format!("column \"{name}\" specified in USING clause does not exist in {side} table");
        BindError::new(SqlState::UNDEFINED_COLUMN, message)
    })
}
