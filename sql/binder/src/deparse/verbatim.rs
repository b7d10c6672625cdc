//! Expressions that no other module has a rule for: their own words stay as they were written, and
//! their operands are written as usual.

use std::ops::ControlFlow;

use common::ids::Oid;
use syntax::ast::visit::changing::{Visitor, walk_expr};
use syntax::ast::{Expr as Tree, Kind, Query, TypeName};
use syntax::parse::{parse_query, parse_type};

use super::{Form, Level, Writer, Written};
use crate::error::{BindError, Result};
use crate::expr::type_name::sql_type;

impl Writer<'_, '_> {
    pub(super) fn verbatim(
        &self,
        tree: &Tree,
        level: &Level<'_>,
        indent: usize,
    ) -> Result<Written> {
        let ty = self.binder.expression(tree, level.env)?.ty;
        let (copy, has_columns) = self.with_operands(tree, level, indent)?;
        let written = match tree.kind {
            Kind::Call(_) => Written::new(copy, ty, Form::Call),
            _ => self.enclosed(copy, ty, Form::Operator),
        };
        Ok(Written { has_columns, ..written })
    }

    /// The text of an expression, and whether it names columns.
    pub(super) fn with_operands(
        &self,
        tree: &Tree,
        level: &Level<'_>,
        indent: usize,
    ) -> Result<(String, bool)> {
        let (mut copy, mut operands) =
            (tree.clone(), Operands { writer: self, level, indent, has_columns: false });
        walk_expr(&mut operands, &mut copy).break_value().map_or(Ok(()), Err)?;
        Ok((copy.to_string(), operands.has_columns))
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

    fn type_name(&mut self, ty: &mut TypeName) -> ControlFlow<BindError> {
        // Only the name of a user-defined type is a reference.
        if ty.name.0.first().is_some_and(|first| Oid::of_reference(&first.name).is_some()) {
            let shown = sql_type(ty, &self.writer.binder.settings)
                .and_then(|known| Ok(parse_type(&self.writer.type_name(known))?));
            *ty = shown.map_or_else(ControlFlow::Break, ControlFlow::Continue)?;
        }
        ControlFlow::Continue(())
    }

    /// The query of JSON_ARRAY is read again as its reader will see it.
    fn query(&mut self, query: &mut Query) -> ControlFlow<BindError> {
        let text = self.writer.subquery(query, self.level, self.indent);
        let shown = text.and_then(|text| Ok(parse_query(&super::finished(&text))?));
        *query = shown.map_or_else(ControlFlow::Break, ControlFlow::Continue)?;
        self.has_columns = true;
        ControlFlow::Continue(())
    }
}
