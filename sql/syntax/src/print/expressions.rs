//! Prints expressions.

use std::fmt::{self, Display, Formatter};

use common::ids::REFERENCE;
use types::text::quoting::quote_literal;

use super::{clause, list, only_if};
use crate::ast::{
    Argument, Call, Case, Direction, Expr, Frame, FrameBound, JsonFunction, Kind, Literal, Over,
    Pattern, SortItem, Special, Step, Window, XmlFunction,
};
use crate::grammar::operators::Precedence;

/// A string constant. Earlier releases take U+0001 in a plain one for syntax.
pub(super) fn quoted(text: &str) -> String {
    let literal = quote_literal(text);
    let needs_prefix = text.contains(REFERENCE) && !literal.starts_with('E');
    if needs_prefix { format!("E{literal}") } else { literal }
}

/// How closely the operator at the top of an expression binds.
fn precedence(expr: &Expr) -> Precedence {
    match &expr.kind {
        Kind::Or(_) => Precedence::Or,
        Kind::And(_) => Precedence::And,
        Kind::Not(_) => Precedence::Not,
        Kind::Is { .. } | Kind::IsDistinct { .. } => Precedence::Is,
        Kind::Special(
            Special::IsNormalized
            | Special::IsJson
            | Special::Overlaps
            | Special::Xml(XmlFunction::IsDocument),
            _,
        ) => Precedence::Is,
        Kind::Between { .. } | Kind::Like { .. } => Precedence::Like,
        Kind::InList { .. } | Kind::InQuery { .. } => Precedence::Like,
        Kind::Binary(_, operator, _) | Kind::Quantified { operator, .. } => {
            Precedence::of(operator)
        }
        Kind::Prefix(operator, _) if operator.is("+") || operator.is("-") => Precedence::Sign,
        Kind::Prefix(..) => Precedence::Other,
        Kind::Literal(Literal::Number(digits)) if digits.starts_with('-') => Precedence::Sign,
        Kind::Special(Special::AtTimeZone | Special::AtLocal, _) => Precedence::AtTimeZone,
        Kind::Collate(..) => Precedence::Collate,
        Kind::Cast(..) => Precedence::Cast,
        _ => Precedence::Operand,
    }
}

/// An expression, in parentheses if the flag is set.
pub(super) struct Operand<'a>(&'a Expr, bool);

impl Operand<'_> {
    /// Also in parentheses if it was written in them.
    fn as_written(&self) -> Self {
        Self(self.0, self.1 || self.0.is_enclosed())
    }
}

impl Display for Operand<'_> {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        if self.1 { write!(f, "({})", self.0) } else { self.0.fmt(f) }
    }
}

/// An operand that must bind more closely than its operator.
fn above(operator: Precedence, expr: &Expr) -> Operand<'_> {
    Operand(expr, precedence(expr) <= operator)
}

/// The left operand of an operator. Those above LIKE associate to the left.
fn left_of(operator: Precedence, expr: &Expr) -> Operand<'_> {
    let chains = operator > Precedence::Like && precedence(expr) == operator;
    Operand(expr, precedence(expr) <= operator && !chains)
}

/// An expression that stands before a keyword which could continue it.
pub(super) fn closed(expr: &Expr) -> Operand<'_> {
    above(Precedence::Collate, expr)
}

