//! Calls of aggregates and window functions.

use std::sync::Arc;

use common::error::ErrorKind;
use common::sqlstate::SqlState;
use common::types::{Scalar, SqlType};
use functions::error::FunctionError;
use functions::resolve::routines::{Chosen, choose, concrete};
use functions::resolve::{self, AggregateCall, SortKey};
use functions::routines::{Routine, RoutineType};
use syntax::ast;
use tree::{Aggregate, Call, Expr, Function, Kind, SortItem, UserFunction};

use crate::context::Binder;
use crate::error::{BindError, Result};
use crate::expr::call::{function_name, is_hypothetical};
use crate::scope::Environment;
use crate::typing::{of_type, types_of};

impl Binder<'_> {
    /// The call with its remaining clauses.
    pub(super) fn with_clauses(
        &self,
        written: &ast::Call,
        call: Call,
        mut order_by: Vec<SortItem>,
        ty: SqlType,
        env: &Environment<'_>,
    ) -> Result<Expr> {
        // A key that is also an argument is sorted as that has been cast. This matters for
        // DISTINCT, and for a user's cast, which need not keep the order.
        let has_casts =
            written.within_group.is_empty() && self.settings.routines.casts().calls_functions();
        for key in &mut order_by {
            if let Some(argument) = call.arguments.iter().find(|it| *it.as_written() == key.value)
                && (written.is_distinct || has_casts && *argument != key.value)
            {
                key.value = self.repeated(argument)?;
            }
        }
        let aggregate = Aggregate {
            call,
            is_star: written.is_star,
            is_distinct: written.is_distinct,
            order_by,
            is_within_group: !written.within_group.is_empty(),
            filter: self.filter(written.filter.as_ref(), env, "FILTER")?,
            over: written.over.as_ref().map(|over| self.over(over, env)).transpose()?,
        };
        Ok(Expr::new(Kind::Aggregate(Box::new(aggregate)), ty))
    }

    /// The type of a built-in one's result. It casts the arguments.
    pub(super) fn aggregate_type(
        &self,
        name: &str,
        written: &ast::Call,
        call: &mut Call,
        order: &mut [SortItem],
    ) -> Result<SqlType> {
        check_form(name, written)?;
        let (within_group, arguments) = (!written.within_group.is_empty(), &mut call.arguments);
        if within_group && written.over.is_none() && is_hypothetical(name) {
            return self.hypothetical(name, arguments, order);
        }
        let ordered: Vec<SqlType> =
            order.iter().filter(|_| within_group).map(|key| key.value.ty).collect();
        if let Some(signature) = resolve::call_signature(
            &self.cx(),
            name,
            &[&*types_of(arguments), &ordered].concat(),
            false,
        ) {
            self.convert_all(arguments, &signature)?;
        }
        if let ("lag" | "lead", [value, _, default]) = (name, &mut **arguments) {
            self.decide(default, value.ty)?;
        }
        self.probe(arguments, |cx, values| {
            let key = |ty: &SqlType| SortKey {
                expr: of_type(*ty),
                descending: false,
                nulls_first: false,
            };
            let (star, order_by) = (written.is_star, ordered.iter().map(key).collect());
            let call = AggregateCall {
                star,
                within_group,
                order_by,
                ..AggregateCall::plain(name, values)
            };
            if written.over.is_some() {
                resolve::window_type(cx, call)
            } else {
                Ok(resolve::aggregate(cx, call)?.ty)
            }
        })
    }

    /// Each direct argument of a hypothetical-set aggregate has the type of its key.
    fn hypothetical(
        &self,
        name: &str,
        arguments: &mut [Expr],
        keys: &[SortItem],
    ) -> Result<SqlType> {
        if arguments.len() != keys.len() {
            let all: Vec<Expr> =
                arguments.iter().chain(keys.iter().map(|key| &key.value)).cloned().collect();
            return Err(argument_count_mismatch(name, &all, arguments.len(), keys.len()));
        }
        for (value, key) in arguments.iter_mut().zip(keys) {
            let ty =
                self.common_type([&key.value, value].map(|it| (it.ty, it.span)), "WITHIN GROUP")?;
            self.decide(value, ty)?;
        }
        Ok(if matches!(name, "rank" | "dense_rank") { Scalar::Int8 } else { Scalar::Float8 }.into())
    }

    /// Makes a call one of the user-defined aggregate that it means, and returns its type. `None`
    /// if it means something else under the name, be it one of `others`.
    pub(super) fn user_aggregate(
        &self,
        (aggregates, others): (&[Arc<Routine>], &[Arc<Routine>]),
        written: &ast::Call,
        call: &mut Call,
        order: &mut [SortItem],
    ) -> Result<Option<SqlType>> {
        if aggregates.is_empty() || !call.names.is_empty() {
            return Ok(None);
        }
        let ordered = order.iter_mut().skip(written.order_by.len()).map(|key| &mut key.value);
        let mut values: Vec<&mut Expr> = call.arguments.iter_mut().chain(ordered).collect();
        let types: Vec<SqlType> = values.iter().map(|it| it.ty.without_typmod()).collect();
        let Some((routine, function)) =
            self.choose_aggregate(aggregates, others, written, &types)?
        else {
            return Ok(None);
        };
        let ty = if let Some(same) = &routine.same_as {
            self.aggregate_type(same, written, call, order)?
        } else {
            self.pass(&routine, &function, values.iter_mut().map(|value| &mut **value))?;
            values.iter_mut().try_for_each(|value| self.settle(value))?;
            let taken: Vec<SqlType> = values.iter().map(|it| it.ty.without_typmod()).collect();
            let parameters: Vec<_> = routine.parameters.iter().map(|it| it.ty.clone()).collect();
            concrete(&parameters, &routine.result, &taken)
                .ok_or(FunctionError::UndecidedPolymorphic)?
        };
        call.function = Function::User(function);
        Ok(Some(ty))
    }

    fn choose_aggregate(
        &self,
        aggregates: &[Arc<Routine>],
        others: &[Arc<Routine>],
        written: &ast::Call,
        types: &[SqlType],
    ) -> Result<Option<(Arc<Routine>, UserFunction)>> {
        let own = function_name(&written.name, self.settings)
            .ok()
            .filter(|name| !resolve::is_newer(name, types.len()) && !self.is_hidden(name, types));
        let is_own = |name: &String| {
            resolve::is_aggregate(name)
                || resolve::is_window(name)
                || resolve::function_exists(name, self.cx().extensions())
        };
        // Built-in aggregates take precedence where they take the same arguments.
        let mut candidates = aggregates.to_vec();
        match self.taken_by_others(own.as_deref(), others, types, written.is_star) {
            Some(true) => return Ok(None),
            Some(false) => candidates.retain(|routine| takes_exactly(routine, types)),
            None => {}
        }
        let shown = || {
            let list: Vec<String> = types.iter().map(|ty| ty.plain_name()).collect();
            format!("{}({})", written.name.dotted(), list.join(", "))
        };
        match choose(&self.cx(), &candidates, None, types, &[], written.is_variadic) {
            Chosen::Routine { routine, positions, spreads } => {
                let function = UserFunction { oid: routine.oid, positions, spreads };
                Ok(Some((routine, function)))
            }
            Chosen::Ambiguous => Err(FunctionError::AmbiguousFunction(shown()).into()),
            _ if !others.is_empty() || own.as_ref().is_some_and(is_own) => Ok(None),
            _ => Err(FunctionError::UndefinedFunction(shown()).into()),
        }
    }

    /// Whether a routine before `pg_catalog` in the search path takes just these types.
    pub(super) fn is_hidden(&self, name: &str, types: &[SqlType]) -> bool {
        let early = self.settings.routines.named(self.settings.before_pg_catalog(), None, name);
        !self.is_own && early.iter().any(|routine| takes_exactly(routine, types))
    }

    /// Whether something else under the name takes these types, and just these; `None`: nothing
    /// does.
    fn taken_by_others(
        &self,
        own: Option<&str>,
        others: &[Arc<Routine>],
        types: &[SqlType],
        is_star: bool,
    ) -> Option<bool> {
        if is_star {
            return (own == Some("count")).then_some(true);
        }
        let cx = self.cx();
        let by_own = |name| {
            resolve::aggregate_takes(&cx, name, types)
                .or_else(|| resolve::function_takes(&cx, name, types))
        };
        own.and_then(by_own).or_else(|| match choose(&cx, others, None, types, &[], false) {
            Chosen::Nothing => None,
            _ => Some(false),
        })
    }
}

