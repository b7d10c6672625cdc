//! Expressions that no other module has a rule for: their own words stay as they were written, and
//! their operands are written as usual.

use std::ops::ControlFlow;

use sqlparser::ast::{Expr as Tree, Ident, Query, VisitMut, VisitorMut};

use super::operators::unknown;
use super::{Form, Level, Writer, Written};
use crate::error::{BindError, Result};

impl Writer<'_, '_> {
    pub(super) fn verbatim(
        &self,
        tree: &Tree,
        level: &Level<'_>,
        indent: usize,
    ) -> Result<Written> {
        let ty = self.binder.expression(tree, level.env)?.ty;
        let mut copy = tree.clone();
        let mut operands = Operands { writer: self, level, indent, depth: 0, has_columns: false };
        if let ControlFlow::Break(error) = VisitMut::visit(&mut copy, &mut operands) {
            return Err(error);
        }
        let written = match tree {
            Tree::Function(_) => Written::new(copy.to_string(), ty, Form::Call),
            _ => self.enclosed(copy.to_string(), ty, Form::Operator),
        };
        Ok(Written { has_columns: operands.has_columns, ..written })
    }
}

/// Replaces the direct operands of an expression by their text.
struct Operands<'w, 'b, 'a, 'e> {
    writer: &'w Writer<'b, 'a>,
    level: &'w Level<'e>,
    indent: usize,
    depth: usize,
    has_columns: bool,
}

impl VisitorMut for Operands<'_, '_, '_, '_> {
    type Break = BindError;

    fn pre_visit_expr(&mut self, tree: &mut Tree) -> ControlFlow<BindError> {
        self.depth += 1;
        if self.depth == 2 {
            match self.writer.expression(tree, self.level, self.indent) {
                Ok(operand) => {
                    self.has_columns |= operand.has_columns;
                    *tree = Tree::Identifier(Ident::new(self.writer.operand(&operand)));
                }
                Err(error) => return ControlFlow::Break(error),
            }
        }
        ControlFlow::Continue(())
    }

    fn post_visit_expr(&mut self, _: &mut Tree) -> ControlFlow<BindError> {
        self.depth -= 1;
        ControlFlow::Continue(())
    }

    fn pre_visit_query(&mut self, _: &mut Query) -> ControlFlow<BindError> {
        ControlFlow::Break(unknown("a subquery in this place"))
    }
}
