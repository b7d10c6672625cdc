//! Resolves calls of user-defined functions and operators.
//!
//! Each becomes a definition like the built-in ones, so that one set of rules chooses among both.
//! Definitions live as long as the process; a changed function gets a new one.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

use common::composites::{Attribute, RowDefinition, RowType, version_of};
use common::types::{Scalar, SqlType};
use datafusion::logical_expr::Volatility;

use crate::context::ExprContext;
use crate::definition::{ArgType, Body, Definition};
use crate::error::{FunctionError, Result};
use crate::library::container::{multiranges, ranges};
use crate::resolve::overloads::{
    Candidate, Selection, cast_arguments, select_among, select_operator, select_operator_among,
};
use crate::resolve::polymorphic_types::Polymorphs;
use crate::resolve::registry;
use crate::routines::{Callee, Operator, Parameter, Routine, RoutineType};
use crate::typed_expr::TypedExpr;
use crate::vectorised::VectorisedFunction;

impl Callee {
    /// A call with a value for each parameter.
    pub fn call(&self, cx: &ExprContext<'_>, args: Vec<TypedExpr>) -> Result<TypedExpr> {
        match self {
            Self::Routine(routine) => call(cx, routine, args, None),
            Self::BuiltIn(name) => crate::resolve::call(cx, name, args, false),
        }
    }
}

impl RoutineType {
    fn signature(&self) -> ArgType {
        match self {
            Self::Value(ty) => ArgType::Exact(ty.without_typmod()),
            Self::Polymorphic(name) => ArgType::parse(name),
        }
    }
}

impl Parameter {
    /// Whether it has the name that users gave a type, if they gave it one.
    fn is_called(&self, ty: SqlType) -> bool {
        matches!(&self.ty, RoutineType::Value(own) if own.alias == ty.alias)
    }
}

impl Routine {
    fn definition(&self) -> &'static Definition {
        static KNOWN: Mutex<BTreeMap<String, &'static Definition>> = Mutex::new(BTreeMap::new());
        let args: Vec<ArgType> =
            self.parameters.iter().map(|parameter| parameter.ty.signature()).collect();
        let result = self.result.signature();
        // A type's versions are equal, but have other labels or columns.
        let version =
            |ty: &ArgType| if let ArgType::Exact(ty) = ty { version_of(*ty) } else { (0, 0) };
        let versions: Vec<_> = args.iter().chain([&result]).map(version).collect();
        let key = format!(
            "routine {}: {}({args:?}) {result:?} {versions:?} {} {}",
            self.oid, self.name, self.returns_set, self.is_strict
        );
        let mut known = KNOWN.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(found) = known.get(&key) {
            return found;
        }
        let definition: &'static Definition = Box::leak(Box::new(Definition {
            name: self.name.clone(),
            key: key.clone(),
            args,
            variadic: false,
            result,
            strict: self.is_strict,
            // Nothing computes it before its time.
            volatility: Volatility::Volatile,
            body: Body::Routine { oid: self.oid, returns_set: self.returns_set },
            hidden: true,
            extension: None,
        }));
        known.insert(key, definition);
        definition
    }

    /// The result, with the types that polymorphic output arguments have for these arguments.
    fn with_outputs(&self, result: SqlType, given: &[SqlType]) -> Result<SqlType> {
        let is_open = self.outputs.iter().any(|ty| matches!(ty, RoutineType::Polymorphic(_)));
        let Some(row) = result.row_definition().filter(|_| is_open) else { return Ok(result) };
        let polymorphs = Polymorphs::of(&self.definition().args, given).unwrap_or_default();
        let column = |(column, ty): (&Attribute, &RoutineType)| {
            Ok((column.name.clone(), polymorphs.concrete(ty.signature())?))
        };
        let columns =
            row.attributes.iter().zip(&self.outputs).map(column).collect::<Result<Vec<_>>>()?;
        Ok(Scalar::Row(RowType::intern(RowDefinition::anonymous(columns))).into())
    }

    /// Which parameter each argument is for, when so many have no name and the others these; `None`
    /// when it cannot be called so.
    fn positions(&self, positional: usize, named: &[&str]) -> Option<Vec<usize>> {
        let last = self.parameters.len().checked_sub(1);
        let mut positions: Vec<usize> = (0..positional).collect();
        if positional > self.parameters.len() {
            let last = last.filter(|_| self.is_variadic)?;
            positions.iter_mut().for_each(|position| *position = (*position).min(last));
        }
        for name in named {
            let position = self
                .parameters
                .iter()
                .position(|parameter| parameter.name.as_deref() == Some(*name))?;
            if positions.contains(&position) {
                return None;
            }
            positions.push(position);
        }
        let is_complete = (0..self.parameters.len())
            .all(|at| positions.contains(&at) || self.parameters[at].default.is_some());
        is_complete.then_some(positions)
    }
}

/// The function that a call means.
pub enum Chosen {
    /// With the parameter of each argument; whether the last ones are elements of the last
    /// parameter's array.
    Routine {
        routine: Arc<Routine>,
        positions: Vec<usize>,
        spreads: bool,
    },
    /// A built-in function.
    BuiltIn,
    Nothing,
    Ambiguous,
}

