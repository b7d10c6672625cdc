//! User-defined aggregates: the values of their arguments are collected into an array, as rows
//! if there are several, and the aggregate's function iterates over it.

use std::sync::Arc;

use common::error::Report;
use common::sqlstate::SqlState;
use common::types::{Scalar, SqlType};
use functions::error::FunctionError;
use functions::resolve;
use functions::resolve::routines::{Chosen, call_aggregate, choose};
use functions::routines::{Routine, RoutineType};
use functions::typed_expr::TypedExpr;
use syntax::ast::{Call, Expr as Tree, ObjectName, SortItem};

use crate::context::Binder;
use crate::context::environment::Environment;
use crate::error::{BindError, Result};

impl Binder<'_> {
    /// The value, unless the call means something else under the name, be it one of `others`.
    pub(crate) fn made_aggregate(
        &self,
        aggregates: &[Arc<Routine>],
        others: &[Arc<Routine>],
        function: &Call,
        env: &Environment<'_>,
    ) -> Result<Option<TypedExpr>> {
        if aggregates.is_empty() {
            return Ok(None);
        }
        if function.arguments.iter().any(|argument| argument.name.is_some()) {
            return Ok(None);
        }
        let ordered = function.within_group.iter().map(|item| &item.value);
        let (trees, variadic): (Vec<&Tree>, _) =
            (function.values().chain(ordered).collect(), function.is_variadic);
        let inside = if function.over.is_some() {
            env.inside("window", true, false)
        } else {
            env.inside("aggregate", false, false)
        };
        let types = trees
            .iter()
            .map(|tree| Ok(self.expression(tree, &inside)?.ty.without_typmod()))
            .collect::<Result<Vec<SqlType>>>()?;
        let own = super::call::function_name(&function.name, &self.settings).ok();
        let own = own.filter(|name| !resolve::is_newer(name, types.len()));
        let is_own = |name: &String| {
            resolve::is_aggregate(name)
                || resolve::is_window(name)
                || resolve::function_exists(name, self.cx().extensions())
        };
        let has_namesake = !others.is_empty() || own.as_ref().is_some_and(is_own);
        // Built-in aggregates take precedence where they take the same arguments.
        let mut meant = aggregates.to_vec();
        match self.taken_by_others(own.as_deref(), others, &types, function.is_star) {
            Some(true) => return Ok(None),
            Some(false) => meant.retain(|routine| takes_exactly(routine, &types)),
            None => {}
        }
        let shown = || {
            let list: Vec<String> = types.iter().map(|ty| ty.plain_name()).collect();
            format!("{}({})", function.name.dotted(), list.join(", "))
        };
        let (routine, spreads) = match choose(&self.cx(), &meant, None, &types, &[], variadic) {
            Chosen::Routine { routine, spreads, .. } => (routine, spreads),
            Chosen::Ambiguous => return Err(FunctionError::AmbiguousFunction(shown()).into()),
            Chosen::BuiltIn | Chosen::Nothing if has_namesake => return Ok(None),
            Chosen::BuiltIn | Chosen::Nothing => {
                return Err(FunctionError::UndefinedFunction(shown()).into());
            }
        };
        self.accesses.borrow_mut().call(routine.oid);
        if let Some(same) = &routine.same_as {
            let name = ObjectName::new(["pg_catalog", same]);
            return self.function(&Call { name, ..function.clone() }, env).map(Some);
        }
        let taken = taken_types(&routine, &types, spreads);
        let trees = trees
            .iter()
            .zip(types.iter().zip(&taken))
            .map(|(tree, (given, taken))| cast(tree, *given, *taken));
        let collected = collected(function, trees.collect::<Result<Vec<Tree>>>()?, &taken)?;
        let rows = self.function(&collected, env)?;
        self.calls_routines.set(true);
        Ok(Some(call_aggregate(&routine, rows, &taken)?))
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

/// The types in which an aggregate takes its arguments.
fn taken_types(routine: &Routine, types: &[SqlType], spreads: bool) -> Vec<SqlType> {
    let last = routine.parameters.len().saturating_sub(1);
    let taken = |(at, given): (usize, &SqlType)| match routine
        .parameters
        .get(at.min(last))
        .map(|parameter| &parameter.ty)
    {
        Some(RoutineType::Value(array)) if spreads && at >= last => array.element(),
        Some(RoutineType::Value(ty)) => ty.without_typmod(),
        _ if given.scalar == Scalar::Unknown => Scalar::Text.into(),
        _ => *given,
    };
    types.iter().enumerate().map(taken).collect()
}

fn cast(tree: &Tree, given: SqlType, taken: SqlType) -> Result<Tree> {
    if given == taken {
        return Ok(tree.clone());
    }
    Ok(tree.clone().cast(syntax::parse::parse_type(&taken.to_string())?))
}

/// The call that collects the values of the arguments with all clauses of the aggregate's own call.
fn collected(function: &Call, mut trees: Vec<Tree>, types: &[SqlType]) -> Result<Call> {
    let is_plain = |ty: &SqlType| {
        !ty.is_array
            && ty.row_definition().is_none_or(|row| !row.is_anonymous())
            && ty.scalar != Scalar::Record
    };
    let mut order_by = [function.order_by.as_slice(), &function.within_group].concat();
    if function.is_distinct && trees.len() > 1 {
        // Rows without duplicates come in their own order.
        check_order_of_rows(&std::mem::take(&mut order_by), function)?;
    }
    let value = match (trees.len(), types.first()) {
        (0, _) => Tree::number(1),
        (1, Some(ty)) if is_plain(ty) => trees.remove(0),
        _ => Tree::row(trees),
    };
    Ok(Call {
        is_distinct: function.is_distinct,
        order_by,
        filter: function.filter.clone(),
        over: function.over.clone(),
        ..Call::built_in("array_agg", [value])
    })
}

/// DISTINCT of several arguments with an ORDER BY: by the first of them, ascending, is their own
/// order.
fn check_order_of_rows(items: &[SortItem], function: &Call) -> Result<()> {
    if !items.iter().all(|item| function.values().any(|value| *value == item.value)) {
        let message =
            "in an aggregate with DISTINCT, ORDER BY expressions must appear in argument list";
        return Err(Report::new(SqlState::INVALID_COLUMN_REFERENCE, message).into());
    }
    if items.iter().zip(function.values()).all(|(item, value)| *item == value.clone().into()) {
        return Ok(());
    }
    Err(BindError::unsupported(
        "DISTINCT of several arguments in another order than theirs, in an aggregate of CREATE \
         AGGREGATE,",
    ))
}