impl Display for Expr {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let own = precedence(self);
        match &self.kind {
            Kind::Literal(literal) => literal.fmt(f),
            Kind::Parameter(number) => write!(f, "${number}"),
            Kind::Column(name) => name.fmt(f),
            Kind::Star(name) if name.0.is_empty() => f.write_str("*"),
            Kind::Star(name) => write!(f, "{name}.*"),
            Kind::Indirection(value, steps) => {
                let is_name = matches!(value.kind, Kind::Column(_) | Kind::Parameter(_));
                let is_subscript = matches!(steps.first(), Some(Step::Index(_) | Step::Slice(..)));
                Operand(value, !(is_name && is_subscript)).fmt(f)?;
                steps.iter().try_for_each(|step| step.fmt(f))
            }
            Kind::Default => f.write_str("DEFAULT"),
            Kind::Stored(definition) => definition.fmt(f),
            Kind::CurrentOf(cursor) => write!(f, "CURRENT OF {cursor}"),
            Kind::SessionValue(name, precision) => {
                f.write_str(&name.to_ascii_uppercase())?;
                precision.iter().try_for_each(|digits| write!(f, "({digits})"))
            }
            Kind::Prefix(operator, operand) => write!(f, "{operator} {}", above(own, operand)),
            Kind::Binary(left, operator, right) => {
                write!(f, "{} {operator} {}", left_of(own, left), above(own, right))
            }
            Kind::And(operands) | Kind::Or(operands) => {
                let operands: Vec<_> =
                    operands.iter().map(|it| above(own, it).as_written()).collect();
                super::Joined(&operands, if own == Precedence::And { " AND " } else { " OR " })
                    .fmt(f)
            }
            Kind::Not(operand) => write!(f, "NOT {}", above(own, operand)),
            Kind::Quantified { left, operator, right, all } => {
                let quantifier = if *all { "ALL" } else { "ANY" };
                let right = Operand(right, !matches!(right.kind, Kind::Subquery(_)));
                write!(f, "{} {operator} {quantifier} {right}", left_of(own, left))
            }
            Kind::Subquery(query) => write!(f, "({query})"),
            Kind::Exists(query) => write!(f, "EXISTS ({query})"),
            Kind::ArrayQuery(query) => write!(f, "ARRAY({query})"),
            Kind::Array(elements) => write!(f, "ARRAY[{}]", list(elements)),
            Kind::Row { entries, has_keyword } => {
                write!(
                    f,
                    "{}({})",
                    only_if(*has_keyword || entries.len() < 2, "ROW"),
                    list(entries)
                )
            }
            Kind::Case(case) => case.fmt(f),
            Kind::Cast(value, ty) => write!(f, "{}::{ty}", left_of(own, value).as_written()),
            Kind::Collate(value, name) => write!(f, "{} COLLATE {name}", left_of(own, value)),
            Kind::Call(call) => call.fmt(f),
            Kind::Special(special, arguments) => special_call(f, *special, arguments),
            Kind::Is { .. }
            | Kind::IsDistinct { .. }
            | Kind::Between { .. }
            | Kind::Like { .. }
            | Kind::InList { .. }
            | Kind::InQuery { .. } => predicate(f, &self.kind, own),
        }
    }
}

fn predicate(f: &mut Formatter<'_>, kind: &Kind, own: Precedence) -> fmt::Result {
    let not = |negated: &bool| only_if(*negated, "NOT ");
    match kind {
        Kind::Is { value, test, negated } => {
            let test = test.keyword();
            write!(f, "{} IS {}{test}", above(own, value), not(negated))
        }
        Kind::IsDistinct { left, right, negated } => {
            write!(f, "{} IS {}DISTINCT FROM {}", above(own, left), not(negated), above(own, right))
        }
        Kind::Between { value, low, high, negated, is_symmetric } => {
            let (value, low, high) = (above(own, value), closed(low), above(own, high));
            let symmetric = only_if(*is_symmetric, "SYMMETRIC ");
            write!(f, "{value} {}BETWEEN {symmetric}{low} AND {high}", not(negated))
        }
        Kind::Like { syntax, value, pattern, escape, negated } => {
            let keyword = match syntax {
                Pattern::Like => "LIKE",
                Pattern::ILike => "ILIKE",
                Pattern::Similar => "SIMILAR TO",
            };
            write!(f, "{} {}{keyword} {}", above(own, value), not(negated), above(own, pattern))?;
            escape.iter().try_for_each(|escape| write!(f, " ESCAPE {}", above(own, escape)))
        }
        Kind::InList { value, list: items, negated } => {
            write!(f, "{} {}IN ({})", above(own, value), not(negated), list(items))
        }
        Kind::InQuery { value, query, negated } => {
            write!(f, "{} {}IN ({query})", above(own, value), not(negated))
        }
        _ => Ok(()),
    }
}

