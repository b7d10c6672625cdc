//! User-defined aggregates: the values of their arguments are collected into an array, as rows
//! if there are several, and the aggregate's function iterates over it. In a window whose frames
//! only grow, it goes on from the state of an earlier frame of the partition.

use common::datum::Datum;
use common::error::Report;
use common::ids::Oid;
use common::sqlstate::SqlState;
use common::types::{Scalar, SqlType};
use functions::collation::{Derivation, common_collation, is_collatable};
use functions::resolve::routines::call_aggregate;
use functions::typed_expr::TypedExpr;
use tree::{Aggregate, Call, Expr as Tree, FrameBound, Function, Kind, Over, SortItem};

use crate::context::Compiler;
use crate::context::environment::{Collected, Environment};
use crate::error::{CompileError, Result};
use crate::expr::aggregates::DIRECT_ARGUMENTS;

impl Compiler<'_> {
    /// A call of one.
    pub(super) fn user_aggregate(
        &self,
        oid: Oid,
        function: &Aggregate,
        env: &Environment<'_>,
    ) -> Result<TypedExpr> {
        let routine = self.routine(oid)?;
        self.accesses.borrow_mut().call(oid);
        if let Some(same) = &routine.same_as {
            return self.built_in_aggregate(same, function, env);
        }
        let ordered =
            function.order_by.iter().filter(|_| function.is_within_group).map(|key| &key.value);
        let trees: Vec<Tree> = function.call.arguments.iter().chain(ordered).cloned().collect();
        let types: Vec<SqlType> = trees.iter().map(|tree| tree.ty.without_typmod()).collect();
        // The rows have only the types of the direct arguments. The call gets their values.
        let (direct, aggregated) = trees.split_at(routine.direct_arguments.min(trees.len()));
        let absent = direct.iter().map(|tree| Tree::constant(Datum::Null, tree.ty));
        let fields = absent.chain(aggregated.iter().cloned()).collect();
        let rows = self.any_aggregate(&collected(function, fields, &types)?, env)?;
        let direct = self.all(direct, &env.inside(DIRECT_ARGUMENTS, false, false))?;
        let collation = match types.as_slice() {
            [ty] if !ty.is_array => rows.collation,
            _ => match self.collation_of_fields(&trees, env)? {
                // The type of the rows also knows the collations of subqueries.
                Derivation::Default => (rows.ty.element().row_definition())
                    .filter(|row| row.is_anonymous())
                    .and_then(|row| row.attributes.iter().find_map(|it| it.collation))
                    .map_or(common_collation(&direct)?, Derivation::Implicit),
                derived => derived,
            },
        };
        let partition = partition_name(function, env);
        let partition = partition.map(|call| self.any_aggregate(&call, env)).transpose()?;
        self.calls_routines.set(true);
        Ok(call_aggregate(routine, rows, direct, partition, &types, collation)?)
    }

    /// The collation of arguments that are collected as rows, which have none. Those with a
    /// subquery are left out, because a subquery must not be compiled twice.
    fn collation_of_fields(&self, trees: &[Tree], env: &Environment<'_>) -> Result<Derivation> {
        let unused = Collected::default();
        let env = Environment { collected: Some(&unused), ..env.inside(env.clause, true, false) };
        let fields = trees.iter().filter(|tree| is_collatable(tree.ty) && !tree.has_query());
        let fields = fields.map(|tree| self.expression(tree, &env)).collect::<Result<Vec<_>>>()?;
        Ok(common_collation(&fields)?)
    }
}

/// If all frames of a call begin with their partition: the window function whose value names that
/// partition. The name is random, so other calls and other runs of the query do not share it.
fn partition_name(function: &Aggregate, env: &Environment<'_>) -> Option<Aggregate> {
    let window = match function.over.as_ref()? {
        Over::Window(window) => &**window,
        Over::Named(at) => &env.named_windows[*at].1,
    };
    let grows = window.frame.as_ref().is_none_or(|frame| {
        frame.start == FrameBound::Preceding(None) && frame.exclusion.is_none()
    });
    let call = |name: &str, values| Call::new(Function::BuiltIn(name.to_owned()), values);
    let random = Tree::new(Kind::Call(Box::new(call("gen_random_uuid", Vec::new()))), Scalar::Uuid);
    let call = call("first_value", vec![random]);
    // Each call compiles its own subqueries, so it would partition the rows by its own results.
    let mut keys = window.partition_by.iter().chain(window.order_by.iter().map(|key| &key.value));
    (grows && !keys.any(Tree::has_query)).then(|| Aggregate {
        call,
        is_star: false,
        filter: None,
        ..function.clone()
    })
}

/// The call that collects the values of the arguments with all clauses of the aggregate's own call.
fn collected(function: &Aggregate, mut trees: Vec<Tree>, types: &[SqlType]) -> Result<Aggregate> {
    let is_plain = |ty: &SqlType| {
        !ty.is_array
            && ty.row_definition().is_none_or(|row| !row.is_anonymous())
            && ty.scalar != Scalar::Record
    };
    let mut order_by = function.order_by.clone();
    if function.is_distinct && trees.len() > 1 {
        // Rows without duplicates come in their own order.
        check_order_of_rows(&std::mem::take(&mut order_by), &trees)?;
    }
    let value = match (trees.len(), types.first()) {
        (0, _) => Tree::constant(Datum::Int4(1), Scalar::Int4),
        (1, Some(ty)) if is_plain(ty) => trees.remove(0),
        _ => Tree::new(Kind::Row(trees), Scalar::Record),
    };
    let call = Call::new(Function::BuiltIn("array_agg".to_owned()), vec![value]);
    Ok(Aggregate { call, order_by, is_star: false, is_within_group: false, ..function.clone() })
}

/// DISTINCT of several arguments with an ORDER BY: by the first of them, ascending, is their own
/// order.
fn check_order_of_rows(items: &[SortItem], values: &[Tree]) -> Result<()> {
    if !items.iter().all(|item| values.contains(&item.value)) {
        let message =
            "in an aggregate with DISTINCT, ORDER BY expressions must appear in argument list";
        return Err(Report::new(SqlState::INVALID_COLUMN_REFERENCE, message).into());
    }
    let is_own_order = |(item, value): (&SortItem, &Tree)| {
        item.value == *value && !(item.descending || item.nulls_first || item.by_code_points)
    };
    if items.iter().zip(values).all(is_own_order) {
        return Ok(());
    }
    Err(CompileError::unsupported(
        "DISTINCT of several arguments in another order than theirs, in an aggregate of CREATE \
         AGGREGATE,",
    ))
}
