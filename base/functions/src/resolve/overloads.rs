//! Which definition a call means: PostgreSQL's rules for functions and operators.
//!
//! An exact match wins. Else the candidates that the arguments cast to implicitly are narrowed
//! down, by the number of exact matches, then of preferred types; open arguments then count for
//! strings, or for the type category that all candidates agree on, or for the type of the arguments
//! that are decided. A parameter of a domain only counts in an exact match of all arguments.

use common::datum::Datum;
use common::ids::Oid;
use common::type_aliases::REFCURSOR;
use common::types::{Scalar, SqlType};

use crate::casts::paths;
use crate::collation;
use crate::context::{CastContext, ExprContext};
use crate::definition::{ArgType, Body, Build, Definition};
use crate::error::Result;
use crate::library::text_search;
use crate::literals::constant;
use crate::resolve::coercion::{coerce, keeping_names, leave_open};
use crate::resolve::json_casts;
use crate::resolve::polymorphic_types::Polymorphs;
use crate::typed_expr::TypedExpr;
use crate::user_casts::UserCasts;
use crate::vectorised::VectorisedFunction;

/// A definition with its signature spread over the actual arguments.
#[derive(Clone, Debug)]
pub(crate) struct Candidate {
    pub(crate) definition: &'static Definition,
    args: Vec<ArgType>,
    /// The last argument is an array whose elements are the definition's last arguments.
    spreads: bool,
}

impl Candidate {
    /// A definition that is called with arguments of these types.
    pub(crate) fn of(definition: &'static Definition, args: Vec<ArgType>) -> Self {
        Self { definition, args, spreads: false }
    }

    /// Whether it takes just these arguments. A domain differs from its base type here.
    pub(crate) fn has_args(&self, args: &[ArgType]) -> bool {
        self.args == args && self.args.iter().map(domain_of).eq(args.iter().map(domain_of))
    }

    /// Whether the last argument may be an array of anything.
    pub(crate) fn takes_any_array(&self) -> bool {
        self.spreads && self.args.last() == Some(&ArgType::Any)
    }
}

/// Returns the domain of a parameter, or of its elements.
fn domain_of(arg: &ArgType) -> Option<Oid> {
    match arg {
        ArgType::Exact(ty) if ty.alias != REFCURSOR.alias => ty.alias.map(|_| ty.oid()),
        _ => None,
    }
}

/// Whether a parameter has the type of an argument whose domain is reduced to its base type. An
/// array of a domain is not reduced.
fn is_base_of(arg: ArgType, input: SqlType) -> bool {
    let is_kept =
        |domain| input.is_array && !input.is_domain_over_arrays() && domain == input.oid();
    arg == ArgType::Exact(input) && domain_of(&arg).is_none_or(is_kept)
}

/// What selection answers.
pub(crate) enum Selection {
    Found(Candidate),
    Nothing,
    Ambiguous,
}

