//! Casts of expressions, which also decide the type of unknown literals and untyped parameters.
//!
//! A cast that only renames the type costs nothing, and one that cannot fail is Arrow's. The others
//! are functions of this crate ([`crate::casts::kernel`]). These differ between explicit casts and
//! assignments (text that is too long is truncated or rejected), and those whose result depends on
//! session settings are not computed before execution.

use common::datum::Datum;
use common::sqlstate::SqlState;
use common::types::{Scalar, SqlType};
use datafusion::arrow::datatypes::DataType;
use datafusion::logical_expr::Expr;
use datafusion::logical_expr::expr::Cast;
use types::error::ValueError;
use types::system::object_names;
use types::value::{record_names, text_input, typmod};

use crate::casts::paths::{self, Path};
use crate::casts::values::{CastEnvironment, cast_value};
use crate::casts::{canonical, constant_of, integer_digits, kernel};
use crate::collation::Derivation;
use crate::context::{CastContext, ExprContext, SessionSettings};
use crate::error::{FunctionError, Result};
use crate::library::container::records::{row_entries, row_value};
use crate::library::text_search::objects::search_object_named;
use crate::literals::{constant, decide_parameter, literal, null, open_parameter, placeholder};
use crate::resolve::element_casts;
use crate::routines::Callee;
use crate::typed_expr::{DecimalForm, TypedExpr, type_word};
use crate::user_casts::{Method, UserCast};

/// Casts an expression; 42846 where there is no such cast in this context. Unless the cast is
/// explicit, a numeric without modifier comes out in the byte form, so that expressions cast to one
/// type have one Arrow type.
pub fn cast(
    cx: &ExprContext<'_>,
    expr: TypedExpr,
    to: SqlType,
    context: CastContext,
) -> Result<TypedExpr> {
    let cast = coerce(cx, expr, to, context)?;
    Ok(if context == CastContext::Explicit { cast } else { canonical(cast) })
}

/// Converts to or from text by the type's own output or input, whatever cast a user has defined.
pub fn text_cast(cx: &ExprContext<'_>, expr: TypedExpr, to: SqlType) -> Result<TypedExpr> {
    match cx.casts().find(expr.ty, to) {
        Some(_) => built_in(cx, expr, to, CastContext::Explicit),
        None => cast(cx, expr, to, CastContext::Explicit),
    }
}

/// Casts an expression; a numeric without modifier may come out in any form.
pub fn coerce(
    cx: &ExprContext<'_>,
    expr: TypedExpr,
    to: SqlType,
    context: CastContext,
) -> Result<TypedExpr> {
    // A domain's own collation counts unless COLLATE names another.
    let of_domain =
        to.domain_collation().filter(|_| !matches!(expr.collation, Derivation::Explicit(_)));
    let collation = of_domain.map_or(expr.collation, Derivation::Implicit);
    let cast = converted(cx, expr, to, context)?;
    Ok(TypedExpr { ty: SqlType { alias: to.alias, ..cast.ty }, ..cast }.collated(collation))
}

fn converted(
    cx: &ExprContext<'_>,
    expr: TypedExpr,
    to: SqlType,
    context: CastContext,
) -> Result<TypedExpr> {
    if expr.is_unknown() {
        return decide(cx, expr, to, context);
    }
    let expr = keeping_names(expr, to);
    if expr.ty == to {
        return Ok(expr);
    }
    if let Some(row) = cast_row(cx, &expr, to, context)? {
        return Ok(row);
    }
    let from = expr.ty;
    if let Some(made) = cx.casts().find(from, to) {
        return made.apply(cx, expr, to, context);
    }
    if let Some(made) = cx.casts().of_elements(from, to) {
        if made.context > context {
            let (from, to) = (from.without_typmod(), to.without_typmod());
            return Err(FunctionError::CannotCast { from, to });
        }
        if let Method::Function(function, parameters) = &made.method
            && !to.is_vector()
        {
            let element = element_casts::part(from.element()).collated(expr.collation);
            let call = call_of_cast(cx, (function, *parameters), element, to, context)?;
            let cast = element_casts::for_elements(cx, expr, call, to.without_typmod());
            let cast = cast.ok_or_else(|| {
                let (from, to) = (type_word(made.from), type_word(made.to));
                FunctionError::Unsupported(format!(
                    "the user-defined cast from {from} to {to} for the elements of an array"
                ))
            })?;
            return if to.typmod < 0 { Ok(cast) } else { built_in(cx, cast, to, context) };
        }
    }
    built_in(cx, expr, to, context)
}

