//! Turns a stored expression back into a syntax tree, so that its operators and functions can be
//! resolved for other types. The tree says what the expression's dump says: implicit casts become
//! explicit ones, and constants have their types.

use common::collations::Collation;
use common::datum::Datum;
use common::definitions::Stored;
use common::error::Report;
use common::types::{Scalar, SqlType};
use functions::context::SessionSettings;
use syntax::ast::{self, Ident, Kind as Written, Literal, ObjectName, OperatorName, Step};
use syntax::parse::parse_stored_expression;
use tree::keywords::Special;
use tree::stored::{decode, encode};
use tree::{
    Call, Case, CastKind, Compared, Comparison, Expr, Function, JsonBehavior, JsonClauses, Kind,
    Operator, Subscript,
};
use types::value::text_output::to_text;

use super::row_name;
use crate::expr::type_name::name_of;

type Outcome<T = ast::Expr> = Result<T, Report>;

/// The syntax tree of a stored expression. One with a subquery stays as it is.
pub fn unresolved(stored: &Stored, settings: &SessionSettings) -> Outcome {
    let tree = match stored {
        Stored::Text(text) => return parse_stored_expression(text),
        Stored::Tree(tree) => tree,
    };
    let value = decode(tree, &settings.types)?.intact()?;
    if value.has_query() {
        return Ok(ast::Expr::stored(stored));
    }
    Unresolver { columns: &tree.columns, settings: &settings.for_definition() }.expression(&value)
}

struct Unresolver<'a> {
    /// The names of the row's columns, by their stored numbers.
    columns: &'a [String],
    settings: &'a SessionSettings,
}

/// A part that reads no column, and keeps its meaning.
fn kept(value: &Expr) -> Outcome {
    Ok(ast::Expr::stored(&encode(value.clone(), &[])?))
}

fn is_integer(value: &Expr) -> bool {
    matches!(value.ty.scalar, Scalar::Int2 | Scalar::Int4 | Scalar::Int8) && !value.ty.is_array
}