/// Refuses a call that lacks a clause which its function needs, or has one that it cannot take.
fn check_form(name: &str, call: &ast::Call) -> Result<()> {
    if let Some(name) = call.arguments.iter().find_map(|argument| argument.name.as_ref()) {
        let message = "aggregates cannot use named arguments";
        return Err(BindError::new(SqlState::FEATURE_NOT_SUPPORTED, message).at(name.span));
    }
    let message = match (&call.over, resolve::is_window(name)) {
        (Some(_), false) if !resolve::is_aggregate(name) => {
            format!("OVER specified, but {name} is not a window function nor an aggregate function")
        }
        (None, true) if is_hypothetical(name) && !call.within_group.is_empty() => return Ok(()),
        (None, true) if is_hypothetical(name) && !call.arguments.is_empty() => {
            format!("WITHIN GROUP is required for ordered-set aggregate {name}")
        }
        (None, true) => format!("window function {name} requires an OVER clause"),
        _ if name == "count" && call.arguments.is_empty() && !call.is_star => {
            "count(*) must be used to call a parameterless aggregate function".to_owned()
        }
        _ => return Ok(()),
    };
    Err(BindError::new(SqlState::WRONG_OBJECT_TYPE, message))
}

/// Whether an aggregate is made for values of just these types.
fn takes_exactly(routine: &Routine, types: &[SqlType]) -> bool {
    // To a text it is all the same whether it has a limit.
    let plain = |ty: SqlType| if ty == Scalar::Varchar.into() { Scalar::Text.into() } else { ty };
    let is_of = |parameter: &RoutineType, ty: &SqlType| {
        matches!(parameter, RoutineType::Value(wanted)
            if plain(*wanted) == plain(*ty))
    };
    routine.parameters.len() == types.len()
        && routine.parameters.iter().zip(types).all(|(parameter, ty)| is_of(&parameter.ty, ty))
}

/// The error for a call whose direct arguments and ordering columns differ in number.
fn argument_count_mismatch(
    name: &str,
    values: &[Expr],
    arguments: usize,
    keys: usize,
) -> BindError {
    let types: Vec<String> = values.iter().map(|value| value.ty.plain_name()).collect();
    let message = format!("function {name}({}) does not exist", types.join(", "));
    let report = common::error::Report::new(SqlState::UNDEFINED_FUNCTION, message)
        .with_kind(ErrorKind::UndefinedFunction { name: name.to_owned() });
    let hint = format!(
        "To use the hypothetical-set aggregate {name}, the number of hypothetical direct \
         arguments (here {arguments}) must match the number of ordering columns (here {keys})."
    );
    report.with_hint(hint).into()
}
