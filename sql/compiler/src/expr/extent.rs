//! The limits on the size and the height of a compiled expression.
//!
//! Neither follows from the text. COALESCE, CASE and the checks of domains repeat their operands,
//! so each level can double an expression, and the bodies of functions replace their calls. In a
//! change through views, a column stands for all that the views beneath compute for it.

use common::sqlstate::SqlState;
use common::tasks::interrupt;
use datafusion::common::tree_node::{TreeNode, TreeNodeRecursion};
use datafusion::logical_expr::Expr;
use tree::Kind;

use crate::context::Compiler;
use crate::error::{CompileError, Result};

/// The parts of an expression, beyond some for each byte of the statement.
const PARTS_MAX: usize = 500_000;
const PARTS_PER_BYTE: usize = 4;
/// DataFusion copies, compares and drops an expression of this height within the stack's reserve.
const HEIGHT_MAX: usize = 6_500;
/// Of the operators in a chain, which seldom repeat anything, one in so many is measured.
const OPERATORS_PER_MEASUREMENT: usize = 16;

/// 54001.
pub(super) fn too_many_repeated() -> CompileError {
    let message = "the statement is too complex: too many of its parts are repeated";
    CompileError::new(SqlState::STATEMENT_TOO_COMPLEX, message)
}

impl Compiler<'_> {
    /// Refuses what a node of this kind was compiled to, if it is too large or too high. `step`
    /// numbers the nodes.
    pub(super) fn check_extent(&self, kind: &Kind, compiled: &Expr, step: usize) -> Result<()> {
        match kind {
            Kind::Constant(_) | Kind::Parameter(..) => return Ok(()),
            Kind::Column(_) if matches!(compiled, Expr::Column(_)) => return Ok(()),
            Kind::Operator(..) | Kind::And(_) | Kind::Or(_)
                if !step.is_multiple_of(OPERATORS_PER_MEASUREMENT) =>
            {
                return Ok(());
            }
            _ => {}
        }
        let (mut pending, mut parts) = (vec![(compiled, 1)], 0);
        while let Some((part, height)) = pending.pop() {
            interrupt::tick();
            parts += 1;
            if parts > PARTS_MAX + PARTS_PER_BYTE * self.length {
                return Err(too_many_repeated());
            }
            if height > HEIGHT_MAX {
                return Err(tree::height::too_high().into());
            }
            part.apply_children(|child| {
                pending.push((child, height + 1));
                Ok(TreeNodeRecursion::Continue)
            })?;
        }
        Ok(())
    }
}
