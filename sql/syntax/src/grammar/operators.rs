//! Expressions with operators, by precedence climbing.

use sqlparser::tokenizer::Token;

use crate::ast::{Expr, Kind, Literal, OperatorName, Pattern, Special, Test, XmlFunction};
use crate::lexer::Origin;
use crate::parser::{Level, Parsed, Parser};
use crate::position::Span;

/// How closely an operator binds, the loosest first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Precedence {
    Lowest,
    Or,
    And,
    Not,
    Is,
    Comparison,
    /// BETWEEN, IN, LIKE, ILIKE and SIMILAR TO.
    Like,
    /// Any operator that has no other place here.
    Other,
    Addition,
    Multiplication,
    Power,
    AtTimeZone,
    Collate,
    Sign,
    Cast,
    /// No operator: an operand that needs no parentheses anywhere.
    Operand,
}

impl Precedence {
    /// That of an operator between two operands.
    pub(crate) fn of(operator: &OperatorName) -> Self {
        if operator.schema.is_some() { Self::Other } else { Self::of_symbol(&operator.symbol) }
    }

    fn of_symbol(symbol: &str) -> Self {
        match symbol {
            "<" | ">" | "=" | "<=" | ">=" | "<>" => Self::Comparison,
            "+" | "-" => Self::Addition,
            "*" | "/" | "%" => Self::Multiplication,
            "^" => Self::Power,
            _ => Self::Other,
        }
    }
}

/// Where an expression stands, as far as that decides which keywords end it.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Context {
    Anywhere,
    /// In a select list, where a keyword at the end of an item is its label.
    Output,
    /// Before an AND or an IN of the surrounding syntax: no keyword is an operator, but for IS
    /// DISTINCT FROM.
    Restricted,
    /// A column's default, which the column's COLLATE and NOT NULL may follow.
    Default,
    /// The first argument of SUBSTRING, which SIMILAR may follow.
    Substring,
}