/// Chooses among functions of one name, and the built-in ones of that name (`own`), if there are
/// any. `variadic`: the keyword comes before the last argument.
pub fn choose(
    cx: &ExprContext<'_>,
    routines: &[Arc<Routine>],
    own: Option<&str>,
    types: &[SqlType],
    names: &[&str],
    variadic: bool,
) -> Chosen {
    let positional = types.len() - names.len();
    let mut ways = Vec::new();
    // If domains make the call ambiguous, the routine with the fewest other domains wins.
    let others = |routine: &Routine| {
        let repeated = routine.parameters.last().into_iter().cycle();
        let given = routine.parameters.iter().chain(repeated).zip(types);
        given.filter(|(parameter, ty)| !parameter.is_called(**ty)).count()
    };
    // The routines come in the order of the search path, which counts before VARIADIC does.
    let place = |routine: &Routine| routines.iter().position(|it| it.schema == routine.schema);
    let mut routines: Vec<&Arc<Routine>> = routines.iter().collect();
    routines.sort_by_cached_key(|it| (others(it), place(it), it.is_variadic));
    // Where arguments have names, none are gathered into an array.
    for routine in
        routines.into_iter().filter(|routine| !routine.is_variadic || variadic || names.is_empty())
    {
        let Some(positions) = routine.positions(positional, names) else { continue };
        let last = routine.parameters.len().saturating_sub(1);
        let spreads = routine.is_variadic && !variadic && positions.contains(&last);
        let definition = routine.definition();
        let args = positions.iter().map(|position| match definition.args[*position] {
            ArgType::Exact(array) if spreads && *position == last => {
                ArgType::Exact(array.element())
            }
            ArgType::AnyArray if spreads && *position == last => ArgType::AnyElement,
            ArgType::AnyCompatibleArray if spreads && *position == last => ArgType::AnyCompatible,
            other => other,
        });
        ways.push((Candidate::of(definition, args.collect()), routine, positions, spreads));
    }
    let own = own
        .filter(|name| names.is_empty() && !variadic && !registry::is_operator_symbol(name))
        .map(|name| registry::named(name, cx.extensions()))
        .unwrap_or_default();
    let is_hidden = |own: &Definition| {
        ways.iter().any(|(candidate, routine, ..)| hides(cx, routine, candidate, own))
    };
    let own: Vec<_> = own.iter().copied().filter(|it| !is_hidden(it)).collect();
    let candidates = ways.iter().map(|(candidate, ..)| candidate.clone()).collect();
    match select_among(cx.casts(), &own, candidates, types) {
        Selection::Found(found) => match ways
            .into_iter()
            .find(|(candidate, ..)| std::ptr::eq(candidate.definition, found.definition))
        {
            Some((_, routine, positions, spreads)) => {
                Chosen::Routine { routine: Arc::clone(routine), positions, spreads }
            }
            None => Chosen::BuiltIn,
        },
        Selection::Nothing => Chosen::Nothing,
        Selection::Ambiguous => Chosen::Ambiguous,
    }
}

/// Whether a routine has the arguments of a built-in definition, and precedes it in the search
/// path.
fn hides(cx: &ExprContext<'_>, routine: &Routine, called: &Candidate, own: &Definition) -> bool {
    cx.settings.before_pg_catalog().contains(&routine.schema)
        && own.extension.is_none()
        && called.has_args(&own.args)
}

/// Whether one of these operators hides the built-in one that operands of these types mean.
pub fn hides_operator(
    cx: &ExprContext<'_>,
    operators: &[Arc<Operator>],
    types: &[SqlType],
) -> bool {
    let Some(first) = operators.first().filter(|_| !cx.settings.before_pg_catalog().is_empty())
    else {
        return false;
    };
    let own = registry::named(&first.signature.name, cx.extensions());
    let Selection::Found(own) = select_operator(cx.casts(), &own, types) else { return false };
    operators.iter().any(|operator| {
        let definition = operator.signature.definition();
        let called = Candidate::of(definition, definition.args.clone());
        hides(cx, &operator.signature, &called, own.definition)
    })
}

/// The operator that operands of these types mean; `Ok(None)`: one of the built-in ones, which
/// count if `with_own`, or none.
pub fn choose_operator(
    cx: &ExprContext<'_>,
    operators: &[Arc<Operator>],
    with_own: bool,
    types: &[SqlType],
) -> Result<Option<Arc<Operator>>, Ambiguous> {
    let Some(first) = operators.first() else { return Ok(None) };
    let own = if with_own {
        registry::named(&first.signature.name, cx.extensions())
    } else {
        Default::default()
    };
    let candidate = |operator: &Arc<Operator>| {
        let definition = operator.signature.definition();
        (definition.args.len() == types.len())
            .then(|| Candidate::of(definition, definition.args.clone()))
    };
    match select_operator_among(
        cx.casts(),
        &own,
        operators.iter().filter_map(candidate).collect(),
        types,
    ) {
        Selection::Found(found) => Ok(operators
            .iter()
            .find(|operator| std::ptr::eq(operator.signature.definition(), found.definition))
            .cloned()),
        Selection::Nothing => Ok(None),
        Selection::Ambiguous => Err(Ambiguous),
    }
}

