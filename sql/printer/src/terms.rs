//! Columns, rows, casts, CASE, arrays, subqueries.

use common::collations::Collation;
use common::datum::Datum;
use common::types::{Scalar, SqlType};
use tree::{Case, CastKind, ColumnRef, Expr, ItemId, Kind, Query, Subscript};
use types::text::quoting::quote_ident;

use crate::writer::{
    Form, Level, Naming, Printer, QUERY_INDENT, Written, clause, listed, parenthesized,
};

/// How much further the parts of CASE begin.
const CASE_INDENT: usize = 4;

impl Printer<'_> {
    pub(crate) fn expression(&self, value: &Expr, level: Level<'_>) -> Written {
        common::tasks::interrupt::tick();
        common::tasks::stack::guarded(|| self.by_kind(value, level))
    }

    fn by_kind(&self, value: &Expr, level: Level<'_>) -> Written {
        match &value.kind {
            Kind::Constant(constant) => self.constant(constant, value.ty),
            Kind::Parameter(number, _) => Form::Plain.of(format!("${number}")),
            Kind::Argument(at) => Form::Plain.of(self.argument_name(*at, level)),
            Kind::Column(column) => Form::Column.of(self.column(*column, level)),
            Kind::WholeRow(item) => {
                Form::WholeRow.of(format!("{}::{}", self.star(*item), self.type_name(value.ty)))
            }
            Kind::Output(at) => match level.select {
                Some(select) => self.expression(&select.outputs[*at].value, level),
                None => Form::Column.of((at + 1).to_string()),
            },
            Kind::Field(row, at) => {
                let name = row.ty.row_definition().map_or("", |it| &it.attributes[*at].name);
                Form::Plain.of(format!("({}).{}", self.text(row, level), quote_ident(name)))
            }
            Kind::Subscripts(container, subscripts) => {
                self.subscripts(container, subscripts, level)
            }
            Kind::Default => Form::Plain.of("DEFAULT"),
            Kind::CurrentOf(cursor) => Form::Test.of(format!("CURRENT OF {}", quote_ident(cursor))),
            Kind::Operator(operator, operands) => match &**operands {
                [left, right] => self.binary(operator, [left, right], level),
                _ => self.prefix(operator, &operands[0], level),
            },
            Kind::And(all) => {
                self.connected(Form::And, all.iter().map(|it| self.expression(it, level)))
            }
            Kind::Or(all) => {
                self.connected(Form::Or, all.iter().map(|it| self.expression(it, level)))
            }
            Kind::Not(operand) => self.not(self.expression(operand, level)),
            Kind::Is { value, test, negated } => self.test(value, &test.words(*negated), level),
            Kind::IsDistinct { operands, negated } => {
                self.is_distinct(&operands[0], &operands[1], *negated, level)
            }
            Kind::In { value, items, compared } => {
                self.in_list(value, items, **compared, false, level)
            }
            Kind::NotIn(all) => {
                self.connected(Form::And, all.iter().map(|it| self.differs(it, level)))
            }
            Kind::AnyAll { operator, operands, all } => {
                self.any_all(operator, operands, *all, level)
            }
            Kind::Comparison(comparison) => self.comparison(comparison, level),
            Kind::Subquery(query) => Form::Subquery.of(self.subquery(query, level)),
            Kind::Exists(query) => {
                Form::Subquery.of(format!("(EXISTS {})", self.subquery(query, level)))
            }
            Kind::ArrayQuery(query) => {
                Form::Subquery.of(format!("ARRAY{}", self.subquery(query, level)))
            }
            Kind::Array(none) if none.is_empty() => {
                Form::Plain.of(format!("ARRAY[]::{}", self.type_name(value.ty)))
            }
            Kind::Array(elements) => self.array(elements, level),
            Kind::Row(entries) => Form::Plain.of(format!(
                "ROW({})",
                listed(entries.iter().map(|it| self.settled(it, level).text))
            )),
            Kind::Case(case) => self.case(case, value.ty, level),
            Kind::Cast(operand, CastKind::Assignment) => self.expression(operand, level),
            Kind::Cast(operand, _) => self.cast(operand, value.ty, level),
            Kind::Collate(operand, collation) => self.collate(operand, *collation, level),
            Kind::Call(call) => self.function(call, level),
            Kind::Aggregate(aggregate) => self.aggregate(aggregate, level),
            Kind::Grouping(keys) => Form::Call.of(format!("GROUPING({})", self.list(keys, level))),
        }
    }

    /// The name of a routine's argument, in a form that no column can hide.
    fn argument_name(&self, at: usize, level: Level<'_>) -> String {
        let routine = self.routine.filter(|it| !level.taken.contains(&it.name));
        let named = routine.and_then(|it| Some((&it.name, it.parameters.get(at)?.name.as_ref()?)));
        // The rows of ON CONFLICT and RETURNING, and the columns of VALUES, have such names.
        let named = named.filter(|(routine, name)| {
            !matches!(routine.as_str(), "excluded" | "old" | "new") && !name.starts_with("column")
        });
        match named {
            Some((_, name)) if level.taken.is_empty() => quote_ident(name),
            Some((routine, name)) => format!("{}.{}", quote_ident(routine), quote_ident(name)),
            None => self.argument_number(at),
        }
    }

    /// Writes an argument as `$n`, which does not count the OUT arguments of a procedure.
    pub(crate) fn argument_number(&self, at: usize) -> String {
        let earlier = self.routine.iter().flat_map(|it| it.parameters.iter().take(at));
        format!("${}", at + 1 - earlier.filter(|it| !it.is_input).count())
    }

    /// An expression in which a constant without a type is shown as a text.
    pub(crate) fn settled(&self, value: &Expr, level: Level<'_>) -> Written {
        match value.as_constant().filter(|_| value.is_unknown()) {
            Some(constant) => self.constant(constant, Scalar::Text.into()),
            None => self.expression(value, level),
        }
    }

    fn column(&self, ColumnRef { item, number }: ColumnRef, level: Level<'_>) -> String {
        if item == ItemId::MERGE_ACTION {
            return "merge_action()".to_owned();
        }
        let shown = self.shown(item);
        if shown.name.is_empty() || level.bare == Some(item) {
            return shown.column(number).to_owned();
        }
        format!("{}.{}", quote_ident(&shown.name), shown.column(number))
    }

    /// `t.*`
    pub(crate) fn star(&self, item: ItemId) -> String {
        format!("{}.*", quote_ident(&self.shown(item).name))
    }

    /// `( SELECT …)`
    pub(crate) fn subquery(&self, query: &Query, level: Level<'_>) -> String {
        format!(
            "({})",
            self.query(
                query,
                Naming { names: &[], is_visible: false },
                level.indented(QUERY_INDENT)
            )
        )
    }

    pub(crate) fn array(&self, elements: &[Expr], level: Level<'_>) -> Written {
        Form::Plain.of(format!("ARRAY[{}]", self.list(elements, level)))
    }

    fn collate(&self, value: &Expr, collation: Collation, level: Level<'_>) -> Written {
        let value = self.operand(self.settled(value, level));
        self.enclosed(format!("{value} COLLATE {}", self.collation_name(collation)), Form::Operator)
    }

    fn subscripts(&self, container: &Expr, subscripts: &[Subscript], level: Level<'_>) -> Written {
        let is_named = matches!(container.kind, Kind::Column(_) | Kind::Field(..));
        Form::Plain.of(parenthesized(!is_named, self.text(container, level))
            + &self.brackets(subscripts, level))
    }

    pub(crate) fn brackets(&self, subscripts: &[Subscript], level: Level<'_>) -> String {
        let bound = |value: &Option<Expr>| self.list(value.as_slice(), level);
        let each = subscripts.iter().map(|subscript| match subscript {
            Subscript::Index(index) => format!("[{}]", self.text(index, level)),
            Subscript::Slice(low, high) => format!("[{}:{}]", bound(low), bound(high)),
        });
        each.collect()
    }

    pub(crate) fn cast(&self, value: &Expr, to: SqlType, level: Level<'_>) -> Written {
        let suffixed = |text: String| Form::Plain.of(format!("{text}::{}", self.type_name(to)));
        let is_record = |ty: SqlType| {
            ty == Scalar::Record.into() || ty.row_definition().is_some_and(|it| it.is_anonymous())
        };
        match &value.kind {
            // The name is looked up when the definition runs, so a restore must not look it up.
            Kind::Constant(Datum::Text(name))
                if to == Scalar::Regclass.into() && !self.may_find(name) =>
            {
                self.cast_of(self.settled(value, level), value.ty, to)
            }
            Kind::Constant(_) if value.is_unknown() => suffixed(self.text(value, level)),
            // What a modifier does to the value is not done yet: the type says that it will be.
            Kind::Constant(constant)
                if value.ty == to.without_typmod() && to.alias == value.ty.alias =>
            {
                self.constant(constant, to)
            }
            Kind::Array(elements) if value.ty == to => suffixed(self.array(elements, level).text),
            // A column definition list, or the cast that a whole row has anyway, says it.
            _ if is_record(value.ty)
                && is_record(to)
                && (to.scalar != Scalar::Record || matches!(value.kind, Kind::WholeRow(_))) =>
            {
                self.expression(value, level)
            }
            Kind::Row(_) if to.row_definition().is_some() => suffixed(self.text(value, level)),
            _ => self.cast_of(self.expression(value, level), value.ty, to),
        }
    }

    pub(crate) fn cast_of(&self, value: Written, from: SqlType, to: SqlType) -> Written {
        // The type and its modifier are two steps.
        let has_steps = to.typmod >= 0 && from.without_typmod() != to.without_typmod();
        let operand = parenthesized(
            !self.pretty || has_steps && !value.form.ends_by_itself(),
            self.operand(value),
        );
        let is_text = |ty: SqlType| matches!(ty.scalar, Scalar::Text | Scalar::Varchar);
        let is_relabelled = is_text(from) && is_text(to) && to.typmod < 0 || from.is_array;
        if is_relabelled { Form::Plain } else { Form::Cast }
            .of(format!("{operand}::{}", self.type_name(to)))
    }

    fn case(&self, case: &Case, ty: SqlType, level: Level<'_>) -> Written {
        let inner = level.indented(CASE_INDENT);
        let (start, branch) =
            (self.line(level.indent + QUERY_INDENT), self.line(inner.indent + QUERY_INDENT));
        let mut text = format!(
            "{start}CASE{}",
            clause(" ", case.operand.iter().map(|(it, _)| self.text(it, inner)))
        );
        for (when, then) in case.conditions.iter().zip(&case.results) {
            text +=
                &format!("{branch}WHEN {} THEN {}", self.text(when, inner), self.text(then, inner));
        }
        let otherwise = case
            .otherwise
            .as_ref()
            .map_or_else(|| self.constant(&Datum::Null, ty), |it| self.expression(it, inner));
        Form::Plain.of(format!("{text}{branch}ELSE {}{start}END", otherwise.text))
    }
}
