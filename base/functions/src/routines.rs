//! User-defined functions and operators, as the catalog describes them, and their calls in
//! expressions.
//!
//! [`crate::resolve::routines`] decides which one a call means. A coordinator runs it.

use std::collections::HashMap;
use std::sync::Arc;

use common::datum::Datum;
use common::definitions::Stored;
use common::ids::Oid;
use common::tasks::stack;
use common::types::{Scalar, SqlType};
use datafusion::logical_expr::Expr;
use datafusion::logical_expr::expr::ScalarFunction;
use imbl::OrdMap;
use types::error::ValueError;
use types::value::record_names;

use crate::user_casts::UserCasts;
use crate::vectorised::VectorisedFunction;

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

/// An argument that callers give.
#[derive(Clone, PartialEq, Debug)]
pub struct Parameter {
    pub name: Option<String>,
    pub ty: RoutineType,
    pub default: Option<Stored>,
    /// The domain whose conditions its values fulfil.
    pub domain: Option<Oid>,
    /// False for an OUT argument of a procedure, which is no part of its signature.
    pub is_input: bool,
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
    /// The built-in aggregate that an aggregate is another name of.
    pub same_as: Option<String>,
    /// An ordered-set aggregate has so many arguments before WITHIN GROUP.
    pub direct_arguments: usize,
    pub parameters: Vec<Parameter>,
    /// The last parameter takes the rest of the arguments as an array.
    pub is_variadic: bool,
    pub result: RoutineType,
    /// Of a result that is a row of output arguments, their types: polymorphic ones are known in a
    /// call only.
    pub outputs: Vec<RoutineType>,
    /// The domain whose conditions the result fulfils.
    pub result_domain: Option<Oid>,
    pub returns_set: bool,
    /// What the only column of the result is called, when the function says it.
    pub column: Option<String>,
    pub is_strict: bool,
    /// It is declared IMMUTABLE.
    pub is_immutable: bool,
    /// It is neither that nor STABLE.
    pub is_volatile: bool,
    /// The body of a function in SQL, if it means the same when inlined.
    pub sql: Option<SqlBody>,
    /// It came with the type of ranges or multiranges that it returns, and has no body.
    pub is_constructor: bool,
}

/// The body of a function in SQL.
#[derive(Clone, Debug)]
pub struct SqlBody {
    pub text: String,
    /// The statements of a body in RETURN or BEGIN ATOMIC form, which run in place of its text.
    pub resolved: Vec<Stored>,
}

/// What is called under another name: an operator's or a cast's function.
#[derive(Clone, Debug)]
pub enum Callee {
    Routine(Arc<Routine>),
    /// A built-in function, by its name.
    BuiltIn(String),
}

/// An operator that a user made.
#[derive(Clone, Debug)]
pub struct Operator {
    /// Its symbol for a name, its operands for parameters.
    pub signature: Routine,
    /// None for a shell.
    pub function: Option<Callee>,
}

/// The functions of one state of the catalog, by name, with the operators and casts that users made
/// of functions.
#[derive(Clone, Default, Debug)]
pub struct Routines {
    /// Each list is in the order of oids.
    by_name: OrdMap<String, Vec<Arc<Routine>>>,
    by_oid: OrdMap<Oid, Arc<Routine>>,
    operators: HashMap<String, Vec<Arc<Operator>>>,
    casts: UserCasts,
}

/// Two states of a catalog are distinguished by their versions.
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
            namesakes
                .insert(namesakes.partition_point(|routine| routine.oid < oid), Arc::clone(&new));
            self.by_oid.insert(oid, new);
        }
    }

    /// A function by oid.
    pub fn by_oid(&self, oid: Oid) -> Option<&Arc<Routine>> {
        self.by_oid.get(&oid)
    }

    /// The same functions with other operators and casts.
    #[must_use]
    pub fn with_operators(
        self,
        operators: impl IntoIterator<Item = Operator>,
        casts: UserCasts,
    ) -> Self {
        let mut all = Self { operators: HashMap::new(), casts, ..self };
        for operator in operators {
            all.operators
                .entry(operator.signature.name.clone())
                .or_default()
                .push(Arc::new(operator));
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

    /// Those that a name may mean: in its schema, or in those of the search path, of which the
    /// first ones hide others with the same arguments. A reference instead of the schema means
    /// its object.
    pub fn named(
        &self,
        search_path: &[String],
        schema: Option<&str>,
        name: &str,
    ) -> Vec<Arc<Routine>> {
        if let Some(oid) = schema.and_then(Oid::of_reference) {
            return self.by_oid.get(&oid).cloned().into_iter().collect();
        }
        self.by_name
            .get(name)
            .map_or_else(Vec::new, |all| meant(all, search_path, schema, |routine| routine))
    }

    /// The operators that a symbol may mean, likewise.
    pub fn operators(
        &self,
        search_path: &[String],
        schema: Option<&str>,
        symbol: &str,
    ) -> Vec<Arc<Operator>> {
        self.operators.get(symbol).map_or_else(Vec::new, |all| {
            meant(all, search_path, schema, |operator| &operator.signature)
        })
    }

    /// An operator by oid.
    pub fn operator(&self, oid: Oid) -> Option<&Arc<Operator>> {
        self.operators.values().flatten().find(|operator| operator.signature.oid == oid)
    }

    /// The casts.
    pub fn casts(&self) -> &UserCasts {
        &self.casts
    }
}

fn meant<T>(
    all: &[Arc<T>],
    search_path: &[String],
    schema: Option<&str>,
    signature: impl Fn(&T) -> &Routine,
) -> Vec<Arc<T>> {
    let in_schema = |schema: &str| {
        all.iter().filter(|one| signature(one).schema == schema).cloned().collect::<Vec<_>>()
    };
    if let Some(oid) = schema.and_then(Oid::of_reference) {
        return all.iter().filter(|one| signature(one).oid == oid).cloned().collect();
    }
    if let Some(schema) = schema {
        return in_schema(schema);
    }
    let mut found: Vec<Arc<T>> = Vec::new();
    for one in search_path.iter().flat_map(|schema| in_schema(schema)) {
        let types = |one: &T| {
            signature(one)
                .parameters
                .iter()
                .map(|parameter| parameter.ty.clone())
                .collect::<Vec<_>>()
        };
        if !found.iter().any(|known| types(known) == types(&one)) {
            found.push(one);
        }
    }
    found
}

/// A call that occurs in an expression.
#[derive(Clone, Debug)]
pub struct RoutineCall<'e> {
    pub invocation: Invocation,
    pub is_strict: bool,
    pub returns_set: bool,
    pub args: &'e [Expr],
}

