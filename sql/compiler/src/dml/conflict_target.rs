//! Resolves the target of ON CONFLICT to a unique key.

use binder::schema::{RelationInfo, UniqueKey};
use common::definitions::Stored;
use common::ids::Oid;
use common::sqlstate::SqlState;
use datafusion::logical_expr::{Expr, lit};
use tree::{Arbiter, Expr as Tree, Kind};

use crate::context::Compiler;
use crate::context::environment::Environment;
use crate::context::scope::Scope;
use crate::dml::implication::implies;
use crate::dml::target::column_index;
use crate::error::{CompileError, Result};

/// What a target asks of a key.
struct KeyRequirement {
    /// Sorted, each once.
    attnums: Vec<i16>,
    expressions: Vec<Expr>,
    condition: Expr,
}

impl Compiler<'_> {
    /// The unique key that ON CONFLICT names.
    pub(crate) fn arbiter(
        &self,
        info: &RelationInfo,
        target: &Arbiter,
        table: &Scope,
    ) -> Result<Oid> {
        let (elements, condition) = match target {
            Arbiter::Constraint(wanted) => {
                return info
                    .unique_keys
                    .iter()
                    .find(|k| k.name == *wanted)
                    .map(|k| k.oid)
                    .ok_or_else(|| {
                        let message = format!(
                            "constraint \"{wanted}\" for table \"{}\" does not exist",
                            info.name
                        );
                        CompileError::new(SqlState::UNDEFINED_OBJECT, message)
                    });
            }
            Arbiter::Inferred { elements, predicate, .. } => (elements, predicate.as_deref()),
        };
        let wanted = self.wanted(info, elements, condition, table)?;
        // Of several keys, the one that covers the rows of the others finds all their conflicts.
        let mut widest: Option<(Oid, Expr)> = None;
        for key in &info.unique_keys {
            if !self.fits(key, &wanted, table)? {
                continue;
            }
            let Some(predicate) = &key.predicate else { return Ok(key.oid) };
            let predicate = self.of_stored(predicate, table)?;
            if implies(&wanted.condition, &predicate)
                && widest.as_ref().is_none_or(|(_, other)| implies(other, &predicate))
            {
                widest = Some((key.oid, predicate));
            }
        }
        if let Some((key, _)) = widest {
            return Ok(key);
        }
        let message =
            "there is no unique or exclusion constraint matching the ON CONFLICT specification";
        Err(CompileError::new(SqlState::INVALID_COLUMN_REFERENCE, message))
    }

    fn wanted(
        &self,
        info: &RelationInfo,
        elements: &[Tree],
        condition: Option<&Tree>,
        table: &Scope,
    ) -> Result<KeyRequirement> {
        let (mut attnums, mut expressions) = (Vec::new(), Vec::new());
        for element in elements {
            match element.kind {
                Kind::Column(it) if it.number > 0 => {
                    attnums.push(info.columns[column_index(info, it.number)?].attnum)
                }
                _ => expressions.push(self.of_row(element, table)?),
            }
        }
        attnums.sort_unstable();
        attnums.dedup();
        let condition = condition.map(|condition| self.of_row(condition, table)).transpose()?;
        Ok(KeyRequirement {
            attnums,
            expressions,
            condition: condition.unwrap_or_else(|| lit(true)),
        })
    }

    fn of_row(&self, tree: &Tree, table: &Scope) -> Result<Expr> {
        Ok(self
            .expression(tree, &Environment::new(table, None, None, "ON CONFLICT expressions"))?
            .expr)
    }

    fn of_stored(&self, stored: &Stored, table: &Scope) -> Result<Expr> {
        Ok(self.stored(stored, table.tables[0].clone(), None, "ON CONFLICT expressions")?.expr)
    }

    /// Whether a key has just these columns and expressions.
    fn fits(&self, key: &UniqueKey, wanted: &KeyRequirement, table: &Scope) -> Result<bool> {
        let mut attnums: Vec<i16> =
            key.attnums.iter().copied().filter(|attnum| *attnum > 0).collect();
        attnums.sort_unstable();
        attnums.dedup();
        if attnums != wanted.attnums || key.expressions.is_empty() != wanted.expressions.is_empty()
        {
            return Ok(false);
        }
        let expressions = key
            .expressions
            .iter()
            .map(|it| self.of_stored(it, table))
            .collect::<Result<Vec<Expr>>>()?;
        Ok(expressions.iter().all(|e| wanted.expressions.contains(e))
            && wanted.expressions.iter().all(|e| expressions.contains(e)))
    }
}
