//! Rewriting of DataFusion's expressions and plans.
//!
//! The methods of [`TreeNode`] compile their whole traversal again for each closure, which is about
//! 25 kB of code for an expression. Those of [`Rewrite`] share one traversal for each kind of tree.

use std::sync::Arc;

use datafusion::common::Result;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::logical_expr::{Expr, LogicalPlan};
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_plan::ExecutionPlan;

/// The nodes that a rewrite visits, and their order.
#[derive(Clone, Copy, Debug)]
pub enum Traversal {
    BottomUp,
    TopDown,
    Children,
}

/// What a rewrite makes of one node.
pub type Step<'a, T> = &'a mut dyn FnMut(T) -> Result<Transformed<T>>;

/// A tree that can be rewritten node by node.
pub trait Rewrite: Sized {
    fn traverse(self, traversal: Traversal, step: Step<'_, Self>) -> Result<Transformed<Self>>;

    /// Rewrites each node after its children.
    fn rewrite_up(
        self,
        mut step: impl FnMut(Self) -> Result<Transformed<Self>>,
    ) -> Result<Transformed<Self>> {
        self.traverse(Traversal::BottomUp, &mut step)
    }

    /// Rewrites each node before its children.
    fn rewrite_down(
        self,
        mut step: impl FnMut(Self) -> Result<Transformed<Self>>,
    ) -> Result<Transformed<Self>> {
        self.traverse(Traversal::TopDown, &mut step)
    }

    /// Rewrites the direct children only.
    fn rewrite_children(
        self,
        mut step: impl FnMut(Self) -> Result<Transformed<Self>>,
    ) -> Result<Transformed<Self>> {
        self.traverse(Traversal::Children, &mut step)
    }
}

macro_rules! rewritable {
    ($($tree:ty),*) => {$(
        impl Rewrite for $tree {
            #[expect(clippy::disallowed_methods, reason = "all callers share these instances")]
            fn traverse(
                self,
                traversal: Traversal,
                step: Step<'_, Self>,
            ) -> Result<Transformed<Self>> {
                match traversal {
                    Traversal::BottomUp => self.transform_up(step),
                    Traversal::TopDown => self.transform_down(step),
                    Traversal::Children => self.map_children(step),
                }
            }
        }
    )*};
}

rewritable!(Expr, LogicalPlan, Arc<dyn PhysicalExpr>, Arc<dyn ExecutionPlan>);
