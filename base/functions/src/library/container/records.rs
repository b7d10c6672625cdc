//! Rows as values: how they are made, taken apart, cast and compared, and what json makes of them.
//!
//! A row carries its columns' types ([`common::composites`]), so that most functions here take
//! any `record`; a type's definition is needed where names count or where a row is read.

use common::composites::{RowDefinition, RowType};
use common::datum::Datum;
use common::sqlstate::SqlState;
use common::types::{Scalar, SqlType};
use datafusion::logical_expr::Expr;
use types::error::ValueError;
use types::value::{from_json, record_text};
use types::{json, size};

use crate::collation::Derivation;
use crate::definition::{Args, Definition, fail, row};
use crate::error::{FunctionError, Result};
use crate::family::Family;
use crate::literals::{constant, literal, null};
use crate::typed_expr::{TypedExpr, type_word};
use crate::vectorised::VectorisedFunction;

/// Makes a row of values.
const ROW_OF: &str = "row_of(variadic any) record";
/// As [`ROW_OF`]; a row whose columns are all NULL is NULL, as the one is that an outer join adds.
const ROW_OR_NULL: &str = "row_or_null(variadic any) record";
const FIELD: &str = "row_field(record,int4) any";
const WITH_FIELD: &str = "row_with_field(any,int4,any) any";

static FAMILY: Family = Family::new(definitions);

pub(crate) fn definitions() -> Vec<Definition> {
    let mut out = vec![
        row(ROW_OF, row_of).nullable().hidden(),
        row(ROW_OR_NULL, |a| {
            if a.values.iter().all(Datum::is_null) { Ok(Datum::Null) } else { row_of(a) }
        })
        .nullable()
        .hidden(),
        row(FIELD, field).hidden(),
        row(WITH_FIELD, with_field).nullable().hidden(),
        row("row_is_null(any) bool", |a| columns_are(a, true)).nullable().hidden(),
        row("row_is_not_null(any) bool", |a| columns_are(a, false)).nullable().hidden(),
    ];
    for ty in ["json", "jsonb"] {
        out.push(
            row(&format!("{ty}_populate_record(anyelement,{ty}) anyelement"), populate)
                .nullable()
                .stable(),
        );
        out.push(
            row(&format!("set_of_{ty}_populate_recordset(anyelement,{ty}) anyarray"), populate_set)
                .nullable()
                .stable(),
        );
    }
    // The last argument says nothing any more.
    out.push(
        row("json_populate_record(anyelement,json,bool) anyelement", populate).nullable().stable(),
    );
    out.push(
        row("set_of_json_populate_recordset(anyelement,json,bool) anyarray", populate_set)
            .nullable()
            .stable(),
    );
    out
}

/// A row of named values; of a type with a name, or else an anonymous one. `optional`: it may be
/// one that an outer join added.
pub fn row_value(
    fields: Vec<(String, TypedExpr)>,
    of: Option<RowType>,
    optional: bool,
) -> TypedExpr {
    let (ty, args) = match of {
        Some(of) => {
            let mut given = fields.into_iter();
            let position = |attribute: &common::composites::Attribute| match attribute.dropped {
                true => null(attribute.ty),
                false => given.next().map_or_else(|| null(attribute.ty), |(_, value)| value),
            };
            (of, of.definition().attributes.iter().map(position).collect::<Vec<_>>())
        }
        None => {
            let shape = fields.iter().map(|(name, value)| (name.clone(), value.ty));
            let mut shape = RowDefinition::anonymous(shape);
            shape.attributes.iter_mut().zip(&fields).for_each(|(attribute, (_, value))| {
                attribute.collation = value.collation.collation()
            });
            (RowType::intern(shape), fields.into_iter().map(|(_, value)| value).collect())
        }
    };
    made(ty, args, optional)
}

fn made(ty: RowType, args: Vec<TypedExpr>, optional: bool) -> TypedExpr {
    let types = args.iter().map(|value| stored_type(value.ty)).collect();
    let key = if optional { ROW_OR_NULL } else { ROW_OF };
    TypedExpr::new(
        FAMILY.call(
            key,
            types,
            Scalar::Record.into(),
            args.into_iter().map(|value| value.expr).collect(),
        ),
        Scalar::Row(ty),
    )
}

/// A type as a row stores it.
fn stored_type(ty: SqlType) -> SqlType {
    match ty.scalar {
        Scalar::Row(of) if of.definition().is_anonymous() => {
            SqlType { scalar: Scalar::Record, ..ty }
        }
        _ => ty.without_typmod(),
    }
}

