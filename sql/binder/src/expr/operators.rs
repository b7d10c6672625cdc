//! Operators, user-defined and built-in, and the conditions that stand for some.

use std::sync::Arc;

use common::datum::Datum;
use common::error::Report;
use common::sqlstate::SqlState;
use common::types::{Scalar, SqlType};
use functions::error::FunctionError;
use functions::resolve;
use functions::resolve::routines::{choose_operator, hides_operator};
use functions::routines::{Callee, Routine, RoutineType};
use syntax::ast::{self, OperatorName, Pattern};
use tree::keywords::Test;
use tree::{Call, Case, Expr, Function, Kind, Node, Operator, UserFunction};

use crate::context::Binder;
use crate::error::{BindError, Result};
use crate::expr::call::is_of_extension_in;
use crate::expr::comparisons::check_widths;
use crate::scope::Environment;
use crate::typing::{stand_in, types_of};

impl Binder<'_> {
    /// An operator with its one or two operands.
    pub(crate) fn operator(&self, name: &OperatorName, mut operands: Vec<Expr>) -> Result<Expr> {
        let (operator, ty) = self.resolve_operator(name, &mut operands)?;
        Ok(Expr::new(Kind::Operator(operator, operands), ty))
    }

    /// The operator that a name means, and the type of its result. It casts the operands.
    pub(super) fn resolve_operator(
        &self,
        name: &OperatorName,
        operands: &mut [Expr],
    ) -> Result<(Operator, SqlType)> {
        let (symbol, types) = (name.symbol.clone(), types_of(operands));
        let Some(found) = self.user_operator(name, &types)? else {
            let ty = self.built_in_operator(&symbol, operands)?;
            return Ok((Operator { symbol, oid: None }, ty));
        };
        let routine = match &found.function {
            Some(Callee::Routine(routine)) => routine,
            Some(Callee::BuiltIn(_)) => &found.signature,
            None => {
                let message = format!(
                    "operator is only a shell: {}",
                    shown(&OperatorName::bare(symbol), &types)
                );
                return Err(BindError::new(SqlState::UNDEFINED_FUNCTION, message));
            }
        };
        let function = UserFunction {
            oid: routine.oid,
            positions: (0..types.len()).collect(),
            spreads: false,
        };
        let ty = self.routine_result(routine, &function, operands)?;
        Ok((Operator { symbol, oid: Some(found.signature.oid) }, ty))
    }

    /// The user-defined operator that a name means between these types; `None`: a built-in one.
    pub(super) fn user_operator(
        &self,
        name: &OperatorName,
        types: &[SqlType],
    ) -> Result<Option<Arc<functions::routines::Operator>>> {
        let (settings, symbol) = (self.settings, &name.symbol);
        let schema = name.schema.as_deref().map(|schema| settings.schema_meant(schema));
        schema.map_or(Ok(()), |schema| self.refuse_barred(schema))?;
        let other_schema =
            schema.filter(|it| *it != "pg_catalog" && !is_of_extension_in(it, symbol, settings));
        let candidates = settings.routines.operators(&settings.search_path, schema, symbol);
        // Overload resolution would prefer the built-in operator of a domain's base type, and
        // considers all built-in ones for the schema of an extension.
        if (schema.is_some() || types.iter().any(|ty| ty.alias.is_some()))
            && let Some(found) = candidates.iter().find(|it| is_declared_for(&it.signature, types))
            && !self.is_own
        {
            return Ok(Some(Arc::clone(found)));
        }
        let found = choose_operator(&self.cx(), &candidates, other_schema.is_none(), types)
            .map_err(|_| FunctionError::AmbiguousOperator(shown(name, types)))?;
        let is_built_in = found.is_none() && schema.is_none();
        if is_built_in && !self.is_own && hides_operator(&self.cx(), &candidates, types) {
            let feature = format!("hiding the built-in operator {}", shown(name, types));
            let hint = "Name the schema of the operator with OPERATOR().";
            return Err(Report::unsupported(feature).with_hint(hint).into());
        }
        let (None, Some(schema)) = (&found, other_schema) else { return Ok(found) };
        self.check_schema(&[schema.to_owned(), symbol.clone()])?;
        Err(match types {
            [_] => FunctionError::UndefinedPrefixOperator(shown(name, types)).into(),
            _ => FunctionError::UndefinedOperator(shown(name, types)).into(),
        })
    }

    /// The type of a built-in operator's result. It casts the operands.
    pub(super) fn built_in_operator(&self, symbol: &str, operands: &mut [Expr]) -> Result<SqlType> {
        let types = types_of(operands);
        // Beside an `int2vector`, the text of a constant decides its type.
        let is_decided =
            !(types.iter().any(|ty| ty.is_vector()) && operands.iter().any(Expr::is_unknown));
        let signature =
            resolve::operator_signature(&self.cx(), symbol, &types).filter(|_| is_decided);
        if let Some(signature) = signature.filter(|it| it.result.scalar != Scalar::Record) {
            return self.convert_all(operands, &signature).map(|()| signature.result);
        }
        let first = stand_in(&operands[0]);
        Ok(match operands.get(1) {
            Some(second) => {
                resolve::binary_operator(&self.cx(), symbol, first, stand_in(second))?.ty
            }
            None => resolve::unary_operator(&self.cx(), symbol, first)?.ty,
        })
    }

    pub(super) fn binary(
        &self,
        left: &ast::Expr,
        name: &OperatorName,
        right: &ast::Expr,
        env: &Environment<'_>,
    ) -> Result<Expr> {
        if self.settings.null_equals && name.is("=") && (left.is_null() || right.is_null()) {
            return self.test(if left.is_null() { right } else { left }, Test::Null, false, env);
        }
        self.compared_with(self.expression(left, env)?, name, right, env)
    }

    /// AND or OR, which is the `name`.
    pub(super) fn logical(
        &self,
        operands: &[ast::Expr],
        name: &str,
        env: &Environment<'_>,
    ) -> Result<Expr> {
        let conditions = operands.iter().map(|operand| self.condition(operand, env, name));
        Ok(Expr::connected(name == "OR", conditions.collect::<Result<_>>()?))
    }

    pub(super) fn test(
        &self,
        value: &ast::Expr,
        test: Test,
        negated: bool,
        env: &Environment<'_>,
    ) -> Result<Expr> {
        let value = match test {
            Test::Null => self.expression(value, env)?,
            _ => self.condition(value, env, &test.words(negated))?,
        };
        self.leave_open(&value)?;
        Ok(Expr::boolean(Kind::Is { value: Box::new(value), test, negated }))
    }

    pub(super) fn is_distinct(
        &self,
        left: &ast::Expr,
        right: &ast::Expr,
        negated: bool,
        env: &Environment<'_>,
    ) -> Result<Expr> {
        let mut operands = self.all([left, right], env)?;
        match &mut *operands {
            [Expr { kind: Kind::Row(left), .. }, Expr { kind: Kind::Row(right), .. }] => {
                check_widths(left, right)?;
                let mut pairs = left.iter().zip(right.iter());
                if pairs.any(|(left, right)| self.is_user_equality(&[left.ty, right.ty])) {
                    let pairs = left.drain(..).zip(right.drain(..));
                    let parts = pairs.map(|(left, right)| self.distinct_pair(vec![left, right]));
                    let parts = parts.collect::<Result<_>>()?;
                    return Ok(Expr::connected(true, parts).negated_if(negated));
                }
                for (left, right) in left.iter_mut().zip(right) {
                    let mut pair = [left.take(), right.take()];
                    self.built_in_operator("=", &mut pair)?;
                    [*left, *right] = pair;
                }
            }
            // Beside NULL no equality is needed.
            both if left.is_null() || right.is_null() => {
                both.iter().try_for_each(|it| self.leave_open(it))?
            }
            both if self.has_user_equality(both) => {
                return Ok(self.distinct_pair(both.to_vec())?.negated_if(negated));
            }
            both => _ = self.built_in_operator("=", both)?,
        }
        Ok(Expr::boolean(Kind::IsDistinct { operands, negated }))
    }

    /// Whether `=` between two values is a user's. The server's own statements mean a built-in one.
    pub(super) fn has_user_equality(&self, operands: &[Expr]) -> bool {
        self.is_user_equality(&types_of(operands))
    }

    fn is_user_equality(&self, types: &[SqlType]) -> bool {
        let found = || self.user_operator(&OperatorName::bare("="), types);
        !self.is_own && matches!(found(), Ok(Some(_)) | Err(BindError::Refused(_)))
    }

    /// IS DISTINCT FROM between two values, by whichever `=` they have.
    fn distinct_pair(&self, mut operands: Vec<Expr>) -> Result<Expr> {
        if !self.has_user_equality(&operands) {
            self.built_in_operator("=", &mut operands)?;
            return Ok(Expr::boolean(Kind::IsDistinct { operands, negated: false }));
        }
        let equal = self.user_equality(&mut operands, "IS DISTINCT FROM")?;
        // Unlike IS NULL, this does not look at the fields of a row.
        let is_null = |at: usize| -> Result<Expr> {
            let null = Expr::constant(Datum::Null, Scalar::Unknown);
            let operands = vec![self.copy_for(&operands[at], "IS DISTINCT FROM")?, null];
            Ok(Expr::boolean(Kind::IsDistinct { operands, negated: true }))
        };
        let yes = Expr::constant(Datum::Bool(true), Scalar::Bool);
        Ok(Expr::boolean(Kind::Case(Box::new(Case {
            operand: None,
            conditions: vec![is_null(0)?, is_null(1)?],
            results: vec![is_null(1)?.negated_if(true), yes],
            otherwise: Some(equal.negated_if(true)),
        }))))
    }

    /// NULLIF by a user-defined `=`.
    pub(super) fn user_null_if(&self, mut operands: Vec<Expr>) -> Result<Expr> {
        let value = Box::new(self.user_equality(&mut operands, "NULLIF")?);
        let first = self.copy_for(&operands[0], "NULLIF")?;
        let is_domain = !first.ty.is_array || first.ty.is_domain_over_arrays();
        let ty = if is_domain { first.ty.without_alias() } else { first.ty }.without_typmod();
        let conditions = vec![Expr::boolean(Kind::Is { value, test: Test::True, negated: true })];
        let case = Case { operand: None, conditions, results: vec![first], otherwise: None };
        Ok(Expr::new(Kind::Case(Box::new(case)), ty))
    }

    /// The comparison in such a `construct`. It casts the operands.
    fn user_equality(&self, operands: &mut [Expr], construct: &str) -> Result<Expr> {
        let (operator, ty) = self.resolve_operator(&OperatorName::bare("="), operands)?;
        if ty != Scalar::Bool.into() {
            let message = format!("{construct} requires = operator to yield boolean");
            return Err(BindError::new(SqlState::DATATYPE_MISMATCH, message));
        }
        Ok(Expr::boolean(Kind::Operator(operator, operands.to_vec())))
    }

    /// One of its operands once more; 0A000 if that might give another value.
    fn copy_for(&self, operand: &Expr, construct: &str) -> Result<Expr> {
        let is_volatile = |call: &Call| match &call.function {
            Function::User(function) => {
                self.settings.routines.by_oid(function.oid).is_some_and(|it| it.is_volatile)
            }
            Function::BuiltIn(name) => {
                let arguments = call.arguments.iter().map(stand_in).collect();
                resolve::call(&self.cx(), name, arguments, call.is_variadic)
                    .is_ok_and(|it| resolve::is_volatile(&it.expr))
            }
            _ => false,
        };
        if Node::Expr(operand).expressions().filter_map(Expr::as_call).any(is_volatile) {
            let what = format!("{construct} with a user-defined = and a volatile operand");
            return Err(Report::unsupported(what).into());
        }
        self.repeated(operand)
    }

    pub(super) fn between(
        &self,
        parts: [&ast::Expr; 3],
        negated: bool,
        is_symmetric: bool,
        env: &Environment<'_>,
    ) -> Result<Expr> {
        let value = self.expression(parts[0], env)?;
        let bounds =
            [self.right_side(&value, parts[1], env)?, self.right_side(&value, parts[2], env)?];
        let within = |order: [usize; 2]| {
            let symbols = if negated { ["<", ">"] } else { [">=", "<="] }.map(OperatorName::bare);
            let sides = symbols.iter().zip(order).map(|(name, at)| {
                self.compare(self.repeated(&value)?, name, self.repeated(&bounds[at])?)
            });
            sides.collect::<Result<_>>().map(|sides| Expr::connected(negated, sides))
        };
        let orders = [[0, 1]].into_iter().chain(is_symmetric.then_some([1, 0]));
        Ok(Expr::connected(!negated, orders.map(within).collect::<Result<_>>()?))
    }

    /// LIKE, ILIKE and SIMILAR TO.
    pub(super) fn like(
        &self,
        (syntax, negated): (Pattern, bool),
        operands: [&ast::Expr; 2],
        escape: Option<&ast::Expr>,
        env: &Environment<'_>,
    ) -> Result<Expr> {
        let mut operands = self.all(operands.into_iter().chain(escape), env)?;
        let (symbol, function) = match syntax {
            Pattern::Like => ("~~", "like_escape"),
            Pattern::ILike => ("~~*", "like_escape"),
            Pattern::Similar => ("~", "similar_to_escape"),
        };
        if escape.is_some() || syntax == Pattern::Similar {
            let pattern = Call::new(Function::BuiltIn(function.to_owned()), operands.split_off(1));
            operands.push(self.call_of_grammar(function, pattern)?);
        }
        self.operator(
            &OperatorName::bare(format!("{}{symbol}", if negated { "!" } else { "" })),
            operands,
        )
    }
}

/// An operator with the types of its operands, as messages name it.
fn shown(name: &OperatorName, types: &[SqlType]) -> String {
    let name = name.dotted();
    match types {
        [left, right] => format!("{} {name} {}", left.plain_name(), right.plain_name()),
        operands => {
            format!("{name} {}", operands.iter().map(|ty| ty.plain_name()).collect::<String>())
        }
    }
}

/// Whether an operator is declared for exactly these types. An operand without a type is taken to
/// have that of the other.
fn is_declared_for(operator: &Routine, types: &[SqlType]) -> bool {
    let is_known = |ty: &&SqlType| ty.scalar != Scalar::Unknown;
    let Some(known) = types.iter().find(is_known) else { return false };
    let given = types.iter().map(|ty| Some(ty).filter(is_known).unwrap_or(known).oid());
    let declared = operator.parameters.iter().map(|parameter| match parameter.ty {
        RoutineType::Value(ty) => Some(ty.oid()),
        RoutineType::Polymorphic(_) => None,
    });
    declared.eq(given.map(Some))
}
