//! Operators and conditions.

use common::types::{Scalar, SqlType};
use tree::keywords::Test;
use tree::{Compared, Comparison, Expr, Kind, Operator, RowOperator};

use crate::writer::{Form, Level, Printer, Written, listed, parenthesized};

impl Printer<'_> {
    pub(crate) fn binary(
        &self,
        operator: &Operator,
        operands: [&Expr; 2],
        level: Level<'_>,
    ) -> Written {
        let form = match (&*operator.symbol, operator.oid) {
            ("+" | "-", None) => Form::Sum,
            ("*" | "/" | "%", None) => Form::Product,
            _ => Form::Operator,
        };
        // PostgreSQL has operators for integers of different sizes.
        let is_integer = |it: &&Expr| {
            matches!(it.ty.scalar, Scalar::Int2 | Scalar::Int4 | Scalar::Int8) && !it.ty.is_array
        };
        let written = operands.map(Expr::as_written);
        let takes_both =
            form != Form::Operator && operator.symbol != "%" && written.iter().all(is_integer);
        let [left, right] = if takes_both { written } else { operands };
        let passed = |value, at| self.passed(value, self.operand_type(operator, at), level);
        // Multiplication comes before addition, and what stands first is done first.
        let side = |value, at| match (form, passed(value, at)) {
            (Form::Sum, part) if part.form == Form::Product => part.text,
            (Form::Sum | Form::Product, part) if at == 0 && part.form == form => part.text,
            (_, part) => self.operand(part),
        };
        let name = self.operator_name(operator, &[left.ty, right.ty]);
        self.enclosed(format!("{} {name} {}", side(left, 0), side(right, 1)), form)
    }

    pub(crate) fn prefix(&self, operator: &Operator, value: &Expr, level: Level<'_>) -> Written {
        let name = self.operator_name(operator, &[value.ty]);
        let value = self.passed(value, self.operand_type(operator, 0), level);
        self.enclosed(format!("{name} {}", self.operand(value)), Form::Operator)
    }

    pub(crate) fn not(&self, Written { text, form }: Written) -> Written {
        let is_wider = matches!(form, Form::And | Form::Or | Form::Not | Form::AnyAll | Form::Rows);
        self.enclosed(format!("NOT {}", parenthesized(self.pretty && is_wider, text)), Form::Not)
    }

    /// Conditions that must all hold, or one of them.
    pub(crate) fn connected(&self, whole: Form, parts: impl Iterator<Item = Written>) -> Written {
        let parts = match <[Written; 1]>::try_from(parts.collect::<Vec<_>>()) {
            Ok([only]) => return only,
            Err(parts) => parts,
        };
        let texts = parts.into_iter().map(|Written { text, form }| {
            let is_wider =
                matches!((form, whole), (Form::Or, Form::And) | (Form::AnyAll | Form::Rows, _));
            parenthesized(self.pretty && is_wider, text)
        });
        self.enclosed(
            texts.collect::<Vec<_>>().join(if whole == Form::And { " AND " } else { " OR " }),
            whole,
        )
    }

    /// `IS NULL`, `IS TRUE` and their like.
    pub(crate) fn test(&self, value: &Expr, words: &str, level: Level<'_>) -> Written {
        self.enclosed(format!("{} {words}", self.operand(self.settled(value, level))), Form::Test)
    }

    pub(crate) fn is_distinct(
        &self,
        left: &Expr,
        right: &Expr,
        negated: bool,
        level: Level<'_>,
    ) -> Written {
        for (null, other) in [(right, left), (left, right)] {
            // IS NULL would look at the fields of a row.
            if null.is_null() && null.is_unknown() && !other.ty.scalar.is_row() {
                return self.test(other, &Test::Null.words(!negated), level);
            }
        }
        let [left, right] = [left, right].map(|it| self.operand(self.expression(it, level)));
        let distinct = self.enclosed(format!("{left} IS DISTINCT FROM {right}"), Form::Test);
        if negated { self.not(distinct) } else { distinct }
    }

    /// The opposite of a part of IN.
    pub(crate) fn differs(&self, equality: &Expr, level: Level<'_>) -> Written {
        let symbol = "<>".to_owned();
        match &equality.kind {
            Kind::In { value, items, compared } => {
                self.in_list(value, items, **compared, true, level)
            }
            Kind::Operator(_, sides) => {
                self.binary(&Operator { symbol, oid: None }, [&sides[0], &sides[1]], level)
            }
            Kind::Comparison(rows) => {
                let operator = RowOperator { symbol, user_defined: Vec::new() };
                self.comparison(&Comparison { operator, ..Comparison::clone(rows) }, level)
            }
            _ => self.not(self.expression(equality, level)),
        }
    }

    /// The items of IN become an array.
    pub(crate) fn in_list(
        &self,
        value: &Expr,
        items: &[Expr],
        compared: SqlType,
        negated: bool,
        level: Level<'_>,
    ) -> Written {
        let mut array = self.array(items, level);
        let [from, to] = [items[0].ty, compared].map(|ty| SqlType::array_of(ty.without_typmod()));
        if from != to {
            array = self.cast_of(array, from, to);
        }
        let (value, words) =
            (self.operand(self.expression(value, level)), if negated { "<> ALL" } else { "= ANY" });
        self.enclosed(format!("{value} {words} ({})", array.text), Form::AnyAll)
    }

    pub(crate) fn any_all(
        &self,
        operator: &Operator,
        [value, array]: &[Expr; 2],
        all: bool,
        level: Level<'_>,
    ) -> Written {
        let name = self.operator_name(operator, &[value.ty, array.ty.element()]);
        let declared = self.operand_type(operator, 1).map(SqlType::array_of);
        // Without a cast it would be a subquery of the elements.
        let is_subquery = matches!(array.kind, Kind::Subquery(_));
        let array = match is_subquery {
            true => format!(
                "{}::{}",
                self.text(array, level),
                self.type_name(declared.unwrap_or(array.ty))
            ),
            false => self.passed(array, declared, level).text,
        };
        let value = self.operand(self.passed(value, self.operand_type(operator, 0), level));
        let word = if all { "ALL" } else { "ANY" };
        self.enclosed(format!("{value} {name} {word} ({array})"), Form::AnyAll)
    }

    pub(crate) fn comparison(
        &self,
        Comparison { left, operator, right }: &Comparison,
        level: Level<'_>,
    ) -> Written {
        let symbol = &*operator.symbol;
        let name =
            |right: SqlType| self.operator_name(&operator.at(0, symbol), &[left[0].ty, right]);
        let (query, word) = match right {
            Compared::Row(right) if matches!(symbol, "=" | "<>") => {
                let each = (0..left.len()).map(|at| {
                    self.binary(&operator.at(at, symbol), [&left[at], &right[at]], level)
                });
                return self.connected(if symbol == "=" { Form::And } else { Form::Or }, each);
            }
            Compared::Row(right) => {
                return Form::Rows.of(format!(
                    "(ROW({}) {} ROW({}))",
                    self.list(left, level),
                    name(right[0].ty),
                    self.list(right, level)
                ));
            }
            Compared::Only(query) => (query, ""),
            Compared::Any(query) => (query, " ANY"),
            Compared::All(query) => (query, " ALL"),
        };
        let words = name(query.columns()[0].1) + word;
        let passed = left.iter().enumerate().map(|(at, value)| {
            self.passed(value, self.operand_type(&operator.at(at, symbol), 0), level).text
        });
        let left = parenthesized(left.len() > 1 || word.is_empty(), listed(passed));
        Form::Subquery.of(format!(
            "({left} {} {})",
            if words == "= ANY" { "IN" } else { &words },
            self.subquery(query, level)
        ))
    }
}
