//! Operands: constants, names, CASE, arrays, rows and subqueries.

use common::sqlstate::SqlState;
use sqlparser::tokenizer::Token;

use crate::ast::{Case, Expr, Kind, Literal, ObjectName, Special, Step, TypeName};
use crate::lexer::Origin;
use crate::parser::{Level, Parsed, Parser, error_at, invalid};
use crate::position::Span;

impl Parser<'_> {
    /// An expression without an operator at its top.
    pub(crate) fn operand(&mut self) -> Parsed<Expr> {
        let start = self.span();
        let literal = match (self.token(0), self.text(0)) {
            (Token::Number(digits, _), _) => Literal::Number(digits.clone()),
            (Token::SingleQuotedString(text), _) => Literal::String(text.clone()),
            (Token::HexStringLiteral(bits), _) => Literal::Bits(bits.clone()),
            (_, "null") => Literal::Null,
            (_, "true") => Literal::Bool(true),
            (_, "false") => Literal::Bool(false),
            (Token::Placeholder(digits), _) => {
                let number = digits.parse().unwrap_or(usize::MAX);
                self.advance();
                return self.with_steps(start, self.node(start, Kind::Parameter(number)));
            }
            (_, "(") => return self.parenthesized(),
            _ => return self.word_operand(),
        };
        self.advance();
        Ok(self.node(start, Kind::Literal(literal)))
    }

    fn word_operand(&mut self) -> Parsed<Expr> {
        let start = self.span();
        let kind = match (self.text(0), self.text(1)) {
            ("default", _) => {
                self.advance();
                Kind::Default
            }
            ("case", _) => self.case()?,
            ("exists", "(") => {
                self.advance();
                Kind::Exists(Box::new(self.subquery()?))
            }
            ("array", "(") => {
                self.advance();
                Kind::ArrayQuery(Box::new(self.subquery()?))
            }
            ("array", _) => {
                self.advance();
                self.array()?.kind
            }
            ("row", "(") => {
                let row = self.row()?;
                return self.with_overlaps(row);
            }
            ("unique", "(" | "nulls") => {
                let message = "UNIQUE predicate is not yet implemented";
                return Err(error_at(SqlState::FEATURE_NOT_SUPPORTED, message, start));
            }
            _ if self.is_standard_literal() => return self.standard_literal(),
            _ => return self.special_call()?.map_or_else(|| self.named_operand(), Ok),
        };
        Ok(self.node(start, kind))
    }

    /// A column, a call, or a constant after the name of its type.
    fn named_operand(&mut self) -> Parsed<Expr> {
        let start = self.span();
        let (may_be_column, may_be_function) = (self.is_name(0), self.is_function_name(0));
        let is_stored = self.origin == Origin::Stored;
        let name = match may_be_column || is_stored {
            true => self.qualified_name()?,
            false => self.unreserved()?.into(),
        };
        if may_be_function || name.0.len() > 1 || is_stored {
            if self.is("(") {
                let call = self.call(name)?;
                return self.call_or_literal(start, call);
            }
            if self.is_string(0) {
                return self.typed_literal(name.into());
            }
        }
        if !may_be_column && !is_stored {
            return Err(self.unexpected());
        }
        if self.take(". *") {
            self.refuse_steps_after_star()?;
            return Ok(self.node(start, Kind::Star(name)));
        }
        self.with_steps(start, self.node(start, Kind::Column(name)))
    }

    /// The string after the name of its type.
    pub(crate) fn typed_literal(&mut self, ty: TypeName) -> Parsed<Expr> {
        let (start, value) = (ty.span, self.span());
        let text = self.string()?;
        let value = self.node(value, Kind::Literal(Literal::String(text)));
        Ok(self.node(start, Kind::Cast(Box::new(value), Box::new(ty))))
    }

    /// An expression, a row or a subquery in parentheses.
    fn parenthesized(&mut self) -> Parsed<Expr> {
        let start = self.advance();
        let mut first = self.query_or_expression()?;
        if self.take(",") {
            self.deepen(Level::Expression)?;
            let entries = [first].into_iter().chain(self.list(Self::expression)?).collect();
            self.expect(")")?;
            return self.with_overlaps(self.node(start, Kind::Row { entries, has_keyword: false }));
        }
        self.expect(")")?;
        if matches!(first.kind, Kind::Subquery(_)) {
            first = self.node(start, first.kind);
        } else {
            first.parentheses = self.since(start);
        }
        self.with_steps(start, first)
    }

    /// What stands in parentheses where both are allowed; a query is returned as a subquery.
    ///
    /// In `((SELECT 1) UNION SELECT 2)`, only UNION shows that the first operand is not the whole
    /// expression. So a subquery becomes the start of a query if one goes on.
    pub(crate) fn query_or_expression(&mut self) -> Parsed<Expr> {
        let start = self.span();
        let query = if self.begins_query(0) {
            self.nested(Level::Expression, Self::query)?
        } else {
            let expr = self.grouped_expression()?;
            match expr.kind {
                Kind::Subquery(query) if self.continues_query() => self.query_from(*query)?,
                _ => return Ok(expr),
            }
        };
        if !self.is(")") {
            return Err(self.unexpected());
        }
        Ok(self.node(start, Kind::Subquery(Box::new(query))))
    }

    /// A value with the fields and subscripts that follow it.
    fn with_steps(&mut self, start: Span, value: Expr) -> Parsed<Expr> {
        let steps = self.steps()?;
        if steps.is_empty() {
            return Ok(value);
        }
        Ok(self.node(start.positioned(value.span), Kind::Indirection(Box::new(value), steps)))
    }

    /// Fields and subscripts, as many as there are.
    pub(crate) fn steps(&mut self) -> Parsed<Vec<Step>> {
        let mut steps = Vec::new();
        loop {
            steps.push(if self.take(". *") {
                self.refuse_steps_after_star().map(|()| Step::Star)?
            } else if self.take(".") {
                Step::Field(self.label()?)
            } else if self.take("[") {
                self.subscript()?
            } else {
                return Ok(steps);
            });
            self.deepen(Level::Operator)?;
        }
    }

    fn refuse_steps_after_star(&mut self) -> Parsed<()> {
        if self.is(".") || self.is("[") {
            return Err(self.error_near("improper use of \"*\""));
        }
        Ok(())
    }

    /// What follows `[`.
    fn subscript(&mut self) -> Parsed<Step> {
        let bound = |parser: &mut Self, end| (!parser.is(end)).then(|| parser.expression());
        let step = match (bound(self, ":").transpose()?, self.take(":")) {
            (Some(index), false) => Step::Index(index),
            (low, _) => Step::Slice(low.map(Box::new), bound(self, "]").transpose()?.map(Box::new)),
        };
        self.expect("]").map(|()| step)
    }

    fn case(&mut self) -> Parsed<Kind> {
        self.advance();
        let operand = if self.is("when") { None } else { Some(self.expression()?) };
        let mut branches = Vec::new();
        while branches.is_empty() || self.is("when") {
            self.expect("when")?;
            let condition = self.expression()?;
            self.expect("then")?;
            branches.push((condition, self.expression()?));
        }
        let otherwise = self.after("else", Self::expression)?;
        self.expect("end")?;
        Ok(Kind::Case(Box::new(Case { operand, branches, otherwise })))
    }

    /// `[…]`. Its elements are all expressions, or all such lists.
    fn array(&mut self) -> Parsed<Expr> {
        let start = self.span();
        self.expect("[")?;
        let elements = match self.text(0) {
            "]" => Vec::new(),
            "[" => self.list(|parser| parser.nested(Level::Expression, Self::array))?,
            _ => self.list(Self::expression)?,
        };
        self.expect("]")?;
        Ok(self.node(start, Kind::Array(elements)))
    }

    /// A row constructor, with or without the keyword.
    fn row(&mut self) -> Parsed<Expr> {
        let start = self.span();
        let has_keyword = self.take("row");
        let entries = self.enclosed(|parser| {
            let entries = match has_keyword && parser.is(")") {
                true => Vec::new(),
                false => parser.list(Self::expression)?,
            };
            if has_keyword || entries.len() > 1 { Ok(entries) } else { Err(parser.unexpected()) }
        })?;
        Ok(self.node(start, Kind::Row { entries, has_keyword }))
    }

    /// A row, or the OVERLAPS that it begins.
    fn with_overlaps(&mut self, left: Expr) -> Parsed<Expr> {
        let (start, focus) = (left.span, self.span());
        let Some(right) = self.after("overlaps", Self::row)? else { return Ok(left) };
        let mut arguments = Vec::new();
        for (row, side) in [(left, "left"), (right, "right")] {
            match row.kind {
                Kind::Row { entries, .. } if entries.len() == 2 => arguments.extend(entries),
                _ => {
                    let message =
                        format!("wrong number of parameters on {side} side of OVERLAPS expression");
                    return Err(invalid(message, row.span));
                }
            }
        }
        Ok(Expr { focus, ..self.node(start, Kind::Special(Special::Overlaps, arguments)) })
    }

    /// A name as an expression.
    pub(crate) fn column(&mut self) -> Parsed<Expr> {
        let name = self.name()?;
        Ok(self.node(name.span, Kind::Column(ObjectName::from(name))))
    }
}
