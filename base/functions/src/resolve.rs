//! What the binder and the compiler call: resolves operators, functions, casts and aggregates by
//! name, with PostgreSQL's types and errors. This file re-exports their whole interface.
//!
//! | module | contents |
//! | --- | --- |
//! | [`registry`] | all definitions, by name and by key |
//! | `overloads`, `polymorphic_types`, `named_arguments` | which definition a call means |
//! | `coercion`, `common_types` | casts of expressions; the common type of several |
//! | `element_casts` | user-defined casts of the elements of arrays |
//! | `json_casts` | user-defined casts to `json` in `to_json` and its relatives |
//! | [`routines`] | calls of user-defined functions and operators |
//! | `aggregates`, `windows`, `set_returning` | calls of these kinds of functions |
//! | `arrays`, `quantified`, `quantified_rows`, `members`, `conditional` | syntax that is no plain call: subscripts, `ANY`, `IN`, COALESCE, NULLIF |
//! | `sort_keys`, `row_counts`, `samples` | the arguments of ORDER BY and GROUP BY, LIMIT and OFFSET, TABLESAMPLE |

mod aggregates;
mod arrays;
mod coercion;
mod common_types;
mod conditional;
mod element_casts;
mod json_casts;
mod members;
mod named_arguments;
mod overloads;
mod polymorphic_types;
pub(crate) mod quantified;
mod quantified_rows;
pub mod registry;
pub mod routines;
mod row_counts;
mod samples;
mod set_returning;
mod sort_keys;
mod windows;

use std::borrow::Cow;

use common::types::{Scalar, SqlType};
use common::user_types::extensions::{Extension, Extensions};
use datafusion::logical_expr::Expr;

use self::overloads::{Selection, apply, is_exact, select, select_operator, select_variadic};
use crate::casts::paths;
use crate::context::{CastContext, ExprContext, SessionSettings};
use crate::definition::{Definition, Resolver};
use crate::error::{FunctionError, Result};
use crate::typed_expr::{TypedExpr, type_list, type_word};

pub use self::aggregates::{aggregate, is_aggregate, takes as aggregate_takes};
pub use self::arrays::{Subscript, array_constructor, assign_subscript, subscript};
pub use self::coercion::{assigned_value, assignment_cast, cast, text_cast};
pub use self::coercion::{coerce, leave_open, read_literal, settle_unknown};
pub use self::common_types::{CASE_WITH_ELSE, common_type, to_boolean, unify};
pub use self::named_arguments::arrange as arrange_named_arguments;
pub use self::quantified::{any_all, as_array, in_list};
pub use self::quantified_rows::{any_all_rows, comparison_keys};
pub use self::row_counts::{row_count, row_count_in_condition};
pub use self::samples::{sample_percentage, sample_seed, sample_size};
pub use self::set_returning::{defined_record_set, is_defined_record_set};
pub use self::set_returning::{is_set_returning, set_returning};
pub use self::sort_keys::{group_key_expr, sort_key_expr};
pub use self::windows::{is_window, window, window_type};
pub use crate::aggregates::{AggregateCall, SortKey};
pub use crate::domains::in_domain;
pub use crate::library::container::records::{
    field_at, row_entries, row_field, row_fields, row_is_null, row_value, with_row_field,
};
pub use crate::library::information_schema::dimensions;
pub use crate::library::text_search::objects::{search_object_named, search_objects};
pub use crate::literals::{
    array_length, constant, is_open_parameter, literal, parameter, placeholder, refreshed,
    scalar_value, unknown_literal,
};
pub use crate::operators::keys::{check_equality, check_order};
pub use crate::set_returning::{SetReturning, ordinality, set_of_one};
pub use crate::windows::{Exclusion, FrameEnd, FrameUnits, SoughtFrame, WindowCall};

pub use self::overloads::{Signature, casts_implicitly};

