//! Expressions that no other module has a rule for: their own words stay as they were written, and
//! their operands are written as usual.

use std::ops::ControlFlow;

use syntax::ast::visit::changing::{Visitor, walk_expr};
use syntax::ast::{Expr as Tree, Kind, Query};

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
        let mut operands = Operands { writer: self, level, indent, has_columns: false };
        if let ControlFlow::Break(error) = walk_expr(&mut operands, &mut copy) {
            return Err(error);
        }
        let written = match tree.kind {
            Kind::Call(_) => Written::new(copy.to_string(), ty, Form::Call),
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

    has_columns: bool,
}

impl Visitor for Operands<'_, '_, '_, '_> {
    type Break = BindError;

    fn expr(&mut self, tree: &mut Tree) -> ControlFlow<BindError> {
        match self.writer.expression(tree, self.level, self.indent) {
            Ok(operand) => {
                self.has_columns |= operand.has_columns;
                // The text of a number is printed unchanged.
                *tree = Tree::number(self.writer.operand(&operand));
                ControlFlow::Continue(())
            }
            Err(error) => ControlFlow::Break(error),
        }
    }

    fn query(&mut self, _: &mut Query) -> ControlFlow<BindError> {
        ControlFlow::Break(unknown("a subquery in this place"))
    }
}
