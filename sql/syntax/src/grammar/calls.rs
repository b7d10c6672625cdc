//! Calls of functions, and those that have a syntax of their own.

use sqlparser::tokenizer::Token;
use tree::keywords::SESSION_VALUES;

use crate::ast::{Argument, Call, Expr, Ident, Kind, Literal, ObjectName, Special, TypeName};
use crate::grammar::operators::Context;
use crate::parser::{Parsed, Parser, invalid};
use crate::position::Span;

impl Parser<'_> {
    /// The arguments in parentheses after the name of a function.
    pub(crate) fn call(&mut self, name: ObjectName) -> Parsed<Call> {
        let mut call = Call { name, ..Call::default() };
        self.enclosed(|parser| {
            call.is_star = parser.take("*");
            if call.is_star || parser.is(")") {
                return Ok(());
            }
            let quantifier = parser.choice(&[("distinct", true), ("all", false)]);
            if let (Some(function), None) = (call.json_function(), quantifier) {
                return parser.json_arguments(function, &mut call);
            }
            call.is_distinct = quantifier == Some(true);
            while call.arguments.is_empty() || !call.is_variadic && parser.take(",") {
                call.is_variadic = quantifier.is_none() && parser.take("variadic");
                call.arguments.push(parser.argument()?);
            }
            parser.order_by().map(|items| call.order_by = items)
        })?;
        Ok(call)
    }

    fn is_named_argument(&self) -> bool {
        matches!(self.text(1), "=>" | ":=") && self.is_function_name(0)
    }

    pub(super) fn argument(&mut self) -> Parsed<Argument> {
        let name = self.is_named_argument().then(|| self.label()).transpose()?;
        if name.is_some() {
            self.advance();
        }
        Ok(Argument { name, value: self.expression()? })
    }

    /// What follows a call in an expression: its clauses, or the string that makes it the name of
    /// a type with modifiers.
    pub(crate) fn call_or_literal(&mut self, start: Span, mut call: Call) -> Parsed<Expr> {
        let is_plain = !call.is_distinct && !call.is_variadic && call.order_by.is_empty();
        if self.is_string(0) && is_plain && !call.arguments.is_empty() {
            let modifiers = call.values().map(|value| self.modifier(value));
            let modifiers = modifiers.collect::<Parsed<_>>()?;
            return self.typed_literal(TypeName { modifiers, ..call.name.into() });
        }
        let within = self.span();
        if self.clause("within group ( order by")? {
            call.within_group = self.list(Self::sort_item)?;
            self.expect(")")?;
            let conflicts = [
                (!call.order_by.is_empty(), "multiple ORDER BY clauses"),
                (call.is_distinct, "DISTINCT"),
                (call.is_variadic, "VARIADIC"),
            ];
            if let Some((_, what)) = conflicts.into_iter().find(|(is_there, _)| *is_there) {
                return Err(invalid(format!("cannot use {what} with WITHIN GROUP"), within));
            }
        }
        if self.clause("filter ( where")? {
            call.filter = Some(self.expression()?);
            self.expect(")")?;
        }
        call.over = self.after("over", Self::over)?;
        Ok(self.node(start, Kind::Call(Box::new(call))))
    }

    /// Whether a call without clauses comes next, where a plain name could too.
    pub(crate) fn is_call(&self) -> bool {
        /// A database, a schema and the function.
        const PARTS_MAX: usize = 3;
        let dots = (0..PARTS_MAX).take_while(|part| self.text(2 * part + 1) == ".").count();
        let is_named = self.text(2 * dots + 1) == "(" && (dots > 0 || self.is_function_name(0));
        is_named || self.is_special_call()
    }

    /// A call without clauses, as FROM and indexes have them.
    pub(crate) fn plain_call(&mut self) -> Parsed<Expr> {
        if let Some(special) = self.special_call()? {
            return Ok(special);
        }
        let start = self.span();
        let name = self.function_name()?;
        let call = self.call(name)?;
        Ok(self.node(start, Kind::Call(Box::new(call))))
    }

    fn is_special_call(&self) -> bool {
        match (self.text(0), self.text(1)) {
            ("cast", _) | ("collation", "for") => true,
            ("current_schema", "(") => false,
            ("coalesce" | "greatest" | "least" | "nullif" | "grouping" | "treat", "(")
            | ("extract" | "normalize" | "overlay" | "position" | "substring" | "trim", "(")
            | ("xmlconcat" | "xmlelement" | "xmlexists" | "xmlforest" | "xmlparse", "(")
            | ("xmlpi" | "xmlroot" | "xmlserialize" | "xmltable", "(") => true,
            (word, _) => SESSION_VALUES.iter().any(|(name, _)| *name == word),
        }
    }

    /// A call that has a syntax of its own, if one comes next.
    pub(crate) fn special_call(&mut self) -> Parsed<Option<Expr>> {
        if !self.is_special_call() {
            return Ok(None);
        }
        let name = self.label()?;
        let start = name.span;
        let kind = match SESSION_VALUES.into_iter().find(|(known, _)| *known == name.name) {
            Some((name, has_precision)) if has_precision && self.is("(") => {
                Kind::SessionValue(name, Some(self.enclosed(Self::unsigned)?))
            }
            Some((name, _)) => Kind::SessionValue(name, None),
            None => {
                if name.name == "collation" {
                    self.advance();
                }
                self.enclosed(|parser| parser.special_arguments(name))?
            }
        };
        Ok(Some(self.node(start, kind)))
    }

    fn special_arguments(&mut self, name: Ident) -> Parsed<Kind> {
        let plain = |name: Ident, values| Kind::Call(Box::new(Call::new(name.into(), values)));
        Ok(match name.name.as_str() {
            "cast" | "treat" => {
                let value = self.expression()?;
                self.expect("as")?;
                Kind::Cast(Box::new(value), Box::new(self.type_name()?))
            }
            "coalesce" | "greatest" | "least" | "grouping" => {
                plain(name, self.list(Self::expression)?)
            }
            "nullif" => {
                let first = self.expression()?;
                self.expect(",")?;
                plain(name, vec![first, self.expression()?])
            }
            "collation" => Kind::Special(Special::CollationFor, vec![self.expression()?]),
            "extract" => self.extract()?,
            "normalize" => {
                let value = self.expression()?;
                let form = self.after(",", |it| it.normal_form().ok_or_else(|| it.unexpected()))?;
                Kind::Special(Special::Normalize, [value].into_iter().chain(form).collect())
            }
            "position" => {
                let sought = self.expression_in(Context::Restricted)?;
                self.expect("in")?;
                let text = self.expression_in(Context::Restricted)?;
                Kind::Special(Special::Position, vec![text, sought])
            }
            "overlay" | "substring" => self.substring_or_overlay(name)?,
            "trim" => self.trim()?,
            function => self.xml_arguments(function)?,
        })
    }

    fn extract(&mut self) -> Parsed<Kind> {
        let start = self.span();
        let is_field = self.is_string(0) || self.is_function_name(0) && self.is_name(0);
        let field = if is_field { self.word_or_string()? } else { return Err(self.unexpected()) };
        let field = self.node(start, Kind::Literal(Literal::String(field)));
        self.expect("from")?;
        Ok(Kind::Special(Special::Extract, vec![field, self.expression()?]))
    }

    /// The name of a Unicode normal form, as a string.
    pub(crate) fn normal_form(&mut self) -> Option<Expr> {
        let start = self.span();
        let forms = [("nfc", "NFC"), ("nfd", "NFD"), ("nfkc", "NFKC"), ("nfkd", "NFKD")];
        let form = self.choice(&forms)?;
        Some(self.node(start, Kind::Literal(Literal::String(form.to_owned()))))
    }

    /// With commas instead of keywords, these are calls like any other.
    fn substring_or_overlay(&mut self, name: Ident) -> Parsed<Kind> {
        let is_overlay = name.name == "overlay";
        let mut call = Call { name: name.into(), ..Call::default() };
        if self.is_named_argument() {
            call.arguments.push(self.argument()?);
        } else if *self.token(0) != Token::RParen {
            let value = self.expression_in(Context::Substring)?;
            match (is_overlay, self.text(0)) {
                (true, "placing") => return self.overlay(value),
                (false, "from" | "for" | "similar") => return self.substring(value),
                _ => call.arguments.push(Argument { name: None, value }),
            }
        }
        call.arguments.extend(self.list_after(",", Self::argument)?);
        Ok(Kind::Call(Box::new(call)))
    }

    fn overlay(&mut self, value: Expr) -> Parsed<Kind> {
        self.advance();
        let mut arguments = vec![value, self.expression()?];
        self.expect("from")?;
        arguments.push(self.expression()?);
        arguments.extend(self.after("for", Self::expression)?);
        Ok(Kind::Special(Special::Overlay, arguments))
    }

    fn substring(&mut self, value: Expr) -> Parsed<Kind> {
        let (start, length) = if let Some(pattern) = self.after("similar", Self::expression)? {
            self.expect("escape")?;
            (pattern, Some(self.expression()?))
        } else if let Some(start) = self.after("from", Self::expression)? {
            (start, self.after("for", Self::expression)?)
        } else {
            let length = self.after("for", Self::expression)?;
            (self.after("from", Self::expression)?.unwrap_or_else(|| Expr::number(1)), length)
        };
        Ok(Kind::Special(Special::Substring, [value, start].into_iter().chain(length).collect()))
    }

    /// `[BOTH | LEADING | TRAILING] [[characters] FROM] text [, characters]`.
    fn trim(&mut self) -> Parsed<Kind> {
        let side = self.choice(&[
            ("both", Special::TrimBoth),
            ("leading", Special::TrimLeading),
            ("trailing", Special::TrimTrailing),
        ]);
        let has_from = self.take("from");
        let mut arguments = self.list(Self::expression)?;
        if !has_from && arguments.len() == 1 && self.take("from") {
            arguments = self.list(Self::expression)?.into_iter().chain(arguments).collect();
        }
        Ok(Kind::Special(side.unwrap_or(Special::TrimBoth), arguments))
    }
}