/// Makes anonymous rows carry the names of their columns, if the type `to` would give them others.
pub(super) fn keeping_names(rows: TypedExpr, to: SqlType) -> TypedExpr {
    if !record_names::differ(rows.ty, to) {
        return rows;
    }
    let record = SqlType { scalar: Scalar::Record, ..rows.ty };
    let cast = by_function(rows.expr, rows.ty, record, Path::Value, CastContext::Implicit);
    TypedExpr { expr: cast.expr, ..rows }
}

/// A built-in cast.
fn built_in(
    cx: &ExprContext<'_>,
    expr: TypedExpr,
    to: SqlType,
    context: CastContext,
) -> Result<TypedExpr> {
    let from = expr.ty;
    let refused =
        || FunctionError::CannotCast { from: from.without_typmod(), to: to.without_typmod() };
    let (weakest, path) =
        paths::find(from, to).filter(|_| to.scalar != Scalar::Unknown).ok_or_else(refused)?;
    if weakest > context {
        return Err(refused());
    }
    // A name that is a constant is looked up now, so that the workers can compute with it.
    if matches!(to.scalar, Scalar::Regconfig | Scalar::Regdictionary)
        && paths::is_text(from)
        && constant(&expr.expr, from).is_some()
    {
        return decide(cx, TypedExpr::new(expr.expr, Scalar::Unknown), to, context);
    }
    if !matches!(path, Path::Settings | Path::Catalog)
        && let Some(value) = constant(&expr.expr, from)
    {
        let env = CastEnvironment {
            format: &cx.settings.format,
            explicit: context == CastContext::Explicit,
        };
        // One that fails may be in a branch that is never taken.
        if let Ok(cast) = cast_value(&value, from, to, &env) {
            return Ok(constant_of(&cast, to));
        }
    }
    Ok(match path {
        Path::Relabel if keeps_values(from, to) => {
            let decimal =
                if to.scalar == Scalar::Numeric && !to.is_array { expr.decimal } else { None };
            TypedExpr { decimal, ..TypedExpr::new(expr.expr, to) }
        }
        Path::Widen => native(expr.expr, to.arrow(), to),
        Path::Value
            if to.scalar == Scalar::Numeric && to.typmod < 0 && integer_digits(from).is_some() =>
        {
            let form = DecimalForm { precision: integer_digits(from).unwrap_or(19), scale: 0 };
            TypedExpr::decimal(Expr::Cast(Cast::new(Box::new(expr.expr), form.arrow())), form)
        }
        _ => by_function(expr.expr, from, to, path, context),
    })
}

fn native(expr: Expr, arrow: DataType, ty: SqlType) -> TypedExpr {
    TypedExpr::new(Expr::Cast(Cast::new(Box::new(expr), arrow)), ty)
}

/// Whether a relabelling leaves every value as it is.
fn keeps_values(from: SqlType, to: SqlType) -> bool {
    if to.typmod < 0 {
        return true;
    }
    if from.scalar == Scalar::Varchar && to.scalar == Scalar::Varchar {
        return matches!((from.char_length(), to.char_length()), (Some(from), Some(to))
            if from <= to);
    }
    from.scalar == to.scalar && from.typmod == to.typmod
}

fn by_function(
    expr: Expr,
    from: SqlType,
    to: SqlType,
    path: Path,
    context: CastContext,
) -> TypedExpr {
    let key =
        match (context == CastContext::Explicit, matches!(path, Path::Settings | Path::Catalog)) {
            (true, false) => "cast(any) any",
            (true, true) => "cast_by_settings(any) any",
            (false, false) => "assign(any) any",
            (false, true) => "assign_by_settings(any) any",
        };
    TypedExpr::new(kernel::FAMILY.call(key, vec![from], to, vec![expr]), to)
}