fn special_call(f: &mut Formatter<'_>, special: Special, arguments: &[Expr]) -> fmt::Result {
    let word = |expr: &Expr| expr.as_string().unwrap_or_default().to_owned();
    let part = |expr| above(Precedence::Like, expr);
    match (special, arguments) {
        (Special::Extract, [field, value]) => {
            let name = word(field);
            let is_word = types::text::quoting::quote_ident(&name) == name;
            write!(f, "EXTRACT({} FROM {value})", if is_word { name } else { field.to_string() })
        }
        (Special::Position, [text, sought]) => {
            write!(f, "POSITION({} IN {})", closed(sought), closed(text))
        }
        (Special::Substring, [text, start, length @ ..]) => {
            write!(f, "SUBSTRING({} FROM {start}", part(text))?;
            clause(f, " FOR ", length).and_then(|()| f.write_str(")"))
        }
        (Special::Overlay, [text, new, start, length @ ..]) => {
            write!(f, "OVERLAY({} PLACING {new} FROM {start}", part(text))?;
            clause(f, " FOR ", length).and_then(|()| f.write_str(")"))
        }
        (Special::TrimBoth | Special::TrimLeading | Special::TrimTrailing, _) => {
            let side = match special {
                Special::TrimLeading => "LEADING",
                Special::TrimTrailing => "TRAILING",
                _ => "BOTH",
            };
            match arguments {
                [text, characters] => write!(f, "TRIM({side} {characters} FROM {text})"),
                _ => write!(f, "TRIM({side} FROM {})", list(arguments)),
            }
        }
        (Special::Normalize, [text, form]) => write!(f, "NORMALIZE({text}, {})", word(form)),
        (Special::Normalize, _) => write!(f, "NORMALIZE({})", list(arguments)),
        (Special::IsNormalized, [text, form @ ..]) => {
            let form = form.first().map(|form| word(form) + " ").unwrap_or_default();
            write!(f, "{} IS {form}NORMALIZED", above(Precedence::Is, text))
        }
        (Special::AtTimeZone, [zone, value]) => {
            let own = Precedence::AtTimeZone;
            write!(f, "{} AT TIME ZONE {}", left_of(own, value), above(own, zone))
        }
        (Special::AtLocal, [value]) => {
            write!(f, "{} AT LOCAL", left_of(Precedence::AtTimeZone, value))
        }
        (Special::IsJson, [value, kind, is_unique]) => {
            let unique = only_if(*is_unique == true.into(), " WITH UNIQUE KEYS");
            write!(
                f,
                "{} IS JSON {}{unique}",
                above(Precedence::Is, value),
                word(kind).to_uppercase()
            )
        }
        (Special::Xml(XmlFunction::IsDocument), [value]) => {
            write!(f, "{} IS DOCUMENT", above(Precedence::Is, value))
        }
        (Special::Xml(function), _) => super::xml::call(f, function, arguments),

        (Special::FormatJson, [value]) => write!(f, "{value} FORMAT JSON"),
        (Special::Overlaps, [a, b, c, d]) => write!(f, "({a}, {b}) OVERLAPS ({c}, {d})"),
        (Special::CollationFor, _) => write!(f, "COLLATION FOR ({})", list(arguments)),
        _ => write!(f, "pg_catalog.{}({})", special.function(), list(arguments)),
    }
}

impl Display for Literal {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Null => f.write_str("NULL"),
            Self::Bool(value) => value.fmt(f),
            Self::Number(digits) => f.write_str(digits),
            Self::String(text) => f.write_str(&quoted(text)),
            Self::Bits(bits) => {
                let (radix, digits) = bits.split_at_checked(1).unwrap_or(("b", ""));
                write!(f, "{}'{}'", radix.to_ascii_uppercase(), digits.replace('\'', "''"))
            }
        }
    }
}

impl Display for Step {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Field(name) => write!(f, ".{name}"),
            Self::Star => f.write_str(".*"),
            Self::Index(index) => write!(f, "[{index}]"),
            Self::Slice(low, high) => {
                write!(f, "[{}:{}]", list(low.as_slice()), list(high.as_slice()))
            }
        }
    }
}

impl Display for Case {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str("CASE")?;
        clause(f, " ", self.operand.as_slice())?;
        for (condition, value) in &self.branches {
            write!(f, " WHEN {condition} THEN {value}")?;
        }
        clause(f, " ELSE ", self.otherwise.as_slice())?;
        f.write_str(" END")
    }
}