/// Several candidates fit equally well.
#[derive(Clone, Copy, Debug)]
pub struct Ambiguous;

/// The value of each parameter among a call's arguments, as [`Chosen::Routine`] places them. `None`
/// stands for a default.
pub fn by_parameter(
    cx: &ExprContext<'_>,
    routine: &Routine,
    (positions, spreads): (&[usize], bool),
    arguments: Vec<TypedExpr>,
) -> Result<Vec<Option<TypedExpr>>> {
    let mut taken = vec![Vec::new(); routine.parameters.len()];
    arguments.into_iter().zip(positions).for_each(|(value, at)| taken[*at].push(value));
    if let Some(rest) = taken.last_mut().filter(|_| spreads) {
        *rest = vec![super::array_constructor(cx, std::mem::take(rest))?];
    }
    Ok(taken.iter_mut().map(Vec::pop).collect())
}

/// A call with a value for each parameter. A set is a list of `row`s, which may be more than the
/// function says of its result.
pub fn call(
    cx: &ExprContext<'_>,
    routine: &Routine,
    args: Vec<TypedExpr>,
    row: Option<SqlType>,
) -> Result<TypedExpr> {
    let definition = routine.definition();
    let (cast, result) =
        cast_arguments(cx, &Candidate::of(definition, definition.args.clone()), args)?;
    let types: Vec<SqlType> = cast.iter().map(|arg| arg.ty.without_typmod()).collect();
    let result = row.map_or_else(|| routine.with_outputs(result, &types), Ok)?;
    let collation = crate::collation::common_collation(&cast)?;
    let args = cast.into_iter().map(|arg| crate::casts::canonical(arg).expr).collect();
    let call = match result.scalar {
        Scalar::Range(_) if routine.is_constructor => {
            registry::call_hidden(ranges::CONSTRUCTOR, types, result, args)
        }
        Scalar::Multirange(_) if routine.is_constructor => {
            registry::call_hidden(multiranges::CONSTRUCTOR, types, result, args)
        }
        _ => VectorisedFunction::new(definition, types, result)
            .collated(collation.collation())
            .of(args),
    };
    Ok(TypedExpr::new(call, result).collated(collation))
}

/// The call of a statement's locking query, which gives `row`s. No user-defined function has so
/// small an oid.
pub fn call_locking(number: common::ids::Oid, args: Vec<TypedExpr>, row: SqlType) -> TypedExpr {
    let routine = Routine {
        oid: number,
        schema: String::new(),
        name: "locked_rows".to_owned(),
        is_procedure: false,
        is_aggregate: false,
        same_as: None,
        direct_arguments: 0,
        parameters: Vec::new(),
        is_variadic: false,
        result: RoutineType::Value(Scalar::Record.into()),
        outputs: Vec::new(),
        result_domain: None,
        returns_set: true,
        column: None,
        is_strict: false,
        is_immutable: false,
        is_volatile: true,
        sql: None,
        is_constructor: false,
    };
    let (types, args) = args.into_iter().map(|arg| (arg.ty, arg.expr)).unzip();
    TypedExpr::new(VectorisedFunction::new(routine.definition(), types, row).of(args), row)
}

/// The type that one of a signature with these parameters is when values of these types are given;
/// `None` when nothing determines it.
pub fn concrete(
    parameters: &[RoutineType],
    wanted: &RoutineType,
    given: &[SqlType],
) -> Option<SqlType> {
    let mut args: Vec<ArgType> = parameters.iter().map(RoutineType::signature).collect();
    // The rest of the values are the last parameter's elements.
    if let Some(last) = args.last().copied().filter(|_| given.len() > args.len()) {
        args.resize(given.len(), last);
    }
    Polymorphs::of(&args, given)?.concrete(wanted.signature()).ok()
}

/// A call of an aggregate for an array of the values of the rows. Calls that have the same
/// `partition` of a window get beginnings of the same array.
pub fn call_aggregate(
    routine: &Routine,
    rows: TypedExpr,
    direct: Vec<TypedExpr>,
    partition: Option<TypedExpr>,
    given: &[SqlType],
    collation: crate::collation::Derivation,
) -> Result<TypedExpr> {
    let parameters: Vec<RoutineType> =
        routine.parameters.iter().map(|parameter| parameter.ty.clone()).collect();
    let result =
        concrete(&parameters, &routine.result, given).ok_or(FunctionError::UndecidedPolymorphic)?;
    let (types, args): (Vec<_>, Vec<_>) = std::iter::once(rows)
        .chain(direct)
        .chain(partition)
        .map(|arg| (arg.ty.without_typmod(), crate::casts::canonical(arg).expr))
        .unzip();
    let call = VectorisedFunction::new(routine.definition(), types, result)
        .collated(collation.collation())
        .of(args);
    Ok(TypedExpr::new(call, result).collated(collation))
}