/// Decides an expression of type unknown.
fn decide(
    cx: &ExprContext<'_>,
    expr: TypedExpr,
    to: SqlType,
    context: CastContext,
) -> Result<TypedExpr> {
    if to.scalar == Scalar::Unknown {
        return Ok(expr);
    }

    if let Some(decided) = decide_parameter(cx, &expr, to)? {
        return coerce(cx, decided, to, context);
    }
    match constant(&expr.expr, expr.ty) {
        Some(Datum::Null) => Ok(null(to)),
        Some(Datum::Text(text)) => Ok(match read_literal(cx, &text, to, context)? {
            Some(value) => constant_of(&value, to),
            None => by_function(expr.expr, Scalar::Text.into(), to, Path::Catalog, context),
        }),
        _ => coerce(
            cx,
            TypedExpr::new(expr.expr, Scalar::Text),
            to,
            context.max(CastContext::Explicit),
        ),
    }
}

/// The value of a string constant as one of a type. `None` if it names an object of the catalog,
/// which is looked up when the statement runs.
pub fn read_literal(
    cx: &ExprContext<'_>,
    text: &str,
    to: SqlType,
    context: CastContext,
) -> Result<Option<Datum>> {
    if !to.is_array && matches!(to.scalar, Scalar::Regconfig | Scalar::Regdictionary) {
        return Ok(Some(Datum::Oid(search_object_named(cx.settings, to.scalar, text)?.0)));
    }
    let bare = if to.scalar == Scalar::Interval && !to.is_array { to } else { to.without_typmod() };
    let value = match text_input::parse(text, bare, &cx.settings.format) {
        Err(_) if object_names::are_in(to) && to.scalar != Scalar::Record => return Ok(None),
        read => {
            read.map_err(|error| FunctionError::InvalidLiteral { text: text.to_owned(), error })?
        }
    };
    refuse_new_label(cx, text, to)?;
    // Elements of a domain are read as it reads them, which truncates nothing.
    let is_of_domains = to.is_array && to.alias.is_some() && !to.is_domain_over_arrays();
    let explicit = context == CastContext::Explicit && !is_of_domains;
    typmod::apply_typmod(value, to, explicit).map(Some).map_err(FunctionError::Computed)
}

/// A label that the open transaction has added to an enum may yet be taken back.
fn refuse_new_label(cx: &ExprContext<'_>, text: &str, to: SqlType) -> Result<()> {
    let Scalar::Enum(of) = to.scalar else { return Ok(()) };
    let is_new = |label: &common::enums::EnumLabel| cx.settings.new_labels.contains(&label.oid);
    if cx.settings.new_labels.is_empty()
        || to.is_array
        || !of.definition().label_named(text).is_some_and(is_new)
    {
        return Ok(());
    }
    Err(FunctionError::Value(ValueError::Other {
        sqlstate: SqlState::UNSAFE_NEW_ENUM_VALUE_USAGE,
        message: format!(
            "unsafe use of new value \"{text}\" of enum type {}",
            of.definition().display_name
        ),
        detail: None,
        hint: Some("New enum values must be committed before they can be used.".to_owned()),
    }))
}

/// Casts as an assignment to a column does.
pub fn assignment_cast(
    cx: &ExprContext<'_>,
    expr: TypedExpr,
    to: SqlType,
    column: &str,
) -> Result<TypedExpr> {
    let from = expr.ty;
    match cast(cx, expr, to, CastContext::Assignment) {
        Err(FunctionError::CannotCast { .. }) => {
            Err(FunctionError::Unassignable { target: format!("column \"{column}\""), from, to })
        }
        other => other,
    }
}

/// A single value after a built-in assignment cast. `None` if that takes an expression: the cast
/// is user-defined, reads the catalog, or does not exist.
pub fn assigned_value(
    value: &Datum,
    (from, to): (SqlType, SqlType),
    settings: &SessionSettings,
) -> Option<Result<Datum, ValueError>> {
    let is_plain = |ty: SqlType| {
        !ty.scalar.is_row()
            && !matches!(ty.scalar, Scalar::Unknown | Scalar::Array(_))
            && !object_names::are_in(ty)
    };
    let casts = settings.routines.casts();
    let made = casts.find(from, to).or_else(|| casts.of_elements(from, to));
    if !is_plain(from) || !is_plain(to) || made.is_some() {
        return None;
    }
    let env = CastEnvironment { format: &settings.format, explicit: false };
    match paths::find(from, to)? {
        (CastContext::Explicit, _) | (_, Path::Catalog) => None,
        _ => Some(cast_value(value, from, to, &env)),
    }
}

