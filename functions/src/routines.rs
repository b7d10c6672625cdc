//! Functions that users made. A coordinator runs them ([`crate::context::CatalogLookup::run_routine`]); here is which of them a call means.
//!
//! Each becomes a definition like those of this crate, so that one set of rules chooses among both. Definitions live as long as the process; a changed
//! function is a new one.

use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, Mutex, PoisonError};

use common::composites::{Attribute, RowDefinition, RowType, version_of};
use common::datum::Datum;
use common::ids::Oid;
use common::types::{Scalar, SqlType};
use datafusion::logical_expr::expr::ScalarFunction;
use datafusion::logical_expr::{Expr, Volatility};
use imbl::OrdMap;

use crate::casts::made::MadeCasts;
use crate::context::ExprContext;
use crate::definition::{ArgType, Body, Definition};
use crate::error::{FunctionError, Result};
use crate::library::{multiranges, ranges};
use crate::lifted::LiftedFunction;
use crate::polymorphs::Polymorphs;
use crate::registry;
use crate::resolution::{Candidate, Selection, cast_arguments, select_among, select_operator_among};
use crate::typed_expr::TypedExpr;

/// An argument or a result: a type, or a polymorphic one by its name.
#[derive(Clone, Debug)]
pub enum RoutineType {
    Value(SqlType),
    Polymorphic(String),
}

/// There may be a function of a domain beside that of the type it is made over.
impl PartialEq for RoutineType {
    fn eq(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Value(a), Self::Value(b)) => a == b && a.alias == b.alias,
            (Self::Polymorphic(a), Self::Polymorphic(b)) => a == b,
            _ => false,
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

/// An argument that callers give.
#[derive(Clone, PartialEq, Debug)]
pub struct Parameter {
    pub name: Option<String>,
    pub ty: RoutineType,
    /// SQL text.
    pub default: Option<String>,
    /// The domain whose conditions its values fulfil.
    pub domain: Option<Oid>,
}

impl Parameter {
    /// Whether it has the name that users gave a type, if they gave it one.
    fn is_called(&self, ty: SqlType) -> bool {
        matches!(&self.ty, RoutineType::Value(own) if own.alias == ty.alias)
    }
}

/// A function as its callers see it.
#[derive(Clone, Debug)]
pub struct Routine {
    pub oid: Oid,
    pub schema: String,
    pub name: String,
    pub is_procedure: bool,
    /// It is called with an array of the rows' values.
    pub is_aggregate: bool,
    /// The server's own aggregate that an aggregate is another name of.
    pub same_as: Option<String>,
    pub parameters: Vec<Parameter>,
    /// The last parameter takes the rest of the arguments as an array.
    pub is_variadic: bool,
    pub result: RoutineType,
    /// Of a result that is a row of output arguments, their types: polymorphic ones are known in a call only.
    pub outputs: Vec<RoutineType>,
    /// The domain whose conditions the result fulfils.
    pub result_domain: Option<Oid>,
    pub returns_set: bool,
    /// What the only column of the result is called, when the function says it.
    pub column: Option<String>,
    pub is_strict: bool,
    /// The body of a function in SQL, if it means the same in the place of a call.
    pub sql: Option<String>,
    /// It came with the type of ranges or multiranges that it returns, and has no body.
    pub is_constructor: bool,
}

/// What is called under another name: an operator's or a cast's function.
#[derive(Clone, Debug)]
pub enum Callee {
    Routine(Arc<Routine>),
    /// One of the server's own, by its name.
    BuiltIn(String),
}

impl Callee {
    /// A call with a value for each parameter.
    pub fn call(&self, cx: &ExprContext<'_>, args: Vec<TypedExpr>) -> Result<TypedExpr> {
        match self {
            Self::Routine(routine) => call(cx, routine, args, None),
            Self::BuiltIn(name) => crate::resolve::call(cx, name, args, false),
        }
    }
}

/// An operator that a user made.
#[derive(Clone, Debug)]
pub struct Operator {
    /// Its symbol for a name, its operands for parameters.
    pub signature: Routine,
    /// None for a shell.
    pub function: Option<Callee>,
}

/// The functions of one state of the catalog, by name, with the operators and casts that users made of functions.
#[derive(Clone, Default, Debug)]
pub struct Routines {
    /// Each list is in the order of oids.
    by_name: OrdMap<String, Vec<Arc<Routine>>>,
    by_oid: OrdMap<Oid, Arc<Routine>>,
    operators: HashMap<String, Vec<Arc<Operator>>>,
    casts: MadeCasts,
}

/// Two states of a catalog are told apart by their versions.
impl PartialEq for Routines {
    fn eq(&self, other: &Self) -> bool {
        std::ptr::eq(self, other)
    }
}

impl Routines {
    /// Adds, replaces or removes a function.
    pub fn set(&mut self, oid: Oid, new: Option<Routine>) {
        if let Some(old) = self.by_oid.remove(&oid) {
            let mut namesakes = self.by_name.remove(&old.name).unwrap_or_default();
            namesakes.retain(|routine| routine.oid != oid);
            self.by_name.extend((!namesakes.is_empty()).then(|| (old.name.clone(), namesakes)));
        }
        if let Some(new) = new.map(Arc::new) {
            let namesakes = self.by_name.entry(new.name.clone()).or_default();
            namesakes.insert(namesakes.partition_point(|routine| routine.oid < oid), Arc::clone(&new));
            self.by_oid.insert(oid, new);
        }
    }

