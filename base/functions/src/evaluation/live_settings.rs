//! Calls that see the settings which their own statement has changed.
//!
//! A stable function is usually computed once, before the statement's first row, or at a worker.
//! Where `set_config` or a user-defined function may run before it, the compiler makes the call
//! *live*: volatile, computed at the coordinator, with the settings of that moment.

use datafusion::common::tree_node::Transformed;
use datafusion::error::Result;
use datafusion::logical_expr::Expr;

use crate::effects::has_part;
use crate::rewrite::Rewrite;
use crate::vectorised::VectorisedFunction;

/// The calls to make live.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Readers {
    CurrentSetting,
    /// All stable built-in functions, which may read the time zone, a format or the role.
    AllStable,
}

/// The calls that the `set_config` calls of an expression affect.
pub fn affected_by(expr: &Expr) -> Option<Readers> {
    let mut affected = None;
    has_part(expr, |part| {
        if let Some(call) = crate::described_call(part).filter(|call| call.name == "set_config") {
            let name = call.args.first().and_then(|name| name.as_literal()?.try_as_str()?);
            let is_custom = name.is_some_and(|name| name.contains('.'));
            let readers = if is_custom { Readers::CurrentSetting } else { Readers::AllStable };
            affected = affected.max(Some(readers));
        }
        false
    });
    affected
}

/// The expression with these calls made live.
pub fn made_live(expr: Expr, readers: Readers) -> Result<Expr> {
    let changed = expr.rewrite_up(|part| {
        let Expr::ScalarFunction(call) = part else { return Ok(Transformed::no(part)) };
        let function = call.func.inner().downcast_ref::<VectorisedFunction>();
        let live = function
            .filter(|function| readers == Readers::AllStable || function.is("current_setting"))
            .and_then(VectorisedFunction::live);
        Ok(match live {
            Some(live) => Transformed::yes(live.of(call.args)),
            None => Transformed::no(Expr::ScalarFunction(call)),
        })
    });
    Ok(changed?.data)
}

/// Whether a function of a plan is live.
pub fn is_live(function: &datafusion::logical_expr::ScalarUDF) -> bool {
    function.inner().downcast_ref().is_some_and(VectorisedFunction::is_live)
}
