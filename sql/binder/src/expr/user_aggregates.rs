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
use sqlparser::ast::{
    CastKind, DuplicateTreatment, Expr as Tree, Function, FunctionArg, FunctionArgExpr,
    FunctionArgumentClause, FunctionArgumentList, FunctionArguments, Ident, ObjectName,
    OrderByExpr, Value,
};
use syntax::dialect::VARIADIC;

use crate::context::Binder;
use crate::context::environment::Environment;
use crate::error::{BindError, Result};

impl Binder<'_> {
    /// The value, unless the call means something else under the name, be it one of `others`.
    pub(crate) fn made_aggregate(
        &self,
        aggregates: &[Arc<Routine>],
        others: &[Arc<Routine>],
        function: &Function,
        env: &Environment<'_>,
    ) -> Result<Option<TypedExpr>> {
        let FunctionArguments::List(list) = &function.args else { return Ok(None) };
        if aggregates.is_empty() {
            return Ok(None);
        }
        let (trees, variadic) = given_trees(list, function)?;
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
        let is_own = |name: &String| {
            resolve::is_aggregate(name)
                || resolve::is_window(name)
                || resolve::function_exists(name, self.cx().extensions())
        };
        let has_namesake = !others.is_empty() || own.as_ref().is_some_and(is_own);
        // Built-in aggregates take precedence where they take the same arguments.
        let mut meant = aggregates.to_vec();
        match self.taken_by_others(own.as_deref(), others, &types, is_star(list)) {
            Some(true) => return Ok(None),
            Some(false) => meant.retain(|routine| takes_exactly(routine, &types)),
            None => {}
        }
        let shown = || {
            let list: Vec<String> = types.iter().map(|ty| ty.plain_name()).collect();
            format!("{}({})", function.name, list.join(", "))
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
            let name = ObjectName::from(vec![
                Ident::new("pg_catalog"),
                Ident::with_quote('"', same.clone()),
            ]);
            return self.function(&Function { name, ..function.clone() }, env).map(Some);
        }
        let taken = taken_types(&routine, &types, spreads);
        let trees = trees
            .iter()
            .zip(types.iter().zip(&taken))
            .map(|(tree, (given, taken))| cast(tree, *given, *taken));
        let collected = collected(function, list, trees.collect::<Result<Vec<Tree>>>()?, &taken)?;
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

fn is_star(list: &FunctionArgumentList) -> bool {
    matches!(list.args.as_slice(), [FunctionArg::Unnamed(FunctionArgExpr::Wildcard)])
}

/// The arguments, those of WITHIN GROUP after the others; whether the last one is an array with
/// the keyword VARIADIC.
fn given_trees<'t>(
    list: &'t FunctionArgumentList,
    function: &'t Function,
) -> Result<(Vec<&'t Tree>, bool)> {
    let mut trees = Vec::with_capacity(list.args.len());
    let mut variadic = false;
    for arg in list.args.iter().filter(|_| !is_star(list)) {
        match arg {
            FunctionArg::Unnamed(FunctionArgExpr::Expr(Tree::Prefixed { prefix, value }))
                if prefix.value == VARIADIC =>
            {
                variadic = true;
                trees.push(value.as_ref());
            }
            FunctionArg::Unnamed(FunctionArgExpr::Expr(tree)) => trees.push(tree),
            other => {
                return Err(BindError::unsupported(format!(
                    "{other} as an argument of the aggregate {}",
                    function.name
                )));
            }
        }
    }
    trees.extend(function.within_group.iter().map(|item| &item.expr));
    Ok((trees, variadic))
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
    let data_type = syntax::parse::parse_type(&taken.to_string())?;
    Ok(Tree::Cast { kind: CastKind::Cast, expr: Box::new(tree.clone()), data_type, format: None })
}

/// The call that collects the values of the arguments with all clauses of the aggregate's own call.
fn collected(
    function: &Function,
    list: &FunctionArgumentList,
    mut trees: Vec<Tree>,
    types: &[SqlType],
) -> Result<Function> {
    let is_plain = |ty: &SqlType| {
        !ty.is_array
            && ty.row_definition().is_none_or(|row| !row.is_anonymous())
            && ty.scalar != Scalar::Record
    };
    let value = match (trees.len(), types.first()) {
        (0, _) => Tree::Value(Value::Number("1".into(), false).with_empty_span()),
        (1, Some(ty)) if is_plain(ty) => trees.remove(0),
        _ => Tree::Tuple(trees.clone()),
    };
    let mut clauses = list.clauses.clone();
    if !function.within_group.is_empty() {
        clauses = vec![FunctionArgumentClause::OrderBy(function.within_group.clone())];
    }
    if list.duplicate_treatment == Some(DuplicateTreatment::Distinct) && trees.len() > 1 {
        // Rows without duplicates come in their own order.
        for clause in &clauses {
            let FunctionArgumentClause::OrderBy(items) = clause else { continue };
            check_order_of_rows(items, list)?;
        }
        clauses.retain(|clause| !matches!(clause, FunctionArgumentClause::OrderBy(_)));
    }
    let args = FunctionArguments::List(FunctionArgumentList {
        args: vec![FunctionArg::Unnamed(FunctionArgExpr::Expr(value))],
        clauses,
        duplicate_treatment: list.duplicate_treatment,
    });
    let name = ObjectName::from(vec![Ident::new("pg_catalog"), Ident::new("array_agg")]);
    Ok(Function { name, args, within_group: Vec::new(), ..function.clone() })
}

/// DISTINCT of several arguments with an ORDER BY: by the first of them, ascending, is their own
/// order.
fn check_order_of_rows(items: &[OrderByExpr], list: &FunctionArgumentList) -> Result<()> {
    let trees: Vec<String> = list.args.iter().map(ToString::to_string).collect();
    if items.iter().any(|item| !trees.contains(&item.expr.to_string())) {
        let message =
            "in an aggregate with DISTINCT, ORDER BY expressions must appear in argument list";
        return Err(Report::new(SqlState::INVALID_COLUMN_REFERENCE, message).into());
    }
    let is_own_order = items
        .iter()
        .zip(&trees)
        .all(|(item, tree)| item.to_string() == *tree || item.to_string() == format!("{tree} ASC"));
    if is_own_order {
        return Ok(());
    }
    Err(BindError::unsupported(
        "DISTINCT of several arguments in another order than theirs, in an aggregate of CREATE \
         AGGREGATE,",
    ))
}