    /// A function by oid.
    pub fn by_oid(&self, oid: Oid) -> Option<&Arc<Routine>> {
        self.by_oid.get(&oid)
    }

    /// The same functions with other operators and casts.
    #[must_use]
    pub fn with_operators(self, operators: impl IntoIterator<Item = Operator>, casts: MadeCasts) -> Self {
        let mut all = Self { operators: HashMap::new(), casts, ..self };
        for operator in operators {
            all.operators.entry(operator.signature.name.clone()).or_default().push(Arc::new(operator));
        }
        all
    }

    /// What all functions and operators are called.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.by_name.keys().chain(self.operators.keys()).map(String::as_str)
    }

    /// The same without a function or an operator.
    #[must_use]
    pub fn without(&self, gone: Oid) -> Self {
        let mut rest = self.clone();
        rest.set(gone, None);
        rest.operators.values_mut().for_each(|all| all.retain(|one| one.signature.oid != gone));
        rest
    }

    /// Those that a name may mean: in its schema, or in those of the search path, of which the first ones hide others with the same arguments. A reference
    /// in the place of the schema means its object.
    pub fn named(&self, search_path: &[String], schema: Option<&str>, name: &str) -> Vec<Arc<Routine>> {
        if let Some(oid) = schema.and_then(Oid::of_reference) {
            return self.by_oid.get(&oid).cloned().into_iter().collect();
        }
        self.by_name.get(name).map_or_else(Vec::new, |all| meant(all, search_path, schema, |routine| routine))
    }

    /// The operators that a symbol may mean, likewise.
    pub fn operators(&self, search_path: &[String], schema: Option<&str>, symbol: &str) -> Vec<Arc<Operator>> {
        self.operators.get(symbol).map_or_else(Vec::new, |all| meant(all, search_path, schema, |operator| &operator.signature))
    }

    /// An operator by oid.
    pub fn operator(&self, oid: Oid) -> Option<&Arc<Operator>> {
        self.operators.values().flatten().find(|operator| operator.signature.oid == oid)
    }

    /// The casts.
    pub fn casts(&self) -> &MadeCasts {
        &self.casts
    }
}

fn meant<T>(all: &[Arc<T>], search_path: &[String], schema: Option<&str>, signature: impl Fn(&T) -> &Routine) -> Vec<Arc<T>> {
    let in_schema = |schema: &str| all.iter().filter(|one| signature(one).schema == schema).cloned().collect::<Vec<_>>();
    if let Some(oid) = schema.and_then(Oid::of_reference) {
        return all.iter().filter(|one| signature(one).oid == oid).cloned().collect();
    }
    if let Some(schema) = schema {
        return in_schema(schema);
    }
    let mut found: Vec<Arc<T>> = Vec::new();
    for one in search_path.iter().flat_map(|schema| in_schema(schema)) {
        let types = |one: &T| signature(one).parameters.iter().map(|parameter| parameter.ty.clone()).collect::<Vec<_>>();
        if !found.iter().any(|known| types(known) == types(&one)) {
            found.push(one);
        }
    }
    found
}