/// An expression of type unknown where any type is taken: as [`settle_unknown`], but that a
/// parameter stays open, which is an error unless it is decided before.
pub fn leave_open(cx: &ExprContext<'_>, expr: TypedExpr) -> Result<TypedExpr> {
    let Some(index) = open_parameter(&expr) else { return settle_unknown(cx, expr) };
    match cx.parameters.get(index) {
        Some(ty) => Ok(placeholder(index, ty)),
        None => {
            cx.parameters.leave_open(index);
            Ok(placeholder(index, Scalar::Text.into()))
        }
    }
}

/// An expression of type unknown becomes text: output columns, legs of a set operation.
pub fn settle_unknown(cx: &ExprContext<'_>, expr: TypedExpr) -> Result<TypedExpr> {
    if expr.is_unknown() {
        cast(cx, expr, Scalar::Text.into(), CastContext::Implicit)
    } else {
        Ok(expr)
    }
}

/// A row as one of a type with a name, column by column.
pub(crate) fn cast_row(
    cx: &ExprContext<'_>,
    row: &TypedExpr,
    to: SqlType,
    context: CastContext,
) -> Result<Option<TypedExpr>> {
    let (Some(target), true) = (to.row_definition(), row.ty.scalar.is_row() && !row.ty.is_array)
    else {
        return Ok(None);
    };
    if target.is_anonymous()
        || row.ty == to
        || row.ty.row_definition().is_some_and(|from| !from.is_anonymous())
    {
        return Ok(None);
    }
    let Some(entries) = row_entries(row) else { return Ok(None) };
    let refused = |detail: &str| {
        let message = format!("cannot cast type record to {}", type_word(to));
        FunctionError::Value(ValueError::Other {
            sqlstate: SqlState::CANNOT_COERCE,
            message,
            detail: Some(detail.to_owned()),
            hint: None,
        })
    };
    let mut cast = Vec::with_capacity(entries.len());
    let mut given = entries.into_iter();
    for (at, (_, attribute)) in target.visible().enumerate() {
        let Some(value) = given.next() else { return Err(refused("Input has too few columns.")) };
        let from = value.ty;
        cast.push(coerce(cx, value, attribute.ty, context).map_err(|error| match error {
            FunctionError::CannotCast { .. } => {
                let (from, to) = (type_word(from), type_word(attribute.ty));
                refused(&format!("Cannot cast type {from} to {to} in column {}.", at + 1))
            }
            other => other,
        })?);
    }
    if given.next().is_some() {
        return Err(refused("Input has too many columns."));
    }
    let Scalar::Row(ty) = to.scalar else { return Ok(None) };
    let named = cast.into_iter().map(|value| (String::new(), canonical(value))).collect();
    Ok(Some(row_value(named, Some(ty), false)))
}

/// The call of a user-defined cast's function, which has so many parameters.
pub(super) fn call_of_cast(
    cx: &ExprContext<'_>,
    (function, parameters): (&Callee, usize),
    value: TypedExpr,
    to: SqlType,
    context: CastContext,
) -> Result<TypedExpr> {
    let is_written = Datum::Bool(context == CastContext::Explicit);
    let further = [(Datum::Int4(to.typmod), Scalar::Int4), (is_written, Scalar::Bool)];
    let further = further.into_iter().map(|(value, ty)| literal(&value, ty.into()));
    function.call(cx, std::iter::once(value).chain(further).take(parameters).collect())
}

impl UserCast {
    /// The cast value.
    pub(crate) fn apply(
        &self,
        cx: &ExprContext<'_>,
        value: TypedExpr,
        to: SqlType,
        context: CastContext,
    ) -> Result<TypedExpr> {
        if self.context > context {
            return Err(FunctionError::CannotCast { from: self.from, to: self.to });
        }
        let result = match &self.method {
            Method::Relabel => value,
            Method::ByColumns => by_function(value.expr, value.ty, self.to, Path::Value, context),
            Method::ThroughText => {
                let text = built_in(cx, value, Scalar::Text.into(), CastContext::Explicit)?;
                return if to == text.ty {
                    Ok(text)
                } else {
                    built_in(cx, text, to, CastContext::Explicit)
                };
            }
            Method::Function(function, parameters) => {
                call_of_cast(cx, (function, *parameters), value, to, context)?
            }
        };
        // Its function may give what is represented as the type is.
        let result = TypedExpr::new(result.expr, self.to);
        if to.typmod < 0 { Ok(result) } else { built_in(cx, result, to, context) }
    }
}