/// Selects among the definitions of one name; `made` are the casts that users made.
pub(crate) fn select(
    made: &UserCasts,
    definitions: &[&'static Definition],
    inputs: &[SqlType],
) -> Selection {
    select_among(made, definitions, Vec::new(), inputs)
}

/// The same with further candidates, which those with the same arguments hide.
pub(crate) fn select_among(
    made: &UserCasts,
    definitions: &[&'static Definition],
    others: Vec<Candidate>,
    inputs: &[SqlType],
) -> Selection {
    or_by_base_types(others, |others| select_function(made, definitions, others, inputs))
}

/// Selects among candidates. If their domains make a call ambiguous, their base types decide,
/// because earlier releases accept such calls.
fn or_by_base_types(
    mut candidates: Vec<Candidate>,
    select: impl Fn(&[Candidate]) -> Selection,
) -> Selection {
    let selection = select(&candidates);
    if !matches!(selection, Selection::Ambiguous) {
        return selection;
    }
    for arg in candidates.iter_mut().flat_map(|it| &mut it.args) {
        if let ArgType::Exact(ty) = arg {
            *ty = ty.without_alias();
        }
    }
    select(&candidates)
}

fn select_function(
    made: &UserCasts,
    definitions: &[&'static Definition],
    others: &[Candidate],
    inputs: &[SqlType],
) -> Selection {
    let inputs: Vec<SqlType> = inputs.iter().map(|ty| ty.without_typmod()).collect();
    if let Some(exact) = definitions.iter().find(|it| !it.variadic && takes_just(it, &inputs)) {
        return Selection::Found(Candidate::of(exact, exact.args.clone()));
    }
    let (variadic, mut spread): (Vec<Candidate>, Vec<Candidate>) = definitions
        .iter()
        .filter_map(|d| spread(d, inputs.len()))
        .partition(|c| c.definition.variadic);
    for other in variadic.into_iter().chain(others.iter().cloned()) {
        if !spread.iter().any(|known| known.has_args(&other.args)) {
            spread.push(other);
        }
    }
    let given: Vec<ArgType> = inputs.iter().copied().map(ArgType::Exact).collect();
    if let Some(exact) = spread.iter().find(|it| it.has_args(&given)) {
        return Selection::Found(exact.clone());
    }
    let fitting: Vec<Candidate> =
        spread.into_iter().filter(|c| fits(made, &c.args, &inputs)).collect();
    choose(made, fitting, &inputs)
}

/// Whether a definition takes just these types.
pub(crate) fn is_exact(definitions: &[&'static Definition], inputs: &[SqlType]) -> bool {
    definitions.iter().any(|definition| takes_just(definition, inputs))
}

fn takes_just(definition: &Definition, inputs: &[SqlType]) -> bool {
    let takes = |(arg, input): (&ArgType, &SqlType)| *arg == ArgType::Exact(input.without_typmod());
    definition.args.len() == inputs.len() && definition.args.iter().zip(inputs).all(takes)
}

/// Whether one of them takes values of these types, and just these; `None`: none does.
pub(crate) fn takes(
    made: &UserCasts,
    definitions: &[&'static Definition],
    types: &[SqlType],
) -> Option<bool> {
    match select(made, definitions, types) {
        Selection::Found(_) => Some(is_exact(definitions, types)),
        Selection::Ambiguous => Some(false),
        Selection::Nothing => None,
    }
}

/// As [`select`], for a call whose last argument is an array with the keyword VARIADIC.
pub(crate) fn select_variadic(
    made: &UserCasts,
    definitions: &[&'static Definition],
    inputs: &[SqlType],
) -> Selection {
    let inputs: Vec<SqlType> = inputs.iter().map(|ty| ty.without_typmod()).collect();
    let spread = |definition: &&'static Definition| {
        let mut args = definition.args.clone();
        if let Some(last @ ArgType::Exact(_)) = args.last_mut() {
            let ArgType::Exact(element) = *last else { return None };
            *last = ArgType::Exact(SqlType::array_of(element));
        }
        let takes = definition.variadic && args.len() == inputs.len() && fits(made, &args, &inputs);
        takes.then_some(Candidate { definition, args, spreads: true })
    };
    choose(made, definitions.iter().filter_map(spread).collect(), &inputs)
}

/// As [`select`], for an operator: an open operand is first taken to be of the other's type.
pub(crate) fn select_operator(
    made: &UserCasts,
    definitions: &[&'static Definition],
    inputs: &[SqlType],
) -> Selection {
    select_operator_among(made, definitions, Vec::new(), inputs)
}

/// The same with further candidates, which those with the same operands hide.
pub(crate) fn select_operator_among(
    made: &UserCasts,
    definitions: &[&'static Definition],
    others: Vec<Candidate>,
    inputs: &[SqlType],
) -> Selection {
    or_by_base_types(others, |others| {
        with_equal_operands(definitions, others, inputs)
            .map_or_else(|| select_function(made, definitions, others, inputs), Selection::Found)
    })
}

/// If just one of two operands is open, returns the operator that takes the other's type twice.
fn with_equal_operands(
    definitions: &[&'static Definition],
    others: &[Candidate],
    inputs: &[SqlType],
) -> Option<Candidate> {
    let known = match *inputs {
        [open, known] | [known, open] if is_open(open) && !is_open(known) => known.without_typmod(),
        _ => return None,
    };
    let twice = |ty| [ArgType::Exact(ty); 2];
    if let Some(definition) = definitions.iter().find(|it| it.args == twice(known)) {
        return Some(Candidate::of(definition, definition.args.clone()));
    }
    let taking = |ty| others.iter().find(|it| it.has_args(&twice(ty)));
    taking(known).or_else(|| taking(known.without_alias())).cloned()
}

pub(crate) fn is_open(ty: SqlType) -> bool {
    ty.scalar == Scalar::Unknown && !ty.is_array
}

/// The signature for that many arguments, if it takes as many.
fn spread(definition: &'static Definition, count: usize) -> Option<Candidate> {
    let mut args = definition.args.clone();
    if definition.variadic {
        let last = *args.last()?;
        if count < args.len() {
            return None;
        }
        args.resize(count, last);
    }
    (args.len() == count).then_some(Candidate { definition, args, spreads: false })
}

fn fits(made: &UserCasts, args: &[ArgType], inputs: &[SqlType]) -> bool {
    args.iter().zip(inputs).all(|(arg, input)| match arg {
        ArgType::Exact(ty) => casts_implicitly(*input, *ty) || made.is_implicit(*input, *ty),
        ArgType::AnyArray | ArgType::AnyCompatibleArray => input.is_array || is_open(*input),
        ArgType::AnyEnum => {
            matches!(input.scalar, Scalar::Enum(_)) && !input.is_array
                || is_open(*input) && inputs.iter().any(|i| !is_open(*i))
        }
        ArgType::AnyNonArray | ArgType::AnyCompatibleNonArray => !input.is_array,
        ArgType::AnyRange | ArgType::AnyCompatibleRange => {
            is_open(*input) || !input.is_array && matches!(input.scalar, Scalar::Range(_))
        }
        ArgType::AnyMultirange | ArgType::AnyCompatibleMultirange => {
            is_open(*input) || !input.is_array && matches!(input.scalar, Scalar::Multirange(_))
        }
        ArgType::AnyElement | ArgType::AnyCompatible | ArgType::Any => true,
    }) && Polymorphs::of(args, inputs).is_some()
}

/// Whether the cast needs not be written.
pub fn casts_implicitly(from: SqlType, to: SqlType) -> bool {
    is_open(from)
        || paths::find(from, to).is_some_and(|(context, _)| context == CastContext::Implicit)
}

fn choose(made: &UserCasts, mut candidates: Vec<Candidate>, inputs: &[SqlType]) -> Selection {
    match candidates.len() {
        0 => return Selection::Nothing,
        1 => return Selection::Found(candidates.remove(0)),
        _ => {}
    }
    let exact = |c: &Candidate| score(c, inputs, is_base_of);
    keep_best(&mut candidates, exact);
    if candidates.len() > 1 {
        let preferred = |c: &Candidate| {
            score(c, inputs, |arg, input| {
                is_base_of(arg, input)
                    || category(arg) == category(ArgType::Exact(input)) && is_preferred(arg)
            })
        };
        keep_best(&mut candidates, preferred);
    }
    let opens: Vec<usize> = (0..inputs.len()).filter(|i| is_open(inputs[*i])).collect();
    if candidates.len() > 1 && !opens.is_empty() {
        keep_by_category(&mut candidates, &opens);
    }
    if candidates.len() > 1 && !opens.is_empty() && opens.len() < inputs.len() {
        keep_by_known_type(made, &mut candidates, inputs);
    }
    if candidates.len() == 1 {
        Selection::Found(candidates.remove(0))
    } else {
        Selection::Ambiguous
    }
}

fn score(
    candidate: &Candidate,
    inputs: &[SqlType],
    counts: impl Fn(ArgType, SqlType) -> bool,
) -> usize {
    candidate
        .args
        .iter()
        .zip(inputs)
        .filter(|(arg, input)| !is_open(**input) && counts(**arg, **input))
        .count()
}

fn keep_best(candidates: &mut Vec<Candidate>, score: impl Fn(&Candidate) -> usize) {
    let best = candidates.iter().map(&score).max().unwrap_or(0);
    candidates.retain(|c| score(c) == best);
}

fn category(arg: ArgType) -> char {
    match arg {
        ArgType::Exact(ty) if ty.is_array => 'A',
        ArgType::Exact(ty) => ty.scalar.category(),
        _ => 'P',
    }
}

fn is_preferred(arg: ArgType) -> bool {
    matches!(arg, ArgType::Exact(ty) if !ty.is_array && ty.scalar.is_preferred())
        && domain_of(&arg).is_none()
}

/// Open arguments are strings if any candidate takes a string there, else of the category on which
/// all agree.
fn keep_by_category(candidates: &mut Vec<Candidate>, opens: &[usize]) {
    let mut slots = Vec::with_capacity(opens.len());
    for &at in opens {
        let first = category(candidates[0].args[at]);
        let string = candidates.iter().any(|c| category(c.args[at]) == 'S');
        if !string && candidates.iter().any(|c| category(c.args[at]) != first) {
            return;
        }
        let wanted = if string { 'S' } else { first };
        let preferred =
            candidates.iter().any(|c| category(c.args[at]) == wanted && is_preferred(c.args[at]));
        slots.push((at, wanted, preferred));
    }
    let keeps = |c: &Candidate| {
        slots.iter().all(|(at, wanted, preferred)| {
            category(c.args[*at]) == *wanted && (!preferred || is_preferred(c.args[*at]))
        })
    };
    if candidates.iter().any(keeps) {
        candidates.retain(keeps);
    }
}

/// If all decided arguments have one type, the open ones are taken to have it too.
fn keep_by_known_type(made: &UserCasts, candidates: &mut Vec<Candidate>, inputs: &[SqlType]) {
    let mut known = inputs.iter().copied().filter(|ty| !is_open(*ty));
    let Some(first) = known.next() else { return };
    if known.any(|ty| ty != first) {
        return;
    }
    let all = vec![first; inputs.len()];
    let mut fitting = candidates.iter().filter(|c| fits(made, &c.args, &all));
    if let (Some(only), None) = (fitting.next(), fitting.next()) {
        *candidates = vec![only.clone()];
    }
}

/// What a call makes of its arguments' types.
#[derive(Clone, PartialEq, Debug)]
pub struct Signature {
    /// What the arguments are cast to; `None` for one that is taken as it is.
    pub args: Vec<Option<SqlType>>,
    pub result: SqlType,
}

impl Signature {
    /// That of a candidate that is called with arguments of these types.
    pub(crate) fn of(candidate: &Candidate, inputs: &[SqlType]) -> Result<Self> {
        let polymorphs = Polymorphs::of(&candidate.args, inputs).unwrap_or_default();
        let polymorphic = |arg: ArgType| polymorphs.concrete(arg);
        let target = |arg: &ArgType| {
            if *arg == ArgType::Any { Ok(None) } else { polymorphic(*arg).map(Some) }
        };
        Ok(Self {
            args: candidate.args.iter().map(target).collect::<Result<_>>()?,
            result: polymorphic(candidate.definition.result)?,
        })
    }

    /// That of the definition that is chosen for arguments of these types.
    pub(crate) fn chosen(selection: Selection, inputs: &[SqlType]) -> Option<Self> {
        match selection {
            Selection::Found(candidate) => Self::of(&candidate, inputs).ok(),
            Selection::Nothing | Selection::Ambiguous => None,
        }
    }
}

/// Casts the arguments to the candidate's types; answers them and the type of the result.
pub(crate) fn cast_arguments(
    cx: &ExprContext<'_>,
    candidate: &Candidate,
    args: Vec<TypedExpr>,
) -> Result<(Vec<TypedExpr>, SqlType)> {
    let inputs: Vec<SqlType> = args.iter().map(|a| a.ty).collect();
    let signature = Signature::of(candidate, &inputs)?;
    let mut cast = Vec::with_capacity(args.len());
    let vector = inputs.iter().find(|ty| ty.is_vector());
    let vector = vector.filter(|_| candidate.args == [ArgType::AnyArray; 2]);
    for (arg, target) in args.into_iter().zip(signature.args) {
        let arg = match vector {
            Some(vector) if arg.is_unknown() && !is_array_literal(&arg) => {
                coerce(cx, arg, *vector, CastContext::Implicit)?
            }
            _ => arg,
        };
        let Some(target) = target else {
            cast.push(leave_open(cx, arg)?);
            continue;
        };
        // The modifier stays on: rules may use it.
        // Nor does a row become any record: its type gives the names of its columns.
        let is_record =
            target == Scalar::Record.into() && arg.ty.scalar.is_row() && !arg.ty.is_array;
        cast.push(if is_record {
            arg
        } else if arg.ty.without_typmod() == target {
            let arg =
                if signature.result.scalar.is_row() { keeping_names(arg, target) } else { arg };
            TypedExpr { ty: SqlType { alias: target.alias, ..arg.ty }, ..arg }
        } else {
            coerce(cx, arg, target, CastContext::Implicit)?
        });
    }
    Ok((cast, signature.result))
}

/// Whether a literal has the text form of an array, which a vector is compared with too.
fn is_array_literal(arg: &TypedExpr) -> bool {
    matches!(constant(&arg.expr, arg.ty), Some(Datum::Text(text)) if text.contains('{'))
}

/// Casts the arguments to the candidate's types and makes the call.
pub(crate) fn apply(
    cx: &ExprContext<'_>,
    candidate: &Candidate,
    args: Vec<TypedExpr>,
    name: &str,
) -> Result<TypedExpr> {
    let definition = candidate.definition;
    let (cast, result) = cast_arguments(cx, candidate, args)?;
    let mut cast = json_casts::applied(cx, &definition.name, cast)?;
    let collation = collation::of_call(&definition.name, &cast)?;
    let used = collation.for_call(&definition.name, &cast, cx.settings);
    if let Some(call) = collation::in_language(&definition.name, used, &cast) {
        return Ok(call.collated(collation));
    }
    if let Body::Build(rule) = definition.body {
        cast.iter_mut().for_each(|arg| arg.collation = used);
        return Ok(rule(&Build { resolver: cx, name, result }, cast)?.collated(collation));
    }
    text_search::objects::add_definitions(cx.settings, definition, &mut cast);
    let types = cast.iter().map(|a| a.ty.without_typmod()).collect();
    let function = VectorisedFunction::new(definition, types, result);
    let function =
        if candidate.spreads { function.spreading() } else { function }.collated(used.collation());
    Ok(TypedExpr::new(function.of(cast.into_iter().map(|a| a.expr).collect()), result)
        .collated(collation))
}
