//! The functions of SQL/XML.

use common::error::Report;
use common::sqlstate::SqlState;
use types::xml::name_of;

use crate::ast::{Expr, Kind, Literal, Special, XmlFunction};
use crate::parser::{Parsed, Parser};

fn string(text: impl Into<String>) -> Expr {
    Kind::Literal(Literal::String(text.into())).into()
}

impl Parser<'_> {
    /// What is in the parentheses after a function's keyword.
    pub(super) fn xml_arguments(&mut self, keyword: &str) -> Parsed<Kind> {
        let (function, arguments) = match keyword {
            "xmlconcat" => (XmlFunction::Concat, self.list(Self::expression)?),
            "xmlelement" => (XmlFunction::Element, self.xml_element()?),
            "xmlexists" => (XmlFunction::Exists, self.xml_exists()?),
            "xmlforest" => (XmlFunction::Forest, self.list(|it| it.xml_named("element"))?.concat()),
            "xmlparse" => {
                let arguments = self.xml_option_and_value()?;
                self.choice(&[("preserve whitespace", ()), ("strip whitespace", ())]);
                (XmlFunction::Parse, arguments)
            }
            "xmlpi" => (
                XmlFunction::Pi,
                [self.xml_name()?].into_iter().chain(self.after(",", Self::expression)?).collect(),
            ),
            "xmlroot" => (XmlFunction::Root, self.xml_root()?),
            "xmlserialize" => return self.xml_serialize(),
            _ => return Err(Report::unsupported(keyword.to_uppercase())),
        };
        Ok(Kind::Special(Special::Xml(function), arguments))
    }

    fn xml_name(&mut self) -> Parsed<Expr> {
        self.expect("name")?;
        Ok(string(name_of(&self.label()?.name, false)))
    }

    /// `value [AS name]`, as the name and the value.
    fn xml_named(&mut self, kind: &str) -> Parsed<[Expr; 2]> {
        let value = self.expression()?;
        let name = match (self.after("as", Self::label)?, &value.kind) {
            (Some(given), _) => name_of(&given.name, false),
            (None, Kind::Column(column)) => name_of(column.last(), true),
            (None, _) => {
                return Err(Report::new(
                    SqlState::SYNTAX_ERROR,
                    format!("unnamed XML {kind} value must be a column reference"),
                ));
            }
        };
        Ok([string(name), value])
    }

    fn xml_element(&mut self) -> Parsed<Vec<Expr>> {
        let name = self.xml_name()?;
        let attributes = match self.text(2) == "(" && self.take(", xmlattributes") {
            true => self.enclosed(|parser| parser.list(|it| it.xml_named("attribute")))?,
            false => Vec::new(),
        };
        let mut seen = std::collections::HashSet::new();
        if let Some(twice) = attributes
            .iter()
            .filter_map(|[name, _]| name.as_string())
            .find(|name| !seen.insert(*name))
        {
            return Err(Report::new(
                SqlState::SYNTAX_ERROR,
                format!("XML attribute name \"{twice}\" appears more than once"),
            ));
        }
        let mut arguments = vec![name, Expr::number(attributes.len())];
        arguments.extend(attributes.into_iter().flatten());
        arguments.extend(self.list_after(",", Self::expression)?);
        Ok(arguments)
    }

    fn xml_exists(&mut self) -> Parsed<Vec<Expr>> {
        let mechanisms = [("by ref", ()), ("by value", ())];
        let path = self.expression()?;
        self.expect("passing")?;
        self.choice(&mechanisms);
        let document = self.expression()?;
        self.choice(&mechanisms);
        Ok(vec![path, document])
    }

    fn xml_option_and_value(&mut self) -> Parsed<Vec<Expr>> {
        let option = self.one_of(&[("document", "document"), ("content", "content")])?;
        Ok(vec![string(option), self.expression()?])
    }

    fn xml_root(&mut self) -> Parsed<Vec<Expr>> {
        let value = self.expression()?;
        self.expect(", version")?;
        let version = if self.take("no value") {
            Kind::Literal(Literal::Null).into()
        } else {
            self.expression()?
        };
        let answers = ["yes", "no value", "no"].map(|answer| (answer, answer));
        let standalone = self.after(", standalone", |it| it.one_of(&answers))?;
        Ok(vec![value, version, string(standalone.unwrap_or_default())])
    }

    fn xml_serialize(&mut self) -> Parsed<Kind> {
        let text =
            Kind::Special(Special::Xml(XmlFunction::Serialize), self.xml_option_and_value()?);
        self.expect("as")?;
        let ty = self.type_name()?;
        if !self.take("no indent") && self.is("indent") {
            return Err(Report::unsupported("XMLSERIALIZE with INDENT"));
        }
        Ok(match ty.built_in_name() {
            Some("text") if !ty.is_array => text,
            _ => Kind::Cast(Box::new(text.into()), Box::new(ty)),
        })
    }
}
