//! Deparses calls that have a syntax of their own, such as EXTRACT and TRIM.

use common::types::Scalar;
use syntax::ast::{Expr as Tree, Kind, Literal, Special, XmlFunction};
use types::text::quoting::quote_ident;

use super::operators::texts;
use super::{Form, Level, Writer, Written};
use crate::error::Result;

impl Writer<'_, '_> {
    /// Names and keywords stay as they are; the values are written into their places.
    fn xml_call(
        &self,
        function: XmlFunction,
        trees: &[Tree],
        given: Vec<Written>,
    ) -> Result<Written> {
        let attributes = match (function, trees) {
            (XmlFunction::Element, [_, count, ..]) => count.to_string().parse().unwrap_or(0),
            _ => 0_usize,
        };
        let is_word = |at: usize| match function {
            XmlFunction::Element => at < 2 || at < 2 + 2 * attributes && at.is_multiple_of(2),
            XmlFunction::Forest => at.is_multiple_of(2),
            XmlFunction::Parse | XmlFunction::Pi | XmlFunction::Serialize => at == 0,
            XmlFunction::Root => {
                at == 2 || at == 1 && trees[1].kind == Kind::Literal(Literal::Null)
            }
            XmlFunction::Concat | XmlFunction::Exists | XmlFunction::IsDocument => false,
        };
        let (args, result) = match function {
            XmlFunction::Element | XmlFunction::Forest => (
                given.into_iter().map(|it| self.settled(it)).collect::<Result<_>>()?,
                Scalar::Xml.into(),
            ),
            _ => self.arguments(function.names().1, given, false)?,
        };
        if function == XmlFunction::IsDocument {
            return Ok(Written::new(
                format!("{} IS DOCUMENT", self.operand(&args[0])),
                result,
                Form::Test,
            )
            .of(&args));
        }
        let shown = trees.iter().zip(&args).enumerate().map(|(at, (tree, value))| {
            if is_word(at) { tree.clone() } else { Tree::number(&value.text) }
        });
        let text = Tree::from(Kind::Special(Special::Xml(function), shown.collect())).to_string();
        Ok(Written::new(text, result, Form::Call).of(&args))
    }

    /// EXTRACT, POSITION, SUBSTRING, TRIM, OVERLAY, AT TIME ZONE, …
    pub(super) fn special_call(
        &self,
        special: Special,
        trees: &[Tree],
        level: &Level<'_>,
        indent: usize,
    ) -> Result<Written> {
        if matches!(special, Special::IsJson | Special::FormatJson) {
            let mut shown = trees.to_vec();
            let value = self.settled(self.expression(&trees[0], level, indent)?)?;
            shown[0] = Tree::number(self.operand(&value));
            let text = Tree::from(Kind::Special(special, shown)).to_string();
            return Ok(match special {
                Special::IsJson => self.enclosed(text, Scalar::Bool, Form::Test),
                _ => Written::new(text, Scalar::Json, Form::Plain),
            }
            .of([&value]));
        }
        let given = trees.iter().map(|tree| self.expression(tree, level, indent));
        let mut given = given.collect::<Result<Vec<_>>>()?;
        if let Special::Xml(function) = special {
            return self.xml_call(function, trees, given);
        }

        if special == Special::Overlaps {
            let (left, right) = given.split_at(given.len() / 2);
            let text = format!("(({}) OVERLAPS ({}))", texts(left), texts(right));
            return Ok(Written::new(text, Scalar::Bool, Form::Call).of(&given));
        }
        if let (Special::IsNormalized, [_]) = (special, trees) {
            given.push(Written::new("", Scalar::Text, Form::Plain));
        }
        let (args, result) = self.arguments(special.function(), given, false)?;
        let text = |at: usize| args[at].text.as_str();
        let word = |at: usize| trees.get(at).and_then(Tree::as_string);
        let length = |at: usize| {
            args.get(at).map(|length| format!(" FOR {}", length.text)).unwrap_or_default()
        };
        let trim = |side: &str| {
            let what = if args.len() > 1 { format!(" {}", text(1)) } else { String::new() };
            format!("TRIM({side}{what} FROM {})", text(0))
        };
        let text = match special {
            Special::Extract => {
                format!("EXTRACT({} FROM {})", word(0).unwrap_or_default(), text(1))
            }
            Special::Position => format!("POSITION(({}) IN ({}))", text(1), text(0)),
            // A pattern is an argument like others.
            Special::Substring if args[1].ty != Scalar::Text.into() && args[1].open.is_none() => {
                format!("SUBSTRING({} FROM {}{})", text(0), text(1), length(2))
            }
            Special::TrimBoth => trim("BOTH"),
            Special::TrimLeading => trim("LEADING"),
            Special::TrimTrailing => trim("TRAILING"),
            Special::Overlay => {
                format!("OVERLAY({} PLACING {} FROM {}{})", text(0), text(1), text(2), length(3))
            }
            Special::AtTimeZone => {
                format!("({} AT TIME ZONE {})", self.operand(&args[1]), self.operand(&args[0]))
            }
            Special::Normalize => {
                let form = word(1).map(|form| format!(", {form}")).unwrap_or_default();
                format!("NORMALIZE({}{form})", text(0))
            }
            Special::IsNormalized => {
                let form = word(1).map(|form| format!("{form} ")).unwrap_or_default();
                format!("({} IS {form}NORMALIZED)", text(0))
            }
            Special::CollationFor => format!("COLLATION FOR ({})", text(0)),
            Special::AtLocal => format!("({} AT LOCAL)", self.operand(&args[0])),
            _ => {
                format!("{}({})", quote_ident(special.function()), texts(&args))
            }
        };
        Ok(Written::new(text, result, Form::Call).of(&args))
    }
}