impl Unresolver<'_> {
    fn expression(&self, value: &Expr) -> Outcome {
        let boxed = |part| self.expression(part).map(Box::new);
        Ok(match &value.kind {
            Kind::Constant(Datum::Oid(_)) => kept(value)?,
            Kind::Constant(constant) => self.constant(constant, value.ty)?,
            Kind::Column(it) => {
                let name = self.columns.get(usize::from(it.number.unsigned_abs()) - 1);
                ast::Expr::column(row_name(it.item).into_iter().chain(name.map(String::as_str)))
            }
            Kind::Field(row, at) => {
                let name = row.ty.row_definition().map_or("", |it| &it.attributes[*at].name);
                self.expression(row)?.field(name)
            }
            Kind::Subscripts(container, all) => {
                let steps = all.iter().map(|it| self.step(it)).collect::<Outcome<_>>()?;
                Written::Indirection(boxed(container)?, steps).into()
            }
            Kind::Operator(operator, operands) => match &**operands {
                [left, right] => self.binary(operator, [left, right])?,
                _ => Written::Prefix(self.operator(operator), boxed(&operands[0])?).into(),
            },
            Kind::And(all) => ast::Expr::all(self.all(all)?),
            Kind::Or(all) => ast::Expr::any(self.all(all)?),
            Kind::Not(operand) => !self.expression(operand)?,
            Kind::Is { value, test, negated } => {
                Written::Is { value: boxed(value)?, test: *test, negated: *negated }.into()
            }
            Kind::IsDistinct { operands, negated } => {
                let (left, right) = (boxed(&operands[0])?, boxed(&operands[1])?);
                Written::IsDistinct { left, right, negated: *negated }.into()
            }
            Kind::In { value, items, compared } => self.in_list(value, items, **compared, false)?,
            Kind::NotIn(all) => {
                ast::Expr::all(all.iter().map(|it| self.differs(it)).collect::<Outcome<Vec<_>>>()?)
            }
            Kind::AnyAll { operator, operands, all } => {
                let (left, right) = (boxed(&operands[0])?, boxed(&operands[1])?);
                Written::Quantified { left, operator: self.operator(operator), right, all: *all }
                    .into()
            }
            Kind::Comparison(rows) => self.comparison(rows, &rows.operator.symbol)?,
            Kind::Array(none) if none.is_empty() => kept(value)?,
            Kind::Array(elements) => Written::Array(self.all(elements)?).into(),
            Kind::Row(entries) => ast::Expr::row(self.all(entries)?),
            Kind::Case(case) => self.case(case, value.ty)?,
            // The cast is left for run time, as that of a name to `regclass` may be.
            Kind::Cast(operand, _) if operand.as_constant().is_some() && operand.is_unknown() => {
                kept(value)?
            }
            Kind::Cast(operand, CastKind::Assignment) => self.expression(operand)?,
            Kind::Cast(operand, _)
                if value.ty.row_definition().is_some_and(|it| it.is_anonymous()) =>
            {
                self.expression(operand)?
            }
            Kind::Cast(operand, _) => self.expression(operand)?.cast(name_of(value.ty)?),
            Kind::Collate(operand, it) => {
                self.expression(operand)?.collated(Some(self.collation(*it)))
            }
            Kind::Call(call) => self.call(call, value)?,
            Kind::WholeRow(_) | Kind::Parameter(..) | Kind::Argument(_) => kept(value)?,
            Kind::Subquery(_)
            | Kind::Exists(_)
            | Kind::ArrayQuery(_)
            | Kind::Aggregate(_)
            | Kind::Grouping(_)
            | Kind::Output(_)
            | Kind::Default
            | Kind::CurrentOf(_) => return Err(outside_of_a_row()),
        })
    }

    fn all<'t>(&self, values: impl IntoIterator<Item = &'t Expr>) -> Outcome<Vec<ast::Expr>> {
        values.into_iter().map(|value| self.expression(value)).collect()
    }

    fn constant(&self, value: &Datum, ty: SqlType) -> Outcome {
        let literal = match value {
            Datum::Null => Literal::Null.into(),
            Datum::Bool(value) => return Ok((*value).into()),
            Datum::Int4(value) => return Ok(ast::Expr::number(value)),
            _ => ast::Expr::string(to_text(value, ty, &self.settings.format)),
        };
        Ok(if ty.scalar == Scalar::Unknown { literal } else { literal.cast(name_of(ty)?) })
    }

    fn step(&self, subscript: &Subscript) -> Outcome<Step> {
        let bound = |it: &Option<Expr>| self.all(it).map(|mut it| it.pop().map(Box::new));
        Ok(match subscript {
            Subscript::Index(index) => Step::Index(self.expression(index)?),
            Subscript::Slice(low, high) => Step::Slice(bound(low)?, bound(high)?),
        })
    }

    fn operator(&self, Operator { symbol, oid }: &Operator) -> OperatorName {
        let defined = oid.and_then(|oid| self.settings.routines.operator(oid));
        let schema = defined.map(|it| it.signature.schema.clone());
        OperatorName { schema, ..OperatorName::bare(symbol) }
    }

    fn collation(&self, collation: Collation) -> ObjectName {
        let own = collation.definition();
        let schema = self.settings.types.schema_of_collation(own.oid);
        ObjectName::new([schema.unwrap_or("pg_catalog"), &own.name])
    }

    fn binary(&self, operator: &Operator, operands: [&Expr; 2]) -> Outcome {
        // PostgreSQL has arithmetic for integers of different sizes, and casts neither.
        let written = operands.map(Expr::as_written);
        let takes_both = matches!((&*operator.symbol, operator.oid), ("+" | "-" | "*" | "/", None))
            && written.into_iter().all(is_integer);
        let [left, right] = if takes_both { written } else { operands };
        let (left, right) = (self.expression(left)?, self.expression(right)?);
        Ok(Written::Binary(Box::new(left), self.operator(operator), Box::new(right)).into())
    }

    fn in_list(&self, value: &Expr, items: &[Expr], compared: SqlType, negated: bool) -> Outcome {
        let mut array = ast::Expr::from(Written::Array(self.all(items)?));
        if items[0].ty.without_typmod() != compared.without_typmod() {
            array = array.cast(name_of(SqlType::array_of(compared.without_typmod()))?);
        }
        let (left, right) = (Box::new(self.expression(value)?), Box::new(array));
        let operator = OperatorName::bare(if negated { "<>" } else { "=" });
        Ok(Written::Quantified { left, operator, right, all: negated }.into())
    }

    /// The opposite of a part of IN.
    fn differs(&self, equality: &Expr) -> Outcome {
        match &equality.kind {
            Kind::In { value, items, compared } => self.in_list(value, items, **compared, true),
            Kind::Operator(_, sides) => {
                Ok(self.expression(&sides[0])?.binary("<>", self.expression(&sides[1])?))
            }
            Kind::Comparison(rows) => self.comparison(rows, "<>"),
            _ => Ok(!self.expression(equality)?),
        }
    }

    fn comparison(
        &self,
        Comparison { left, operator, right }: &Comparison,
        symbol: &str,
    ) -> Outcome {
        let Compared::Row(right) = right else { return Err(outside_of_a_row()) };
        if let "=" | "<>" = symbol {
            let pair = |at| self.binary(&operator.at(at, symbol), [&left[at], &right[at]]);
            let pairs = (0..left.len()).map(pair).collect::<Outcome<Vec<_>>>()?;
            return Ok(if symbol == "=" { ast::Expr::all(pairs) } else { ast::Expr::any(pairs) });
        }
        let [left, right] = [left, right].map(|it| self.all(it).map(ast::Expr::row).map(Box::new));
        Ok(Written::Binary(left?, self.operator(&operator.at(0, symbol)), right?).into())
    }

    fn case(&self, case: &Case, ty: SqlType) -> Outcome {
        let operand = self.all(case.operand.iter().map(|(value, _)| value))?.pop();
        let branches = self.all(&case.conditions)?.into_iter().zip(self.all(&case.results)?);
        let otherwise = match &case.otherwise {
            Some(value) => self.expression(value)?,
            None => self.constant(&Datum::Null, ty)?,
        };
        let case = ast::Case { operand, branches: branches.collect(), otherwise: Some(otherwise) };
        Ok(Written::Case(Box::new(case)).into())
    }

    fn call(&self, call: &Call, whole: &Expr) -> Outcome {
        let (name, json) = match &call.function {
            Function::Keyword(_) => return kept(whole),
            Function::Special(Special::Overlaps) => {
                let ends = self.all(call.arguments.iter().map(Expr::as_written))?;
                return Ok(Written::Special(Special::Overlaps, ends).into());
            }
            Function::Special(special) => {
                return Ok(Written::Special(*special, self.all(&call.arguments)?).into());
            }
            Function::BuiltIn(name) => {
                let (schema, name) = name.split_once('.').unwrap_or(("pg_catalog", name));
                (ObjectName::new([schema, name]), None)
            }
            Function::User(function) => match self.settings.routines.by_oid(function.oid) {
                Some(routine) => (ObjectName::new([&routine.schema, &routine.name]), None),
                None => return Err(Report::internal("the function of a definition is gone")),
            },
            Function::Json(function, clauses) => {
                (ObjectName::new([function.name()]), Some(Box::new(self.json(clauses)?)))
            }
        };
        let mut written = ast::Call::new(name, self.all(&call.arguments)?);
        let named = written.arguments.iter_mut().rev().zip(call.names.iter().rev());
        named.for_each(|(argument, name)| argument.name = Some(Ident::new(name)));
        Ok(ast::Call { is_variadic: call.is_variadic, json, ..written }.into())
    }

    fn json(&self, clauses: &JsonClauses) -> Outcome<ast::JsonClauses> {
        let behavior = |it: &JsonBehavior| match it {
            JsonBehavior::Fixed(words) => Ok(ast::JsonBehavior::Fixed(words)),
            JsonBehavior::Default(value) => self.expression(value).map(ast::JsonBehavior::Default),
        };
        let (result, passing) = (&clauses.result, &clauses.passing);
        let names = passing.iter().map(|(_, name)| Ident::new(name));
        Ok(ast::JsonClauses {
            skips_null: clauses.skips_null,
            has_unique_keys: clauses.has_unique_keys,
            passing: self
                .all(passing.iter().map(|(value, _)| value))?
                .into_iter()
                .zip(names)
                .collect(),
            result: ast::JsonResult {
                ty: result.ty.map(name_of).transpose()?,
                is_formatted: result.is_formatted,
                wrapper: result.wrapper,
                omits_quotes: result.omits_quotes,
                on_empty: result.on_empty.as_ref().map(behavior).transpose()?,
                on_error: result.on_error.as_ref().map(behavior).transpose()?,
            },
            ..ast::JsonClauses::default()
        })
    }
}

fn outside_of_a_row() -> Report {
    Report::internal("an expression over a row has a part of a query")
}