/// `left op right`.
pub fn binary_operator(
    cx: &ExprContext<'_>,
    op: &str,
    left: TypedExpr,
    right: TypedExpr,
) -> Result<TypedExpr> {
    // What PostgreSQL's grammar turns into other operators.
    let symbol = match op {
        "!=" => "<>",
        "IS DISTINCT FROM" | "IS NOT DISTINCT FROM" => "=",
        other => other,
    };
    if crate::operators::comparison::SYMBOLS.contains(&symbol) {
        crate::library::container::records::check_comparable(left.ty, right.ty)?;
    }
    let types = [left.ty, right.ty];
    let shown = if symbol == "=" { "=" } else { op };
    match select_operator(cx.casts(), &registry::named(symbol, cx.extensions()), &types) {
        // An `=` that is a function knows nothing of NULL.
        Selection::Found(candidate)
            if op.starts_with("IS")
                && !matches!(candidate.definition.body, crate::definition::Body::Build(_)) =>
        {
            let equal = binary_operator(cx, "=", left.clone(), right.clone())?.expr.is_true();
            let same = equal
                .or(refreshed(cx, left).expr.is_null().and(refreshed(cx, right).expr.is_null()));
            Ok(TypedExpr::new(if op == "IS DISTINCT FROM" { !same } else { same }, Scalar::Bool))
        }
        Selection::Found(candidate) => apply(cx, &candidate, vec![left, right], op),
        Selection::Nothing => Err(FunctionError::UndefinedOperator(format!(
            "{} {shown} {}",
            type_word(types[0]),
            type_word(types[1])
        ))),
        Selection::Ambiguous => Err(FunctionError::AmbiguousOperator(format!(
            "{} {shown} {}",
            type_word(types[0]),
            type_word(types[1])
        ))),
    }
}

/// `op operand`.
pub fn unary_operator(cx: &ExprContext<'_>, op: &str, operand: TypedExpr) -> Result<TypedExpr> {
    let ty = operand.ty;
    if op == "-"
        && matches!(
            ty.scalar,
            Scalar::Int2 | Scalar::Int4 | Scalar::Int8 | Scalar::Float4 | Scalar::Float8
        )
        && let Some(negative) = negative_constant(&operand)
    {
        return Ok(negative);
    }
    match select_operator(cx.casts(), &registry::named(op, cx.extensions()), &[ty]) {
        Selection::Found(candidate) => apply(cx, &candidate, vec![operand], op),
        Selection::Nothing => {
            Err(FunctionError::UndefinedPrefixOperator(format!("{op} {}", type_word(ty))))
        }
        Selection::Ambiguous => {
            Err(FunctionError::AmbiguousOperator(format!("{op} {}", type_word(ty))))
        }
    }
}

/// The opposite of a constant number, as a constant. The smallest bigint is written as the opposite
/// of a numeric.
fn negative_constant(operand: &TypedExpr) -> Option<TypedExpr> {
    use common::datum::Datum;
    let value = match constant(&operand.expr, operand.ty)? {
        Datum::Int2(v) => Datum::Int2(v.checked_neg()?),
        Datum::Int4(v) => Datum::Int4(v.checked_neg()?),
        Datum::Int8(v) => Datum::Int8(v.checked_neg()?),
        Datum::Float4(v) => Datum::Float4(-v),
        Datum::Float8(v) => Datum::Float8(-v),
        _ => return None,
    };
    Some(literal(&value, operand.ty.without_alias()))
}

/// A call of a scalar function. `variadic` is the keyword before the last argument.
pub fn call(
    cx: &ExprContext<'_>,
    name: &str,
    args: Vec<TypedExpr>,
    variadic: bool,
) -> Result<TypedExpr> {
    if let Some(special) = conditional::special(cx, name, &args).filter(|_| !variadic) {
        return special;
    }
    // The precision of the present time is its type's.
    if let ("current_time" | "current_timestamp" | "localtime" | "localtimestamp", [digits]) =
        (name, args.as_slice())
        && let Some(common::datum::Datum::Int4(digits)) = constant(&digits.expr, digits.ty)
    {
        let now = call(cx, name, Vec::new(), false)?;
        let rounded = SqlType::with_typmod(now.ty.scalar, digits.min(6));
        return coerce(cx, now, rounded, CastContext::Explicit);
    }
    if variadic {
        return call_variadic(cx, name, args);
    }
    let types: Vec<SqlType> = args.iter().map(|a| a.ty).collect();
    let definitions = &functions_named(cx, name);
    if !is_exact(definitions, &types)
        && let Some(cast) = cast_by_name(cx, name, &args)
    {
        return cast;
    }
    match select(cx.casts(), definitions, &types) {
        Selection::Found(candidate) => apply(cx, &candidate, args, name),
        Selection::Ambiguous => {
            Err(FunctionError::AmbiguousFunction(format!("{name}({})", type_list(&args))))
        }
        Selection::Nothing => {
            Err(FunctionError::UndefinedFunction(format!("{name}({})", type_list(&args))))
        }
    }
}

