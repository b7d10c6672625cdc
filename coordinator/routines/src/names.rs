//! Variables as names in SQL: each becomes a parameter of the statement.

use std::collections::HashMap;

use common::collations::Collation;
use common::composites::RowType;
use common::datum::Datum;
use common::error::{ErrorKind, Report};
use common::sqlstate::SqlState;
use common::type_aliases::REFCURSOR;
use common::types::{Scalar, SqlType};
use parking_lot::Mutex;
use plpgsql::scope::Scope;
use plpgsql::tree::{Conflict, VariableId};
use syntax::variables::{NamedValue, Names, Preference};

use crate::instance::Instance;
use crate::slots::{Shape, Slot};

/// A variable, or a column of one, that a piece of SQL uses.
#[derive(Clone, Copy, Debug)]
pub(super) struct Use {
    pub(super) variable: VariableId,
    /// The index of the column.
    pub(super) field: Option<usize>,
    /// What the variable was when the piece was bound.
    pub(super) shape: Shape,
}

impl Use {
    /// Whether its value must be put together from the columns of a row.
    pub(super) fn is_whole_row(&self) -> bool {
        self.field.is_none() && matches!(self.shape, Shape::Row(_))
    }
}

/// The names that one piece of SQL sees.
#[derive(Debug)]
pub(super) struct VariableNames {
    scope: Scope,
    conflict: Conflict,
    shapes: Vec<Shape>,
    collations: Vec<Option<Collation>>,
    uses: Mutex<Vec<Use>>,
    /// The values of the variables of type `refcursor`.
    cursors: Vec<(VariableId, Datum)>,
    /// Those of them that CURRENT OF names.
    used_cursors: Mutex<Vec<(VariableId, Datum)>>,
    /// The tables of a trigger.
    rows: HashMap<String, RowType>,
}

impl VariableNames {
    pub(super) fn new(scope: &Scope, instance: &Instance, slots: &[Slot]) -> Self {
        let (conflict, collations) = (instance.program.conflict, instance.collations.clone());
        let shapes = slots.iter().map(Slot::shape).collect();
        let cursors = slots.iter().enumerate().filter_map(|(at, slot)| match slot {
            Slot::Value(ty, name) if ty.oid() == REFCURSOR.oid() => {
                Some((VariableId(at), name.clone()))
            }
            _ => None,
        });
        Self {
            scope: scope.clone(),
            conflict,
            shapes,
            collations,
            uses: Mutex::default(),
            cursors: cursors.collect(),
            used_cursors: Mutex::default(),
            rows: HashMap::new(),
        }
    }

    /// With the tables that a trigger's function has.
    pub(super) fn with_rows(self, rows: &HashMap<String, RowType>) -> Self {
        Self { rows: rows.clone(), ..self }
    }

    /// What the statement's parameters are, in their order.
    pub(super) fn uses(&self) -> Vec<Use> {
        self.uses.lock().clone()
    }

    /// The variables whose values the binding depends on.
    pub(super) fn used_cursors(&self) -> Vec<(VariableId, Datum)> {
        self.used_cursors.lock().clone()
    }

    fn number(&self, variable: VariableId, field: Option<usize>, ty: SqlType) -> NamedValue {
        let mut uses = self.uses.lock();
        let known = uses.iter().position(|used| used.variable == variable && used.field == field);
        let at = known.unwrap_or_else(|| {
            uses.push(Use { variable, field, shape: self.shapes[variable.0] });
            uses.len() - 1
        });
        NamedValue { parameter: at + 1, ty, collation: self.collations[variable.0] }
    }
}

impl Names for VariableNames {
    fn find(&self, parts: &[String]) -> Result<Option<NamedValue>, Report> {
        let Some((variable, used)) = self.scope.find(parts) else { return Ok(None) };
        let Some(shape) = self.shapes.get(variable.0) else { return Ok(None) };
        match (&parts[used..], shape) {
            // A record that nothing was assigned to is NULL.
            ([], _) => {
                Ok(Some(self.number(variable, None, shape.ty().unwrap_or(Scalar::Record.into()))))
            }
            (_, Shape::Row(None)) => Err(not_assigned(&parts[used - 1])),
            ([column], Shape::Row(Some(row))) => {
                let found = row
                    .definition()
                    .visible()
                    .enumerate()
                    .find(|(_, (_, attribute))| attribute.name == *column);
                let missing = || {
                    let message =
                        format!("record \"{}\" has no field \"{column}\"", parts[used - 1]);
                    Report::new(SqlState::UNDEFINED_COLUMN, message)
                        .with_kind(ErrorKind::RecordField)
                };
                let (at, (_, attribute)) = found.ok_or_else(missing)?;
                Ok(Some(NamedValue {
                    collation: attribute.collation,
                    ..self.number(variable, Some(at), attribute.ty)
                }))
            }
            _ => Ok(None),
        }
    }

    fn rows(&self, name: &str) -> Option<RowType> {
        self.rows.get(name).copied()
    }

    fn cursor(&self, name: &str) -> Option<String> {
        let (variable, _) = self.scope.find(&[name.to_owned()])?;
        let (_, value) = self.cursors.iter().find(|(known, _)| *known == variable)?;
        let mut used = self.used_cursors.lock();
        if used.iter().all(|(known, _)| *known != variable) {
            used.push((variable, value.clone()));
        }
        // No cursor has the empty name.
        Some(if let Datum::Text(held) = value { held.clone() } else { String::new() })
    }

    fn preference(&self) -> Preference {
        match self.conflict {
            Conflict::Error => Preference::Neither,
            Conflict::UseVariable => Preference::Variable,
            Conflict::UseColumn => Preference::Column,
        }
    }
}

/// What SQL that a program computes sees of it: a trigger's tables, and no variable.
#[derive(Debug)]
pub(super) struct TableNames(pub(super) HashMap<String, RowType>);

impl Names for TableNames {
    fn find(&self, _: &[String]) -> Result<Option<NamedValue>, Report> {
        Ok(None)
    }

    fn rows(&self, name: &str) -> Option<RowType> {
        self.0.get(name).copied()
    }

    fn preference(&self) -> Preference {
        Preference::Column
    }
}

/// 55000 for a record without a shape.
pub(super) fn not_assigned(name: &str) -> Report {
    Report::new(
        SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE,
        format!("record \"{name}\" is not assigned yet"),
    )
    .with_kind(ErrorKind::RecordField)
    .with_detail("The tuple structure of a not-yet-assigned record is indeterminate.")
}