/// The values that a row constructor puts together; `None` for another expression.
pub fn row_entries(value: &TypedExpr) -> Option<Vec<TypedExpr>> {
    let definition = value.ty.row_definition()?;
    let Expr::ScalarFunction(call) = &value.expr else { return None };
    let function =
        call.func.inner().downcast_ref::<VectorisedFunction>().filter(|f| f.is("row_of"))?;
    let whole = |(at, (arg, ty)): (usize, (&Expr, &SqlType))| {
        // The modifier is known by the definition.
        let named = definition.attributes.get(at).map_or(*ty, |attribute| attribute.ty);
        let ty = if stored_type(named) == *ty { named } else { *ty };
        decimal_of(arg, ty).collated(collation_at(value, at))
    };
    Some(call.args.iter().zip(function.arg_types()).enumerate().map(whole).collect())
}

/// An expression with the form that it travels in, as far as that can be determined.
fn decimal_of(expr: &Expr, ty: SqlType) -> TypedExpr {
    if ty.scalar != Scalar::Numeric || ty.is_array {
        return TypedExpr::new(expr.clone(), ty);
    }
    match constant(expr, ty) {
        Some(value) => literal(&value, ty),
        // In whatever form it is, a row has it as a numeric: take it out of one.
        None => {
            let row = FAMILY.call(
                ROW_OF,
                vec![ty.without_typmod()],
                Scalar::Record.into(),
                vec![expr.clone()],
            );
            field_of(row, 0, ty)
        }
    }
}

fn field_of(row: Expr, at: usize, ty: SqlType) -> TypedExpr {
    let position =
        literal(&Datum::Int4(i32::try_from(at).unwrap_or(i32::MAX)), Scalar::Int4.into());
    let args = vec![row, position.expr];
    // A row carries its own type.
    let result = if ty.scalar.is_row() { SqlType { scalar: Scalar::Record, ..ty } } else { ty };
    TypedExpr::new(
        FAMILY.call(FIELD, vec![Scalar::Record.into(), Scalar::Int4.into()], result, args),
        ty,
    )
}

/// `(row).name`; `None` when the row's type has no such column, or none is known.
pub fn row_field(row: &TypedExpr, name: &str) -> Option<TypedExpr> {
    let (at, attribute) = row.ty.row_definition()?.named(name)?;
    Some(field_at(row, at, attribute.ty))
}

/// The column at a position of the row type's definition, which is of type `ty`.
pub fn field_at(row: &TypedExpr, at: usize, ty: SqlType) -> TypedExpr {
    let entry = row_entries(row).and_then(|entries| entries.into_iter().nth(at));
    entry
        .filter(|entry| entry.ty == ty)
        .unwrap_or_else(|| field_of(row.expr.clone(), at, ty).collated(collation_at(row, at)))
}

fn collation_at(row: &TypedExpr, at: usize) -> Derivation {
    row.ty
        .row_definition()
        .and_then(|definition| definition.attributes.get(at)?.collation)
        .map_or(Derivation::Default, Derivation::Implicit)
}

/// All columns of a row with their names.
pub fn row_fields(row: &TypedExpr) -> Option<Vec<(String, TypedExpr)>> {
    let definition = row.ty.row_definition()?;
    Some(definition.visible().map(|(at, a)| (a.name.clone(), field_at(row, at, a.ty))).collect())
}

/// The row with one column changed; the value has the column's type.
pub fn with_row_field(row: TypedExpr, name: &str, value: TypedExpr) -> Option<TypedExpr> {
    let (at, _) = row.ty.row_definition()?.named(name)?;
    let position =
        literal(&Datum::Int4(i32::try_from(at).unwrap_or(i32::MAX)), Scalar::Int4.into());
    let types = vec![row.ty, Scalar::Int4.into(), value.ty.without_typmod()];
    Some(TypedExpr::new(
        FAMILY.call(WITH_FIELD, types, row.ty, vec![row.expr, position.expr, value.expr]),
        row.ty,
    ))
}

/// `row IS NULL`, `row IS NOT NULL`: of all its columns.
pub fn row_is_null(row: TypedExpr, negated: bool) -> TypedExpr {
    let key = if negated { "row_is_not_null(any) bool" } else { "row_is_null(any) bool" };
    TypedExpr::new(
        FAMILY.call(key, vec![stored_type(row.ty)], Scalar::Bool.into(), vec![row.expr]),
        Scalar::Bool,
    )
}

/// What is wrong with comparing two rows, as far as their shapes show it before there are any.
pub(crate) fn check_comparable(left: SqlType, right: SqlType) -> Result<()> {
    let (Some(left), Some(right)) = (left.row_definition(), right.row_definition()) else {
        return Ok(());
    };
    let wrong = |message: String| Err(FunctionError::TypeMismatch { message, hint: None });
    for (at, ((_, a), (_, b))) in left.visible().zip(right.visible()).enumerate() {
        if a.ty.without_typmod() != b.ty.without_typmod() {
            let (a, b) = (type_word(a.ty), type_word(b.ty));
            return wrong(format!(
                "cannot compare dissimilar column types {a} and {b} at record column {}",
                at + 1
            ));
        }
    }
    if left.visible().count() != right.visible().count() {
        return wrong("cannot compare record types with different numbers of columns".to_owned());
    }
    Ok(())
}