fn functions_named(cx: &ExprContext<'_>, name: &str) -> Cow<'static, [&'static Definition]> {
    if registry::is_operator_symbol(name) {
        Cow::Borrowed(&[])
    } else {
        registry::named(name, cx.extensions())
    }
}

/// `f(a, VARIADIC array)`: the array's elements are the last arguments.
fn call_variadic(cx: &ExprContext<'_>, name: &str, args: Vec<TypedExpr>) -> Result<TypedExpr> {
    let types: Vec<SqlType> = args.iter().map(|a| a.ty).collect();
    let definitions = &functions_named(cx, name);
    match select_variadic(cx.casts(), definitions, &types) {
        Selection::Found(candidate)
            if candidate.takes_any_array() && !types.last().is_some_and(|ty| ty.is_array) =>
        {
            let message = "VARIADIC argument must be an array".to_owned();
            Err(FunctionError::TypeMismatch { message, hint: None })
        }
        Selection::Found(candidate) => apply(cx, &candidate, args, name),
        Selection::Ambiguous => {
            Err(FunctionError::AmbiguousFunction(format!("{name}({})", type_list(&args))))
        }
        Selection::Nothing => {
            Err(FunctionError::UndefinedFunction(format!("{name}({})", type_list(&args))))
        }
    }
}

/// `type_name(x)` is a cast where no function of the name takes just that type, for a literal and
/// where the cast changes nothing or goes through text. The others are functions of their own.
fn cast_by_name(cx: &ExprContext<'_>, name: &str, args: &[TypedExpr]) -> Option<Result<TypedExpr>> {
    let [arg] = args else { return None };
    let row = common::types::SCALARS
        .iter()
        .find(|row| row.3 == name && cx.extensions().has(Extension::of_type(row.0)))?;
    if matches!(row.0, Scalar::Unknown | Scalar::Void | Scalar::Record) {
        return None;
    }
    let to: SqlType = row.0.into();
    if arg.is_unknown() {
        // Any text may be read as a string.
        if constant(&arg.expr, arg.ty).is_none() && row.6 != 'S' {
            return None;
        }
    } else if !paths::is_by_name(arg.ty.without_typmod(), to) {
        return None;
    }
    Some(coerce(cx, arg.clone(), to, CastContext::Explicit))
}

/// What an operator, with one operand or two of these types, makes of them; `None` when there is no
/// such operator.
pub fn operator_signature(
    cx: &ExprContext<'_>,
    symbol: &str,
    types: &[SqlType],
) -> Option<Signature> {
    Signature::chosen(
        select_operator(cx.casts(), &registry::named(symbol, cx.extensions()), types),
        types,
    )
}

/// The same for one of the built-in functions or aggregates. `variadic` is the keyword before
/// the last argument.
pub fn call_signature(
    cx: &ExprContext<'_>,
    name: &str,
    types: &[SqlType],
    variadic: bool,
) -> Option<Signature> {
    let definitions = &if is_aggregate(name) {
        aggregates::definitions(name).into()
    } else {
        functions_named(cx, name)
    };
    Signature::chosen(
        if variadic {
            select_variadic(cx.casts(), definitions, types)
        } else {
            select(cx.casts(), definitions, types)
        },
        types,
    )
}

/// Whether the built-in functions of that name answer NULL for NULL without being called.
pub fn is_strict(name: &str) -> bool {
    registry::named(name, Extensions::ALL).iter().all(|definition| definition.strict)
}

/// Whether any function (not an aggregate, not a window function) has that name.
pub fn function_exists(name: &str, extensions: Extensions) -> bool {
    (!registry::is_operator_symbol(name) && !registry::named(name, extensions).is_empty())
        || is_set_returning(name, extensions)
        || matches!(name, "coalesce" | "nullif" | "greatest" | "least")
}

/// Whether one of the built-in functions takes values of these types, and just these; `None`:
/// none does.
pub fn function_takes(cx: &ExprContext<'_>, name: &str, types: &[SqlType]) -> Option<bool> {
    overloads::takes(cx.casts(), &registry::named(name, cx.extensions()), types)
}

/// Whether a built-in function with so many arguments came after the first releases. Users'
/// functions of its name hide it, since programs may have defined them before there was one.
pub fn is_newer(name: &str, arguments: usize) -> bool {
    const NAMES: &str = "any_value array_reverse array_sample array_shuffle array_sort crc32 \
        date_add date_subtract erf erfc gamma json_agg_strict json_object_agg_strict \
        json_object_agg_unique json_object_agg_unique_strict jsonb_agg_strict \
        jsonb_object_agg_strict jsonb_object_agg_unique jsonb_object_agg_unique_strict lgamma \
        random_normal to_bin to_oct uuid_extract_timestamp uuid_extract_version uuidv4 uuidv7 \
        casefold pg_get_sequence_data pg_input_error_info pg_input_is_valid xml_is_well_formed \
        xml_is_well_formed_content xml_is_well_formed_document xmlagg xmlcomment xmlconcat2 \
        xmltext xpath xpath_exists";
    matches!((name, arguments), ("random", 2) | ("timezone", 1))
        || NAMES.split(' ').any(|it| it == name)
}

/// Whether PostgreSQL has a function of that name which is not here.
pub fn is_missing_function(name: &str) -> bool {
    include_str!("resolve/missing_functions.txt")
        .lines()
        .filter(|line| !line.starts_with('#'))
        .flat_map(str::split_whitespace)
        .any(|known| known == name)
}

/// Whether any operator has that symbol.
pub fn operator_exists(symbol: &str) -> bool {
    registry::is_operator_symbol(symbol)
        && !registry::named(symbol, Extensions::default()).is_empty()
}

/// Whether an expression answers something else each time.
pub fn is_volatile(expr: &Expr) -> bool {
    expr.is_volatile()
}

/// The same value, which the planner takes for one that may be NULL.
pub fn possibly_null(value: TypedExpr) -> TypedExpr {
    let expr = registry::call_hidden(
        "coalesce(variadic any) any",
        vec![value.ty],
        value.ty,
        vec![value.expr],
    );
    TypedExpr { expr, ..value }
}

impl Resolver for ExprContext<'_> {
    fn settings(&self) -> &SessionSettings {
        self.settings
    }

    fn set_returning(&self, name: &str, args: Vec<TypedExpr>) -> Result<TypedExpr> {
        set_returning(self, name.trim_start_matches(crate::set_returning::PREFIX), args)
            .map(|set| set.expr)
    }

    fn coerce(&self, expr: TypedExpr, to: SqlType, context: CastContext) -> Result<TypedExpr> {
        coerce(self, expr, to, context)
    }

    fn cast(&self, expr: TypedExpr, to: SqlType, context: CastContext) -> Result<TypedExpr> {
        cast(self, expr, to, context)
    }

    fn call(&self, name: &str, args: Vec<TypedExpr>) -> Result<TypedExpr> {
        call(self, name, args, false)
    }

    fn binary_operator(&self, op: &str, left: TypedExpr, right: TypedExpr) -> Result<TypedExpr> {
        binary_operator(self, op, left, right)
    }

    fn unary_operator(&self, op: &str, operand: TypedExpr) -> Result<TypedExpr> {
        unary_operator(self, op, operand)
    }
}
