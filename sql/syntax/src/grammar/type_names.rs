//! Names of types.

use common::sqlstate::SqlState;

use crate::ast::{Expr, Ident, Kind, Literal, ObjectName, TypeName, TypedColumn};
use crate::parser::{Parsed, Parser, error_at, invalid};
use crate::position::Span;

/// The fields of an interval, from the largest down.
const FIELDS: [&str; 6] = ["year", "month", "day", "hour", "minute", "second"];

impl Parser<'_> {
    /// A type, with SETOF and its dimensions.
    pub(crate) fn type_name(&mut self) -> Parsed<TypeName> {
        let is_set = self.take("setof");
        let start = self.span();
        let mut ty = if self.is_standard_type() {
            let mut ty = self.standard_type()?;
            match ty.name.last() {
                "bpchar" | "bit" if ty.modifiers.is_empty() => ty.modifiers.push("1".to_owned()),
                "interval" => self.interval_fields(&mut ty)?,
                _ => {}
            }
            ty
        } else if self.is_function_name(0) {
            let name = self.function_name()?;
            TypeName { modifiers: self.modifiers()?, ..name.into() }
        } else {
            return Err(self.unexpected());
        };
        ty.is_array = self.dimensions()?;
        Ok(TypeName { is_set, span: self.since(start), ..ty })
    }

    /// `name type [COLLATE collation]`.
    pub(crate) fn typed_column(&mut self) -> Parsed<TypedColumn> {
        let (name, ty) = (self.name()?, self.type_name()?);
        Ok(TypedColumn { name, ty, collation: self.after("collate", Self::qualified_name)? })
    }

    fn dimensions(&mut self) -> Parsed<bool> {
        if self.take("array") {
            if self.take("[") {
                self.unsigned()?;
                self.expect("]")?;
            }
            return Ok(true);
        }
        let is_array = self.is("[");
        while self.take("[") {
            if !self.is("]") {
                self.unsigned()?;
            }
            self.expect("]")?;
        }
        Ok(is_array)
    }

    fn modifiers(&mut self) -> Parsed<Vec<String>> {
        self.optional_list(|parser| parser.expression().and_then(|value| parser.modifier(&value)))
    }

    /// The text of a type modifier.
    pub(crate) fn modifier(&self, value: &Expr) -> Parsed<String> {
        match (&value.kind, value.as_name()) {
            (Kind::Literal(Literal::Number(text) | Literal::String(text)), _) => Ok(text.clone()),
            (_, Some(word)) => Ok(word.name.clone()),
            _ => Err(invalid("type modifiers must be simple constants or identifiers", value.span)),
        }
    }

    /// Whether the keywords of one of the standard's types come next.
    pub(crate) fn is_standard_type(&self) -> bool {
        match self.text(0) {
            "double" => self.text(1) == "precision",
            "national" => matches!(self.text(1), "character" | "char"),
            "int" | "integer" | "smallint" | "bigint" | "real" | "float" | "decimal" | "dec"
            | "numeric" | "boolean" | "bit" | "character" | "char" | "nchar" | "varchar"
            | "time" | "timestamp" | "interval" => true,
            _ => false,
        }
    }

    /// Whether they begin a constant, and are not the name of a column.
    pub(crate) fn is_standard_literal(&self) -> bool {
        self.is_standard_type()
            && match (self.text(0), self.text(1), self.text(2)) {
                ("double" | "national", ..) | (_, "(", _) => true,
                ("time" | "timestamp", "with" | "without", "time") => true,
                ("bit" | "character" | "char" | "nchar", "varying", _) => true,
                _ => self.is_string(1),
            }
    }

    /// Such a constant. Here, `char` and `bit` without a length have any length.
    pub(crate) fn standard_literal(&mut self) -> Parsed<Expr> {
        let start = self.span();
        let ty = self.standard_type()?;
        let mut literal = self.typed_literal(ty)?;
        if let Kind::Cast(_, ty) = &mut literal.kind
            && ty.name.last() == "interval"
        {
            self.interval_fields(ty)?;
        }
        Ok(self.node(start, literal.kind))
    }

    fn standard_type(&mut self) -> Parsed<TypeName> {
        let start = self.span();
        self.take("national");
        let word = self.label()?.name;
        let (name, modifiers) = match word.as_str() {
            "int" | "integer" => ("int4", Vec::new()),
            "smallint" => ("int2", Vec::new()),
            "bigint" => ("int8", Vec::new()),
            "real" => ("float4", Vec::new()),
            "boolean" => ("bool", Vec::new()),
            "double" => self.expect("precision").map(|()| ("float8", Vec::new()))?,
            "float" => (self.float()?, Vec::new()),
            "decimal" | "dec" | "numeric" => ("numeric", self.modifiers()?),
            "bit" => (if self.take("varying") { "varbit" } else { "bit" }, self.modifiers()?),
            "interval" => ("interval", self.precision()?),
            "time" | "timestamp" => {
                let precision = self.precision()?;
                let has_zone = self.choice(&[("with time", true), ("without time", false)]);
                if has_zone.is_some() {
                    self.expect("zone")?;
                }
                let names =
                    if word == "time" { ["time", "timetz"] } else { ["timestamp", "timestamptz"] };
                (names[usize::from(has_zone == Some(true))], precision)
            }
            _ if word == "varchar" || self.take("varying") => ("varchar", self.precision()?),
            _ => ("bpchar", self.precision()?),
        };
        let part = |name: &str| Ident { name: name.to_owned(), span: start };
        let name = ObjectName(vec![part("pg_catalog"), part(name)]);
        Ok(TypeName { modifiers, span: self.since(start), ..name.into() })
    }

    /// `(n)`, if it is there.
    fn precision(&mut self) -> Parsed<Vec<String>> {
        let digits = self.is("(").then(|| self.enclosed(Self::unsigned)).transpose()?;
        Ok(digits.map(|digits| digits.to_string()).into_iter().collect())
    }

    /// The type that FLOAT means with the precision after it.
    fn float(&mut self) -> Parsed<&'static str> {
        if !self.take("(") {
            return Ok("float8");
        }
        let (at, bits) = (self.span(), self.unsigned()?);
        self.expect(")")?;
        let refused = |what: &str, at: Span| {
            let message = format!("precision for type float must be {what}");
            error_at(SqlState::INVALID_PARAMETER_VALUE, message, at)
        };
        match bits {
            0 => Err(refused("at least 1 bit", at)),
            1..=24 => Ok("float4"),
            25..=53 => Ok("float8"),
            _ => Err(refused("less than 54 bits", at)),
        }
    }

    /// `YEAR TO MONTH`, `SECOND (3)` and the like, unless the type has a precision.
    fn interval_fields(&mut self, ty: &mut TypeName) -> Parsed<()> {
        let field = |parser: &Self| FIELDS.iter().position(|field| parser.is(field));
        let Some(first) = field(self).filter(|_| ty.modifiers.is_empty()) else { return Ok(()) };
        self.advance();
        // Months do not mix with days.
        let smallest = if first < 2 { 1 } else { FIELDS.len() - 1 };
        let mut last = first;
        if first < smallest && self.take("to") {
            let found = field(self).filter(|last| (first + 1..=smallest).contains(last));
            last = found.ok_or_else(|| self.unexpected())?;
            self.advance();
        }
        ty.fields = Some((FIELDS[first], FIELDS[last]));
        if FIELDS[last] == "second" {
            ty.modifiers = self.precision()?;
        }
        Ok(())
    }
}