impl Routine {
    fn definition(&self) -> &'static Definition {
        static KNOWN: Mutex<BTreeMap<String, &'static Definition>> = Mutex::new(BTreeMap::new());
        let args: Vec<ArgType> = self.parameters.iter().map(|parameter| parameter.ty.signature()).collect();
        let result = self.result.signature();
        // A type's versions are equal, but have other labels or columns.
        let version = |ty: &ArgType| if let ArgType::Exact(ty) = ty { version_of(*ty) } else { (0, 0) };
        let versions: Vec<_> = args.iter().chain([&result]).map(version).collect();
        let key = format!("routine {}: {}({args:?}) {result:?} {versions:?} {} {}", self.oid, self.name, self.returns_set, self.is_strict);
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
        }));
        known.insert(key, definition);
        definition
    }

    /// The result, with the types that polymorphic output arguments have for these arguments.
    fn with_outputs(&self, result: SqlType, given: &[SqlType]) -> Result<SqlType> {
        let is_open = self.outputs.iter().any(|ty| matches!(ty, RoutineType::Polymorphic(_)));
        let Some(row) = result.row_definition().filter(|_| is_open) else { return Ok(result) };
        let polymorphs = Polymorphs::of(&self.definition().args, given).unwrap_or_default();
        let column = |(column, ty): (&Attribute, &RoutineType)| Ok((column.name.clone(), polymorphs.concrete(ty.signature())?));
        let columns = row.attributes.iter().zip(&self.outputs).map(column).collect::<Result<Vec<_>>>()?;
        Ok(Scalar::Row(RowType::intern(RowDefinition::anonymous(columns))).into())
    }

    /// Which parameter each argument is for, when so many have no name and the others these; `None` when it cannot be called so.
    fn places(&self, positional: usize, named: &[&str]) -> Option<Vec<usize>> {
        let last = self.parameters.len().checked_sub(1);
        let mut places: Vec<usize> = (0..positional).collect();
        if positional > self.parameters.len() {
            let last = last.filter(|_| self.is_variadic)?;
            places.iter_mut().for_each(|place| *place = (*place).min(last));
        }
        for name in named {
            let place = self.parameters.iter().position(|parameter| parameter.name.as_deref() == Some(*name))?;
            if places.contains(&place) {
                return None;
            }
            places.push(place);
        }
        let is_complete = (0..self.parameters.len()).all(|at| places.contains(&at) || self.parameters[at].default.is_some());
        is_complete.then_some(places)
    }
}

/// The function that a call means.
pub enum Chosen {
    /// With the parameter of each argument; whether the last ones are elements of the last parameter's array.
    Routine {
        routine: Arc<Routine>,
        places: Vec<usize>,
        spreads: bool,
    },
    /// One of the server's own.
    BuiltIn,
    Nothing,
    Ambiguous,
}

/// Chooses among functions of one name, and the server's own of that name (`own`), if there are any. `variadic`: the keyword stands before the last argument.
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
    // Of those that differ by a domain only, the first one wins.
    let others = |routine: &Routine| routine.parameters.iter().zip(types).filter(|(parameter, ty)| !parameter.is_called(**ty)).count();
    let mut routines: Vec<&Arc<Routine>> = routines.iter().collect();
    routines.sort_by_key(|routine| (routine.is_variadic, others(routine)));
    // Where arguments have names, none are gathered into an array.
    for routine in routines.into_iter().filter(|routine| !routine.is_variadic || variadic || names.is_empty()) {
        let Some(places) = routine.places(positional, names) else { continue };
        let last = routine.parameters.len().saturating_sub(1);
        let spreads = routine.is_variadic && !variadic && places.contains(&last);
        let definition = routine.definition();
        let args = places.iter().map(|place| match definition.args[*place] {
            ArgType::Exact(array) if spreads && *place == last => ArgType::Exact(array.element()),
            ArgType::AnyArray if spreads && *place == last => ArgType::AnyElement,
            ArgType::AnyCompatibleArray if spreads && *place == last => ArgType::AnyCompatible,
            other => other,
        });
        ways.push((Candidate::of(definition, args.collect()), routine, places, spreads));
    }
    let own = own.filter(|name| names.is_empty() && !variadic && !registry::is_operator_symbol(name)).map_or(&[][..], registry::named);
    let candidates = ways.iter().map(|(candidate, ..)| candidate.clone()).collect();
    match select_among(cx.casts(), own, candidates, types) {
        Selection::Found(found) => match ways.into_iter().find(|(candidate, ..)| std::ptr::eq(candidate.definition, found.definition)) {
            Some((_, routine, places, spreads)) => Chosen::Routine { routine: Arc::clone(routine), places, spreads },
            None => Chosen::BuiltIn,
        },
        Selection::Nothing => Chosen::Nothing,
        Selection::Ambiguous => Chosen::Ambiguous,
    }
}

