//! An instance of a program: the types of its variables, and the SQL fragments bound so far.

use std::sync::Arc;

use common::collations::Collation;
use common::datum::Datum;
use common::error::{Report, SqlError};
use common::sqlstate::SqlState;
use common::type_aliases::REFCURSOR;
use common::types::{Scalar, SqlType};
use executor::prepared::Prepared;
use executor::routine_calls::expression::Expression;
use executor::session::SessionState;
use functions::context::SessionSettings;
use functions::domains::Guard;
use parking_lot::Mutex;
use plpgsql::tree::{DeclaredType, Program, Variable, VariableId};
use schema::target_table::{check_domain, guard};
use syntax::ast::{Expr, ObjectName};
use syntax::parse::ResolvedStatement;

use crate::in_place::Appended;
use crate::names::Use;
use crate::slots::Shape;

/// What is known of a variable before it has a value.
pub(super) struct Declared {
    pub(super) shape: Shape,
    /// Any row may be assigned.
    pub(super) is_record: bool,
    /// What the variable's domain wants of a value.
    pub(super) domain: Option<Guard>,
}

/// A piece of SQL, bound.
pub(super) struct Bound {
    pub(super) prepared: Arc<Prepared>,
    pub(super) uses: Vec<Use>,
    /// The variables after CURRENT OF, with the values that they were bound with.
    pub(super) cursors: Vec<(VariableId, Datum)>,
    /// The type that its value is converted to.
    pub(super) to: Option<SqlType>,
    /// For an expression that reads nothing but variables.
    pub(super) expression: Option<Expression>,
    /// Whether all values that it uses can be borrowed.
    pub(super) borrows: bool,
    /// If set, `expression` is only what its assignment appends to the target.
    pub(super) appends: Option<Appended>,
}

impl Bound {
    /// The type of an expression's value.
    pub(super) fn ty(&self) -> SqlType {
        let own = || self.prepared.columns().first().map(|column| column.ty);
        self.to.or_else(own).unwrap_or(Scalar::Void.into())
    }
}

/// A program that can be run, again and again.
pub(crate) struct Instance {
    /// As it appears in the context of an error.
    pub(super) name: String,
    pub(super) program: Program,
    pub(super) declared: Vec<Declared>,
    /// Of each variable, where it is not the database's.
    pub(super) collations: Vec<Option<Collation>>,
    /// What its fragments stand for, if the server has built it: a trigger's condition, or the
    /// calls of an aggregate.
    pub(super) built: Vec<Expr>,
    /// What its fragments stand for, if it is a body in RETURN or BEGIN ATOMIC form.
    pub(super) resolved: Vec<Arc<ResolvedStatement>>,
    /// Of a trigger's condition: the trigger's name, and the roles that may have written it.
    pub(super) written_by: Option<(String, Vec<common::ids::Oid>)>,
    bound: Mutex<Vec<Option<Arc<Bound>>>>,
}

impl Instance {
    /// Finds the types of the variables. `given` are those of the arguments and of what else the
    /// caller brings along.
    pub(crate) fn new(
        session: &SessionState,
        name: String,
        program: Program,
        given: &[Shape],
    ) -> Result<Self, Report> {
        let settings = session.expression_settings();
        let mut declared: Vec<Declared> = Vec::with_capacity(program.variables.len());
        for (at, variable) in program.variables.iter().enumerate() {
            let found = match (&variable.ty, at.checked_sub(1).and_then(|at| given.get(at))) {
                (DeclaredType::Given, Some(shape)) => {
                    let domain = match shape {
                        Shape::Value(ty) => guard(*ty, ty.alias_oid(), &settings)?,
                        Shape::Row(Some(row)) => guard(Scalar::Row(*row).into(), None, &settings)?,
                        Shape::Row(None) => None,
                    };
                    Declared { shape: *shape, is_record: matches!(shape, Shape::Row(None)), domain }
                }
                (DeclaredType::Given, None) => {
                    let ty = if at == 0 { Scalar::Bool } else { Scalar::Text };
                    Declared { shape: Shape::Value(ty.into()), is_record: false, domain: None }
                }
                _ => declared_type(session, variable, &declared, &settings)?,
            };
            declared.push(found);
        }
        let fragments = program.fragments;
        let named = |parts: &Vec<String>| {
            binder::expr::collation::named_collation(&ObjectName::new(parts), &settings)
                .map_err(|error| error.report())
        };
        let collations = program
            .variables
            .iter()
            .map(|variable| variable.collation.as_ref().map(named).transpose())
            .collect::<Result<_, _>>()?;
        Ok(Self {
            built: Vec::new(),
            resolved: Vec::new(),
            written_by: None,
            name,
            program,
            declared,
            collations,
            bound: Mutex::new(vec![None; fragments]),
        })
    }

    /// The same for a call in a collation, which the variables take that name none.
    pub(super) fn collated(self, of_call: Option<Collation>) -> Self {
        Self { collations: self.collations.iter().map(|own| own.or(of_call)).collect(), ..self }
    }