impl Parser<'_> {
    /// An expression.
    pub(crate) fn expression(&mut self) -> Parsed<Expr> {
        self.expression_in(Context::Anywhere)
    }

    /// An expression in a context that limits its operators.
    pub(crate) fn expression_in(&mut self, context: Context) -> Parsed<Expr> {
        self.operand_of(Precedence::Lowest, context)
    }

    /// An expression in parentheses that only group it.
    pub(crate) fn grouped_expression(&mut self) -> Parsed<Expr> {
        self.operand_at(Level::Parentheses, Precedence::Lowest, Context::Anywhere)
    }

    /// A node that begins with its focus, and ends at the last token taken.
    pub(crate) fn node(&self, start: Span, kind: Kind) -> Expr {
        Expr { kind, span: self.since(start), focus: start, parentheses: Span::NONE }
    }

    /// An expression whose operators bind more closely than `outer`.
    fn operand_of(&mut self, outer: Precedence, context: Context) -> Parsed<Expr> {
        self.operand_at(Level::Expression, outer, context)
    }

    fn operand_at(&mut self, level: Level, outer: Precedence, context: Context) -> Parsed<Expr> {
        self.nested(level, |parser| {
            let start = parser.span();
            let mut left = parser.prefixed(context)?;
            while let Some(precedence) = parser.infix_ahead(context).filter(|next| *next > outer) {
                let (first, focus) = (left.span, parser.span());
                let kind = parser.infix(left, precedence, context)?;
                left = Expr { span: parser.since(start).positioned(first), focus, ..kind.into() };
            }
            Ok(left)
        })
    }

    /// The right operand of an operator. Comparisons do not associate: `a < b < c` has no meaning.
    fn right_operand(&mut self, precedence: Precedence, context: Context) -> Parsed<Box<Expr>> {
        let right = self.operand_of(precedence, context)?;
        let is_chain = (Precedence::Is..=Precedence::Like).contains(&precedence)
            && self.infix_ahead(context) == Some(precedence)
            && self.origin != Origin::Stored;
        if is_chain { Err(self.unexpected()) } else { Ok(Box::new(right)) }
    }

    fn prefixed(&mut self, context: Context) -> Parsed<Expr> {
        let start = self.span();
        let is_symbol = matches!(self.token(0), Token::CustomBinaryOperator(_));
        let precedence = match self.text(0) {
            "not" if context != Context::Restricted => {
                self.advance();
                let operand = self.operand_of(Precedence::Not, context)?;
                return Ok(self.node(start, Kind::Not(Box::new(operand))));
            }
            "+" | "-" => Precedence::Sign,
            "operator" if self.text(1) == "(" => Precedence::Other,
            symbol if is_symbol && Precedence::of_symbol(symbol) == Precedence::Other => {
                Precedence::Other
            }
            _ => return self.operand(),
        };
        let operator = self.operator()?;
        let operand = self.operand_of(precedence, context)?;
        let kind = match operand.as_number().filter(|_| operator.is("-")) {
            Some(digits) => Kind::Literal(Literal::Number(
                digits.strip_prefix('-').map_or_else(|| format!("-{digits}"), str::to_owned),
            )),
            None => Kind::Prefix(operator, Box::new(operand)),
        };
        Ok(self.node(start, kind))
    }

    /// A symbol, or `OPERATOR(schema.symbol)`.
    pub(crate) fn operator(&mut self) -> Parsed<OperatorName> {
        let start = self.span();
        let name = match self.take("operator") {
            true => self.enclosed(Self::qualified_operator)?,
            false => self.symbol()?,
        };
        Ok(OperatorName { span: self.since(start), ..name })
    }

    /// `schema.symbol`, or a symbol.
    pub(crate) fn qualified_operator(&mut self) -> Parsed<OperatorName> {
        let mut schema = None;
        while self.is_name(0) {
            schema = Some(self.plain_name()?);
            self.expect(".")?;
        }
        Ok(OperatorName { schema, ..self.symbol()? })
    }

    fn symbol(&mut self) -> Parsed<OperatorName> {
        let Token::CustomBinaryOperator(symbol) = self.token(0) else {
            return Err(self.unexpected());
        };
        Ok(OperatorName { schema: None, symbol: symbol.clone(), span: self.advance() })
    }

    /// The precedence of the operator that comes next, if one does.
    fn infix_ahead(&self, context: Context) -> Option<Precedence> {
        if let Token::CustomBinaryOperator(symbol) = self.token(0) {
            return Some(Precedence::of_symbol(symbol));
        }
        let precedence = match (self.text(0), self.text(1)) {
            ("::", _) => return Some(Precedence::Cast),
            ("operator", "(") => return Some(Precedence::Other),
            ("isnull" | "notnull", _) if context != Context::Restricted => {
                return Some(Precedence::Is);
            }
            ("is", _) => Precedence::Is,
            _ if context == Context::Restricted => return None,
            ("or", _) => Precedence::Or,
            ("and", _) => Precedence::And,
            ("similar", next) if context == Context::Substring && next != "to" => return None,
            ("not", "between" | "in" | "like" | "ilike" | "similar")
            | ("between" | "in" | "like" | "ilike" | "similar", _) => Precedence::Like,
            ("at", _) => Precedence::AtTimeZone,
            ("collate", _) if context != Context::Default => Precedence::Collate,
            _ => return None,
        };
        let is_label = context == Context::Output && self.ends_output(1);
        (!is_label).then_some(precedence)
    }

    /// An operator with what follows it.
    fn infix(&mut self, left: Expr, precedence: Precedence, context: Context) -> Parsed<Kind> {
        if matches!(precedence, Precedence::Or | Precedence::And) {
            return self.logical(left, precedence, context);
        }
        self.deepen(Level::Operator)?;
        let left = Box::new(left);
        Ok(match precedence {
            Precedence::Is => self.test(left, context)?,
            Precedence::Like => self.predicate(left, context)?,
            Precedence::Cast => {
                self.advance();
                Kind::Cast(left, Box::new(self.type_name()?))
            }
            Precedence::Collate => {
                self.advance();
                Kind::Collate(left, self.qualified_name()?)
            }
            Precedence::AtTimeZone if self.take("at local") => {
                Kind::Special(Special::AtLocal, vec![*left])
            }
            Precedence::AtTimeZone => {
                self.expect("at time zone")?;
                let zone = self.operand_of(precedence, context)?;
                Kind::Special(Special::AtTimeZone, vec![zone, *left])
            }
            _ => {
                let operator = self.operator()?;
                match self.is_quantifier() && context != Context::Restricted {
                    true => self.quantified(left, operator)?,
                    false => Kind::Binary(left, operator, self.right_operand(precedence, context)?),
                }
            }
        })
    }

    /// AND or OR. The operands of a chain share one node, but `((a) AND (b)) AND c` keeps its
    /// group: a dump has that for BETWEEN and IN.
    fn logical(&mut self, left: Expr, precedence: Precedence, context: Context) -> Parsed<Kind> {
        self.advance();
        let is_and = precedence == Precedence::And;
        let is_enclosed = left.is_enclosed();
        let goes_on = |operands: &[Expr]| !(is_enclosed && operands.iter().all(Expr::is_enclosed));
        let mut operands = match left.kind {
            Kind::And(operands) if is_and && goes_on(&operands) => operands,
            Kind::Or(operands) if !is_and && goes_on(&operands) => operands,
            _ => self.deepen(Level::Operator).map(|()| vec![left])?,
        };
        operands.push(self.operand_of(precedence, context)?);
        Ok(if is_and { Kind::And(operands) } else { Kind::Or(operands) })
    }

    /// IS, ISNULL and NOTNULL.
    fn test(&mut self, value: Box<Expr>, context: Context) -> Parsed<Kind> {
        const TESTS: [(&str, Test); 4] = [
            ("null", Test::Null),
            ("true", Test::True),
            ("false", Test::False),
            ("unknown", Test::Unknown),
        ];
        if let Some(negated) = self.choice(&[("isnull", false), ("notnull", true)]) {
            return Ok(Kind::Is { value, test: Test::Null, negated });
        }
        let focus = self.advance();
        let negated = self.take("not");
        if self.clause("distinct from")? {
            let right = self.right_operand(Precedence::Is, context)?;
            return Ok(Kind::IsDistinct { left: value, right, negated });
        }
        if context == Context::Restricted && !self.is("document") {
            return Err(self.unexpected());
        }
        if let Some(test) = self.choice(&TESTS) {
            return Ok(Kind::Is { value, test, negated });
        }
        let span = value.span;
        let kind = if self.take("document") {
            Kind::Special(Special::Xml(XmlFunction::IsDocument), vec![*value])
        } else if self.take("json") {
            Kind::Special(Special::IsJson, [*value].into_iter().chain(self.json_test()).collect())
        } else {
            let arguments = [*value].into_iter().chain(self.normal_form()).collect();
            self.expect("normalized")?;
            Kind::Special(Special::IsNormalized, arguments)
        };
        let span = self.since(span);
        Ok(if negated { Kind::Not(Box::new(Expr { span, focus, ..kind.into() })) } else { kind })
    }

    /// BETWEEN, IN, LIKE, ILIKE and SIMILAR TO.
    fn predicate(&mut self, value: Box<Expr>, context: Context) -> Parsed<Kind> {
        let span = self.span();
        let negated = self.take("not");
        if self.take("between") {
            let is_symmetric = !self.take("asymmetric") && self.take("symmetric");
            let low = Box::new(self.expression_in(Context::Restricted)?);
            self.expect("and")?;
            let high = self.right_operand(Precedence::Like, context)?;
            return Ok(Kind::Between { value, low, high, negated, is_symmetric });
        }
        if self.take("in") {
            return self.membership(value, negated);
        }
        let (syntax, symbol) = self.one_of(&[
            ("like", (Pattern::Like, "~~")),
            ("ilike", (Pattern::ILike, "~~*")),
            ("similar to", (Pattern::Similar, "")),
        ])?;
        if self.is_quantifier() && syntax != Pattern::Similar {
            let symbol = format!("{}{symbol}", if negated { "!" } else { "" });
            return self.quantified(value, OperatorName { schema: None, symbol, span });
        }
        let pattern = self.right_operand(Precedence::Like, context)?;
        let escape = self.after("escape", |it| it.right_operand(Precedence::Like, context))?;
        Ok(Kind::Like { syntax, value, pattern, escape, negated })
    }

    /// What follows IN.
    fn membership(&mut self, value: Box<Expr>, negated: bool) -> Parsed<Kind> {
        self.enclosed(|parser| {
            let first = parser.nested(Level::Expression, Self::query_or_expression)?;
            let mut list = match first.kind {
                Kind::Subquery(query) if !parser.is(",") => {
                    return Ok(Kind::InQuery { value, query, negated });
                }
                _ => vec![first],
            };
            list.extend(parser.list_after(",", Self::expression)?);
            Ok(Kind::InList { value, list, negated })
        })
    }

    fn is_quantifier(&self) -> bool {
        matches!(self.text(0), "any" | "some" | "all")
    }

    /// ANY, SOME or ALL, with its array or query.
    fn quantified(&mut self, left: Box<Expr>, operator: OperatorName) -> Parsed<Kind> {
        let all = self.is("all");
        self.advance();
        let right = self.nested(Level::Expression, |it| it.enclosed(Self::query_or_expression))?;
        let right = Box::new(right);
        Ok(Kind::Quantified { left, operator, right, all })
    }
}
