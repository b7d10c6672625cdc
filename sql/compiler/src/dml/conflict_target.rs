//! Resolves the target of ON CONFLICT to a unique key.

use binder::schema::{RelationInfo, RelationKind, UniqueKey};
use common::collations::Collation;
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
    /// The elements that name a collation.
    collated: Vec<(Element, Collation)>,
    condition: Expr,
}

/// A part of a key.
#[derive(PartialEq)]
enum Element {
    Column(i16),
    Computed(Box<Expr>),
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
                // A view has the keys of its table, but no constraints.
                return info
                    .unique_keys
                    .iter()
                    .find(|k| k.name == *wanted && info.kind != RelationKind::View)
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
        let (mut attnums, mut expressions, mut collated) = (Vec::new(), Vec::new(), Vec::new());
        for written in elements {
            let (value, collation) = match &written.kind {
                Kind::Collate(value, collation) => (&**value, Some(*collation)),
                _ => (written, None),
            };
            let element = match value.kind {
                Kind::Column(it) if it.number > 0 => {
                    Element::Column(info.columns[column_index(info, it.number)?].attnum)
                }
                _ => Element::Computed(Box::new(self.of_row(value, table)?)),
            };
            match &element {
                Element::Column(attnum) => attnums.push(*attnum),
                Element::Computed(expression) => expressions.push(Expr::clone(expression)),
            }
            collated.extend(collation.map(|collation| (element, collation)));
        }
        attnums.sort_unstable();
        attnums.dedup();
        let condition = condition.map(|condition| self.of_row(condition, table)).transpose()?;
        Ok(KeyRequirement {
            attnums,
            expressions,
            collated,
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
            && wanted.expressions.iter().all(|e| expressions.contains(e))
            && self.compares_as_wanted(key, wanted, table)?)
    }

    /// Whether a key takes the same texts for equal as the collations that the target names. All
    /// deterministic collations do so.
    fn compares_as_wanted(
        &self,
        key: &UniqueKey,
        wanted: &KeyRequirement,
        table: &Scope,
    ) -> Result<bool> {
        if wanted.collated.is_empty() {
            return Ok(true);
        }
        let (mut own, mut stored) = (Vec::new(), key.expressions.iter());
        for (attnum, named) in key.attnums.iter().zip(&key.collations) {
            if *attnum > 0 {
                own.push((Element::Column(*attnum), *named));
            } else if let Some(stored) = stored.next() {
                let row = table.tables[0].clone();
                let value = self.stored(stored, row, None, "ON CONFLICT expressions")?;
                let collation = named.or(value.collation.collation());
                own.push((Element::Computed(Box::new(value.expr)), collation));
            }
        }
        let loose = |collation: Option<Collation>| {
            collation.filter(|it| !it.definition().compares_bytes()).map(|it| it.definition().oid)
        };
        Ok(wanted.collated.iter().all(|(element, collation)| {
            own.iter().any(|(part, of)| part == element && loose(*of) == loose(Some(*collation)))
        }))
    }
}