    /// What was made of a piece of SQL.
    pub(super) fn bound(&self, fragment: usize) -> Option<Arc<Bound>> {
        self.bound.lock().get(fragment).cloned().flatten()
    }

    pub(super) fn keep(&self, fragment: usize, bound: &Arc<Bound>) {
        if let Some(position) = self.bound.lock().get_mut(fragment) {
            *position = Some(Arc::clone(bound));
        }
    }
}

fn declared_type(
    session: &SessionState,
    variable: &Variable,
    before: &[Declared],
    settings: &SessionSettings,
) -> Result<Declared, Report> {
    let plain = |ty: SqlType| {
        let domain = guard(ty, ty.alias_oid(), settings)?;
        Ok::<_, Report>(Declared {
            shape: Shape::of(ty),
            is_record: ty.scalar == Scalar::Record,
            domain,
        })
    };
    Ok(match &variable.ty {
        DeclaredType::Record => plain(Scalar::Record.into())?,
        DeclaredType::Cursor => plain(*REFCURSOR)?,
        DeclaredType::Given => plain(Scalar::Text.into())?,
        DeclaredType::Named(text) => {
            let tree = syntax::parse::parse_type(text)?;
            plain(binder::expr::type_name::sql_type(&tree, settings).map_err(|e| e.report())?)?
        }
        DeclaredType::OfVariable(id, parts) => {
            let shape = before[id.0].shape;
            match (parts.as_slice(), shape) {
                ([], Shape::Value(ty)) => plain(ty)?,
                ([], _) => Declared { shape, is_record: before[id.0].is_record, domain: None },
                ([column], Shape::Row(Some(row))) => match row.definition().named(column) {
                    Some((_, attribute)) => plain(attribute.ty)?,
                    None => return Err(missing_column(column, &variable.name)),
                },
                _ => return Err(missing_column(&parts.join("."), &variable.name)),
            }
        }
        DeclaredType::OfColumn(parts) => {
            let (column, table) =
                parts.split_last().filter(|(_, table)| !table.is_empty()).ok_or_else(|| {
                    Report::new(
                        SqlState::SYNTAX_ERROR,
                        format!("syntax error at or near \"{}\"", parts.join(".")),
                    )
                })?;
            if let Some(row) = composite(table, settings).and_then(|ty| ty.row_definition()) {
                let found =
                    row.named(column).ok_or_else(|| missing_column(column, &table.join(".")))?;
                return plain(found.1.ty);
            }
            let relation = relation(session, table, settings)?;
            let found = relation.columns.iter().find(|known| known.name == *column);
            plain(found.ok_or_else(|| missing_column(column, &relation.name))?.ty)?
        }
        DeclaredType::RowOf(parts) if let Some(ty) = composite(parts, settings) => plain(ty)?,
        DeclaredType::RowOf(parts) => {
            let relation = relation(session, parts, settings)?;
            let ty = settings.types.value_type(common::composites::row_type_oids(relation.oid).0);
            plain(ty.ok_or_else(|| {
                Report::unsupported(format!("the row type of \"{}\"", relation.name))
            })?)?
        }
    })
}

/// The composite type that a name means in the place of a relation, if it means one.
fn composite(parts: &[String], settings: &SessionSettings) -> Option<SqlType> {
    let named = |schema: &str, name: &str| {
        settings.types.named(schema, name).filter(|ty| ty.rows().is_some())
    };
    let found = match parts {
        [name] => settings.relation_schemas().find_map(|schema| named(schema, name)),
        [schema, name] if !settings.barred_schemas.contains(schema) => {
            named(settings.schema_meant(schema), name)
        }
        _ => None,
    }?;
    common::composites::relation_of_row_type(found.oid).is_none().then(|| found.value_type())
}

fn missing_column(column: &str, relation: &str) -> Report {
    Report::new(
        SqlState::UNDEFINED_COLUMN,
        format!("column \"{column}\" of relation \"{relation}\" does not exist"),
    )
}

fn relation(
    session: &SessionState,
    parts: &[String],
    settings: &SessionSettings,
) -> Result<Arc<binder::schema::RelationInfo>, Report> {
    binder::find_relation(&ObjectName::new(parts), session.view().as_ref(), settings)
        .map_err(|error| error.report())
}

impl Declared {
    /// Refuses what the domain of a row's column does not take; `position` is that in the type.
    pub(super) fn check_column(&self, position: usize, value: &Datum) -> Result<(), Report> {
        let checked =
            self.domain.as_ref().map_or(Ok(()), |guard| guard.check_column(position, value));
        checked.map_err(|error| batch::errors::report(&error))
    }

    /// Refuses what the domain does not take.
    pub(super) fn check(&self, value: &Datum) -> Result<(), Report> {
        self.domain.iter().try_for_each(|guard| check_domain(guard, value))
    }
}