impl Call {
    /// Its name, if that is a keyword whose own syntax takes these arguments.
    fn keyword(&self) -> Option<&str> {
        let name = self.name.single()?.name.as_str();
        let fits = match name {
            "coalesce" | "greatest" | "least" | "grouping" => !self.arguments.is_empty(),
            "nullif" => self.arguments.len() == 2,
            _ => false,
        };
        let has_clauses = self.is_distinct
            || self.is_variadic
            || !(self.order_by.is_empty() && self.within_group.is_empty())
            || self.filter.is_some()
            || self.over.is_some();
        let is_positional = self.arguments.iter().all(|argument| argument.name.is_none());
        (fits && is_positional && !has_clauses).then_some(name)
    }
}

impl Display for Call {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match (self.keyword(), self.name.0.as_slice()) {
            (Some(keyword), _) => f.write_str(keyword)?,
            // Unquoted, these begin other syntax in some places.
            (None, [name]) if matches!(&*name.name, "rollup" | "cube" | "operator") => {
                write!(f, "\"{}\"", name.name)?;
            }
            (None, _) => self.name.fmt(f)?,
        }
        write!(f, "({}{}", only_if(self.is_star, "*"), only_if(self.is_distinct, "DISTINCT "))?;
        for (at, argument) in self.arguments.iter().enumerate() {
            let variadic = only_if(self.is_variadic && at + 1 == self.arguments.len(), "VARIADIC ");
            let is_value = at % 2 == 1
                && self.json.is_some()
                && self.json_function().is_some_and(JsonFunction::has_pairs);
            write!(
                f,
                "{}{variadic}{argument}",
                if is_value { " : " } else { only_if(at > 0, ", ") }
            )?;
        }
        clause(f, " ORDER BY ", &self.order_by)?;
        self.json.iter().try_for_each(|json| json.fmt(f))?;
        f.write_str(")")?;
        if !self.within_group.is_empty() {
            write!(f, " WITHIN GROUP (ORDER BY {})", list(&self.within_group))?;
        }
        self.filter.iter().try_for_each(|filter| write!(f, " FILTER (WHERE {filter})"))?;
        match &self.over {
            Some(Over::Named(name)) => write!(f, " OVER {name}"),
            Some(Over::Window(window)) => write!(f, " OVER {window}"),
            None => Ok(()),
        }
    }
}

impl Display for Argument {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        self.name.iter().try_for_each(|name| write!(f, "{name} => "))?;
        self.value.fmt(f)
    }
}

/// Writes NULLS FIRST or LAST, if it is given.
pub(super) fn nulls(f: &mut Formatter<'_>, first: Option<bool>) -> fmt::Result {
    f.write_str(first.map_or("", |first| if first { " NULLS FIRST" } else { " NULLS LAST" }))
}

impl Display for SortItem {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        self.value.fmt(f)?;
        match &self.direction {
            Direction::Ascending => {}
            Direction::Descending => f.write_str(" DESC")?,
            Direction::Using(operator) => write!(f, " USING {operator}")?,
        }
        nulls(f, self.nulls_first)
    }
}

impl Display for Window {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        // Unquoted, a name could be the keyword of a clause.
        let base = self.base.iter().map(|base| format!("\"{}\"", base.name.replace('"', "\"\"")));
        let mut clauses: Vec<String> = base.collect();
        if !self.partition_by.is_empty() {
            clauses.push(format!("PARTITION BY {}", list(&self.partition_by)));
        }
        if !self.order_by.is_empty() {
            clauses.push(format!("ORDER BY {}", list(&self.order_by)));
        }
        clauses.extend(self.frame.iter().map(Frame::to_string));
        write!(f, "({})", clauses.join(" "))
    }
}

impl Display for Frame {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match &self.end {
            Some(end) => write!(f, "{} BETWEEN {} AND {end}", self.units, self.start)?,
            None => write!(f, "{} {}", self.units, self.start)?,
        }
        clause(f, " EXCLUDE ", self.exclusion.as_slice())
    }
}

impl Display for FrameBound {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let side = match self {
            Self::CurrentRow => return f.write_str("CURRENT ROW"),
            Self::Preceding(_) => "PRECEDING",
            Self::Following(_) => "FOLLOWING",
        };
        match self.offset() {
            // A name by itself could be UNBOUNDED.
            Some(offset) => write!(f, "{} {side}", Operand(offset, offset.as_number().is_none())),
            None => write!(f, "UNBOUNDED {side}"),
        }
    }
}
