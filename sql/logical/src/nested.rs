//! Subqueries in expressions. DataFusion's expressions can be extended only by functions, so a
//! subquery is a call that is never evaluated: normalization makes a slot or a semi join of it.
//!
//! Copies of an expression share their subqueries, and a subquery equals only itself.

use std::hash::{Hash, Hasher};
use std::sync::LazyLock;

use arrow::datatypes::DataType;
use datafusion::common::tree_node::{TreeNode, TreeNodeRecursion};
use datafusion::error::Result;
use datafusion::logical_expr::{
    ColumnarValue, Expr, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, TypeSignature,
    Volatility,
};
use functions::effects::SUBQUERY;

use crate::relation::Query;
use crate::slots::{Slot, not_covered};

/// What an expression asks of a subquery.
#[derive(Clone, Debug, PartialEq)]
pub enum NestedKind {
    /// The one value of its one row.
    Value(DataType),
    Exists,
    /// Whether the call's argument is among its values. It is used only where NULL counts as FALSE.
    In {
        negated: bool,
    },
}

/// A subquery.
#[derive(Clone, Debug)]
pub struct Nested {
    pub kind: NestedKind,
    pub query: Query,
    /// The columns that it takes from outside.
    pub references: Vec<Expr>,
    pub has_effects: bool,
    /// If it was written without outer references: its [id](crate::shared::SharedQuery::id), by
    /// which several runs of a plan share its rows.
    pub id: Option<Slot>,
    /// It runs for each row, even without outer references.
    pub is_per_row: bool,
}

impl Nested {
    /// The subquery that an expression is.
    pub fn of(expr: &Expr) -> Option<&Self> {
        let Expr::ScalarFunction(call) = expr else { return None };
        call.func.inner().downcast_ref()
    }

    pub fn into_expr(self, argument: Option<Expr>) -> Expr {
        ScalarUDF::new_from_impl(self).call(argument.into_iter().collect())
    }

    /// Whether each evaluation has its own effects and its own answer.
    pub fn is_volatile(&self) -> bool {
        self.has_effects && (self.is_per_row || !self.references.is_empty())
    }

    /// Whether a conjunct that is this subquery becomes a semi join.
    pub fn is_join(&self) -> bool {
        matches!(self.kind, NestedKind::Exists | NestedKind::In { negated: false })
    }
}

/// Whether an expression is a column, of its own query or of an enclosing one.
pub fn is_reference(expr: &Expr) -> bool {
    matches!(expr, Expr::Column(_) | Expr::OuterReferenceColumn(..))
}

/// The columns that an expression and its subqueries take from outside. Some may repeat.
pub fn references(expr: &Expr) -> Vec<&Expr> {
    let mut found = Vec::new();
    _ = expr.apply(|part| {
        found.extend(Nested::of(part).into_iter().flat_map(|nested| &nested.references));
        found.extend(is_reference(part).then_some(part));
        Ok(TreeNodeRecursion::Continue)
    });
    found
}

/// Adds the references that a list does not have yet.
pub fn add_references<'e>(list: &mut Vec<Expr>, more: impl IntoIterator<Item = &'e Expr>) {
    for reference in more {
        if !list.contains(reference) {
            list.push(reference.clone());
        }
    }
}

impl PartialEq for Nested {
    fn eq(&self, other: &Self) -> bool {
        std::ptr::eq(self, other)
    }
}

impl Eq for Nested {}

impl Hash for Nested {
    fn hash<H: Hasher>(&self, state: &mut H) {
        std::ptr::hash(self, state);
    }
}

impl ScalarUDFImpl for Nested {
    fn name(&self) -> &str {
        SUBQUERY
    }

    fn signature(&self) -> &Signature {
        static SIGNATURE: LazyLock<Signature> = LazyLock::new(|| {
            Signature::one_of(
                vec![TypeSignature::Nullary, TypeSignature::Any(1)],
                Volatility::Stable,
            )
        });
        &SIGNATURE
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Ok(if let NestedKind::Value(ty) = &self.kind { ty.clone() } else { DataType::Boolean })
    }

    fn invoke_with_args(&self, _: ScalarFunctionArgs) -> Result<ColumnarValue> {
        not_covered("a subquery in this place")
    }
}
