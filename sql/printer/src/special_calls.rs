//! Calls that have a syntax of their own, such as EXTRACT, TRIM and those of SQL/XML.

use common::datum::Datum;
use common::types::Scalar;
use tree::Expr;
use tree::keywords::{Special, XmlFunction};
use types::text::quoting::quote_ident;

use crate::names::quoted;
use crate::writer::{Form, Level, Printer, Written, clause, listed, only_if};

impl Printer<'_> {
    pub(crate) fn special(&self, special: Special, all: &[Expr], level: Level<'_>) -> Written {
        let text = |at: usize| self.text(&all[at], level);
        let operand = |at: usize| self.operand(self.expression(&all[at], level));
        let optional = |words, at: usize| clause(words, all.get(at).map(|it| self.text(it, level)));
        let word = |at: usize| all.get(at).and_then(Expr::as_text).map(str::to_owned);
        let trim = |side: &str| format!("TRIM({side}{} FROM {})", optional(" ", 1), text(0));
        Form::Call.of(match special {
            Special::IsJson => {
                let unique =
                    only_if(all[2].as_constant() == Some(&Datum::Bool(true)), " WITH UNIQUE KEYS");
                return self.test(&all[0], &format!("IS JSON {}{unique}", keyword(&all[1])), level);
            }
            Special::FormatJson => return Form::Plain.of(operand(0) + " FORMAT JSON"),
            Special::Xml(XmlFunction::IsDocument) => {
                return Form::Test.of(operand(0) + " IS DOCUMENT");
            }
            Special::Xml(function) => format!(
                "{}({})",
                function.names().0.to_uppercase(),
                self.xml_arguments(function, all, level)
            ),
            Special::Overlaps => {
                let [left, right] = [&all[..2], &all[2..]]
                    .map(|ends| listed(ends.iter().map(|it| self.text(it.as_written(), level))));
                format!("(({left}) OVERLAPS ({right}))")
            }
            Special::Extract => {
                let field = word(0).unwrap_or_default();
                let is_word = field.bytes().all(|it| it.is_ascii_alphabetic() || it == b'_');
                format!(
                    "EXTRACT({} FROM {})",
                    if is_word { field } else { quoted(&field) },
                    text(1)
                )
            }
            Special::Position => format!("POSITION(({}) IN ({}))", text(1), text(0)),
            // A pattern is an argument like others.
            Special::Substring if all[1].ty == Scalar::Text.into() => {
                format!("\"substring\"({})", self.list(all, level))
            }
            Special::Substring => {
                format!("SUBSTRING({} FROM {}{})", text(0), text(1), optional(" FOR ", 2))
            }
            Special::TrimBoth => trim("BOTH"),
            Special::TrimLeading => trim("LEADING"),
            Special::TrimTrailing => trim("TRAILING"),
            Special::Overlay => format!(
                "OVERLAY({} PLACING {} FROM {}{})",
                text(0),
                text(1),
                text(2),
                optional(" FOR ", 3)
            ),
            Special::AtTimeZone => format!("({} AT TIME ZONE {})", operand(1), operand(0)),
            Special::AtLocal => format!("({} AT LOCAL)", operand(0)),
            Special::Normalize => format!("NORMALIZE({}{})", text(0), clause(", ", word(1))),
            Special::IsNormalized => format!("({} IS{} NORMALIZED)", text(0), clause(" ", word(1))),
            Special::CollationFor => format!("COLLATION FOR ({})", text(0)),
        })
    }

    fn xml_arguments(&self, function: XmlFunction, all: &[Expr], level: Level<'_>) -> String {
        let text = |value: &Expr| self.text(value, level);
        let name =
            |it: &Expr| quote_ident(&types::xml::identifier_of(it.as_text().unwrap_or_default()));
        let named = |pairs: &[Expr]| {
            listed(
                pairs
                    .as_chunks()
                    .0
                    .iter()
                    .map(|[label, it]| format!("{} AS {}", text(it), name(label))),
            )
        };
        match (function, all) {
            (XmlFunction::Element, [label, count, rest @ ..]) => {
                let count = text(count).parse::<usize>().unwrap_or(0);
                let (pairs, content) = rest.split_at(rest.len().min(2 * count));
                let attributes = (count > 0).then(|| format!("XMLATTRIBUTES({})", named(pairs)));
                format!(
                    "NAME {}{}",
                    name(label),
                    clause(", ", attributes.into_iter().chain(content.iter().map(text)))
                )
            }
            (XmlFunction::Exists, [path, document]) => {
                format!("({}) PASSING ({})", text(path), text(document))
            }
            (XmlFunction::Forest, pairs) => named(pairs),
            (XmlFunction::Parse, [option, value]) => {
                format!("{} {} STRIP WHITESPACE", keyword(option), text(value))
            }
            (XmlFunction::Pi, [target, data @ ..]) => {
                format!("NAME {}{}", name(target), clause(", ", data.iter().map(text)))
            }
            (XmlFunction::Root, [value, version, standalone]) => {
                let version = if version.is_null() { "NO VALUE".to_owned() } else { text(version) };
                format!(
                    "{}, VERSION {version}{}",
                    text(value),
                    clause(", STANDALONE ", [keyword(standalone)])
                )
            }
            (XmlFunction::Serialize, [option, value]) => {
                format!("{} {} AS text", keyword(option), text(value))
            }
            _ => self.list(all, level),
        }
    }
}

/// An argument that is a keyword.
fn keyword(value: &Expr) -> String {
    value.as_text().unwrap_or_default().to_uppercase()
}