/// Which function that a user made is called, and all that its body means by: the same for each
/// row.
#[derive(Clone, PartialEq, Debug)]
pub struct Invocation {
    pub oid: Oid,
    /// Of the arguments.
    pub types: Vec<SqlType>,
    pub result: SqlType,
    /// What the arguments have together, if it is not the database's.
    pub collation: Option<common::collations::Collation>,
    /// The function is not called for the first argument, but for parts of it.
    pub parts: Option<Arc<Parts>>,
}

/// The parts of a value that a cast's function replaces: all of one type, in arrays and rows at any
/// depth. Arrays keep their dimensions. A row becomes an anonymous one of its visible columns.
#[derive(PartialEq, Debug)]
pub struct Parts {
    /// Their type, without a modifier.
    pub from: SqlType,
    /// NULL stays NULL without a call.
    pub skips_nulls: bool,
    /// The call for one of them.
    pub call: Invocation,
}

impl Parts {
    /// Whether values of a type may have parts of type `from`.
    pub(crate) fn are_in(from: SqlType, ty: SqlType) -> bool {
        if ty.without_typmod() == from || ty.scalar == Scalar::Record {
            return true;
        }
        if ty.is_array {
            return Self::are_in(from, ty.element());
        }
        ty.row_definition()
            .is_some_and(|row| row.visible().any(|(_, column)| Self::are_in(from, column.ty)))
    }

    /// A value of type `ty` with what `replace` gives for each part, in order.
    pub fn replaced(
        &self,
        value: &Datum,
        ty: SqlType,
        replace: &mut dyn FnMut(&Datum) -> Datum,
    ) -> Result<Datum, ValueError> {
        if ty.without_typmod() == self.from {
            let is_skipped = self.skips_nulls && value.is_null();
            return Ok(if is_skipped { Datum::Null } else { replace(value) });
        }
        match value {
            Datum::Array(array) => array
                .try_map(|element| self.replaced(element, ty.element(), replace))
                .map(Datum::Array),
            Datum::Bytea(row) if ty.scalar.is_row() => {
                let mut columns = record_names::columns(row, ty)?;
                for (_, ty, value) in columns.iter_mut().filter(|it| Self::are_in(self.from, it.1))
                {
                    *value = stack::guarded(|| self.replaced(value, *ty, replace))?;
                    let scalar =
                        if ty.scalar.is_row() { Scalar::Record } else { self.call.result.scalar };
                    *ty = SqlType { is_array: ty.is_array, ..SqlType::from(scalar) };
                }
                record_names::record(columns)
            }
            _ => Ok(value.clone()),
        }
    }
}

/// The expression as a call of a function that a user made, if it is one.
pub fn as_call(expr: &Expr) -> Option<RoutineCall<'_>> {
    let Expr::ScalarFunction(ScalarFunction { func, args }) = expr else { return None };
    let function = func.inner().downcast_ref::<VectorisedFunction>()?;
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

/// Whether an expression depends on its columns alone. User-defined functions are taken at their
/// word.
pub fn is_immutable(expr: &Expr, routines: &Routines) -> bool {
    use datafusion::common::tree_node::TreeNode;
    let may_change = |part: &Expr| match (as_call(part), part) {
        (Some(call), _) => {
            routines.by_oid(call.invocation.oid).is_none_or(|routine| !routine.is_immutable)
        }
        (None, Expr::ScalarFunction(call)) => {
            call.func.signature().volatility != datafusion::logical_expr::Volatility::Immutable
        }
        (None, _) => false,
    };
    !expr.exists(|part| Ok(may_change(part))).unwrap_or(true)
}

/// The rows of a set as one value.
pub fn set(rows: Vec<Datum>) -> Datum {
    Datum::Array(rows.into())
}