/// The operator that operands of these types mean; `Ok(None)`: one of the server's own, which count if `with_own`, or none.
pub fn choose_operator(
    cx: &ExprContext<'_>,
    operators: &[Arc<Operator>],
    with_own: bool,
    types: &[SqlType],
) -> Result<Option<Arc<Operator>>, Ambiguous> {
    let Some(first) = operators.first() else { return Ok(None) };
    let own = if with_own { registry::named(&first.signature.name) } else { &[] };
    let candidate = |operator: &Arc<Operator>| {
        let definition = operator.signature.definition();
        (definition.args.len() == types.len()).then(|| Candidate::of(definition, definition.args.clone()))
    };
    match select_operator_among(cx.casts(), own, operators.iter().filter_map(candidate).collect(), types) {
        Selection::Found(found) => {
            Ok(operators.iter().find(|operator| std::ptr::eq(operator.signature.definition(), found.definition)).cloned())
        }
        Selection::Nothing => Ok(None),
        Selection::Ambiguous => Err(Ambiguous),
    }
}

/// Several candidates fit equally well.
#[derive(Clone, Copy, Debug)]
pub struct Ambiguous;

/// A call with a value for each parameter. A set is a list of `row`s, which may be more than the function says of its result.
pub fn call(cx: &ExprContext<'_>, routine: &Routine, args: Vec<TypedExpr>, row: Option<SqlType>) -> Result<TypedExpr> {
    let definition = routine.definition();
    let (cast, result) = cast_arguments(cx, &Candidate::of(definition, definition.args.clone()), args)?;
    let types: Vec<SqlType> = cast.iter().map(|arg| arg.ty.without_typmod()).collect();
    let result = row.map_or_else(|| routine.with_outputs(result, &types), Ok)?;
    let collation = crate::collation::common_collation(&cast)?;
    let args = cast.into_iter().map(|arg| crate::casts::canonical(arg).expr).collect();
    let call = match result.scalar {
        Scalar::Range(_) if routine.is_constructor => registry::call_hidden(ranges::CONSTRUCTOR, types, result, args),
        Scalar::Multirange(_) if routine.is_constructor => registry::call_hidden(multiranges::CONSTRUCTOR, types, result, args),
        _ => LiftedFunction::new(definition, types, result).collated(collation.collation()).of(args),
    };
    Ok(TypedExpr::new(call, result).collated(collation))
}

/// The type that one of a signature with these parameters is when values of these types are given; `None` when nothing tells.
pub fn concrete(parameters: &[RoutineType], wanted: &RoutineType, given: &[SqlType]) -> Option<SqlType> {
    let mut args: Vec<ArgType> = parameters.iter().map(RoutineType::signature).collect();
    // The rest of the values are the last parameter's elements.
    if let Some(last) = args.last().copied().filter(|_| given.len() > args.len()) {
        args.resize(given.len(), last);
    }
    Polymorphs::of(&args, given)?.concrete(wanted.signature()).ok()
}

/// A call of an aggregate for an array of the values of the rows.
pub fn call_aggregate(routine: &Routine, rows: TypedExpr, given: &[SqlType]) -> Result<TypedExpr> {
    let parameters: Vec<RoutineType> = routine.parameters.iter().map(|parameter| parameter.ty.clone()).collect();
    let result = concrete(&parameters, &routine.result, given).ok_or(FunctionError::UndecidedPolymorphic)?;
    let call =
        LiftedFunction::new(routine.definition(), vec![rows.ty.without_typmod()], result).of(vec![crate::casts::canonical(rows).expr]);
    Ok(TypedExpr::new(call, result))
}

/// A call that stands in an expression.
#[derive(Clone, Debug)]
pub struct RoutineCall<'e> {
    pub invocation: Invocation,
    pub is_strict: bool,
    pub returns_set: bool,
    pub args: &'e [Expr],
}

/// Which function that a user made is called, and all that its body means by: the same for each row.
#[derive(Clone, PartialEq, Debug)]
pub struct Invocation {
    pub oid: Oid,
    /// Of the arguments.
    pub types: Vec<SqlType>,
    pub result: SqlType,
    /// What the arguments have together, if it is not the database's.
    pub collation: Option<common::collations::Collation>,
}

/// The expression as a call of a function that a user made, if it is one.
pub fn as_call(expr: &Expr) -> Option<RoutineCall<'_>> {
    let Expr::ScalarFunction(ScalarFunction { func, args }) = expr else { return None };
    let function = func.inner().downcast_ref::<LiftedFunction>()?;
    function.routine().map(|(oid, returns_set, is_strict)| RoutineCall {
        invocation: function.invocation(oid),
        is_strict,
        returns_set,
        args,
    })
}

/// Whether there is such a call somewhere in an expression.
pub fn has_call(expr: &Expr) -> bool {
    use datafusion::common::tree_node::TreeNode;
    expr.exists(|part| Ok(as_call(part).is_some())).unwrap_or(true)
}

/// The rows of a set as one value.
pub fn set(rows: Vec<Datum>) -> Datum {
    Datum::Array(rows.into())
}