fn row_of(args: &Args<'_>) -> Result<Datum, ValueError> {
    let columns: Vec<_> =
        args.values.iter().enumerate().map(|(at, value)| (args.ty(at), value.clone())).collect();
    record_text::anonymous(&columns).map(Datum::Bytea)
}

fn field(args: &Args<'_>) -> Result<Datum, ValueError> {
    let at = usize::try_from(args.int4(1)?).unwrap_or(usize::MAX);
    let mut columns = record_text::columns(args.bytes(0)?)?;
    if at >= columns.len() {
        return Ok(Datum::Null);
    }
    let (ty, value) = columns.swap_remove(at);
    let wanted = args.call.result;
    if ty.without_typmod() != wanted.without_typmod()
        && !(ty.scalar.is_row() && wanted.scalar.is_row())
    {
        return Err(ValueError::Other {
            sqlstate: SqlState::DATATYPE_MISMATCH,
            message: format!("attribute {} has wrong type", at + 1),
            detail: Some(format!(
                "Table has type {}, but query expects {}.",
                type_word(ty),
                type_word(wanted)
            )),
            hint: None,
        });
    }
    Ok(value)
}

/// The type of the rows that the function answers.
fn definition_of(args: &Args<'_>) -> Result<&'static RowDefinition, ValueError> {
    let ty = args.call.result;
    let name = args.call.name.trim_start_matches(crate::set_returning::PREFIX);
    match ty.element().row_definition() {
        Some(definition) => Ok(definition),
        None if ty.scalar.is_row() => Err(ValueError::Other {
            sqlstate: SqlState::FEATURE_NOT_SUPPORTED,
            message: format!("could not determine row type for result of {name}"),
            detail: None,
            hint: Some(
                "Provide a non-null record argument, or call the function in the FROM clause \
                 using a column definition list."
                    .to_owned(),
            ),
        }),
        None => fail(
            SqlState::DATATYPE_MISMATCH,
            format!("first argument of {name} must be a row type"),
        ),
    }
}

fn with_field(args: &Args<'_>) -> Result<Datum, ValueError> {
    let definition = definition_of(args)?;
    let row = if args.is_null(0) { None } else { Some(args.bytes(0)?) };
    record_text::with_column(
        row,
        definition,
        usize::try_from(args.int4(1)?).unwrap_or(usize::MAX),
        args.value(2).clone(),
    )
}

fn columns_are(args: &Args<'_>, null: bool) -> Result<Datum, ValueError> {
    if args.is_null(0) {
        return Ok(Datum::Bool(null));
    }
    Ok(Datum::Bool(
        record_text::visible_columns(args.bytes(0)?, args.ty(0))?
            .iter()
            .all(|(_, value)| value.is_null() == null),
    ))
}

fn populate(args: &Args<'_>) -> Result<Datum, ValueError> {
    let definition = definition_of(args)?;
    if args.is_null(1) {
        return Ok(args.value(0).clone());
    }
    let base = if args.is_null(0) { None } else { Some(args.bytes(0)?) };
    from_json::populate(base, args.text(1)?, definition, &args.settings().format)
}

fn populate_set(args: &Args<'_>) -> Result<Datum, ValueError> {
    let definition = definition_of(args)?;
    if args.is_null(1) {
        return Ok(Datum::Null);
    }
    let (function, document) =
        (args.call.name.trim_start_matches(crate::set_returning::PREFIX), args.text(1)?);
    let base = if args.is_null(0) { None } else { Some(args.bytes(0)?) };
    let Some(elements) = json::elements(document)? else {
        let kind = if function.starts_with("jsonb") {
            "a non-array"
        } else if json::type_of(document) == "object" {
            "an object"
        } else {
            "a scalar"
        };
        return fail(
            SqlState::INVALID_PARAMETER_VALUE,
            format!("cannot call {function} on {kind}"),
        );
    };
    let mut rows = Vec::with_capacity(elements.len());
    for element in elements {
        if json::type_of(element) != "object" {
            return fail(
                SqlState::INVALID_PARAMETER_VALUE,
                format!("argument of {function} must be an array of objects"),
            );
        }
        let populated = from_json::populate(base, element, definition, &args.settings().format)?;
        // Each row has a copy of the base's fields.
        size::check(&populated)?;
        rows.push(populated);
    }
    Ok(Datum::Array(rows.into()))
}
