//! XPath 1.0 over a value of the type `xml`.

use common::sqlstate::SqlState;
use uppsala::{Document, NodeId, NodeKind, XPathEvaluator, XPathValue, XmlWriteOptions};

use super::{Declaration, escape, invalid, read};
use crate::error::ValueError;

/// An evaluation cannot be cancelled, so it visits at most so many nodes for each byte of its
/// document, after an allowance for small ones.
const VISITS_PER_BYTE: usize = 64;
const VISITS_MIN: usize = 10_000_000;

/// How deep an expression nests. Each further operand of `or` or `|` is one level.
const OPERATORS_DEPTH_MAX: u32 = 100;

/// The result of an expression, with the document that its nodes are of.
pub struct XPath<'a> {
    document: Document<'a>,
    result: XPathValue,
}

impl<'a> XPath<'a> {
    /// Evaluates an expression at the document's root. `namespaces` are prefixes with their URIs.
    pub fn evaluate(
        expression: &str,
        value: &'a str,
        namespaces: &[(&str, &str)],
    ) -> Result<Self, ValueError> {
        if expression.is_empty() {
            return Err(ValueError::new(SqlState::DATA_EXCEPTION, "empty XPath expression"));
        }
        let mut document = read(Declaration::split(value).1).map_err(|cause| {
            invalid(SqlState::INVALID_XML_DOCUMENT, "could not parse XML document", &cause)
        })?;
        document.prepare_xpath();
        let mut evaluator = XPathEvaluator::new()
            .with_max_depth(OPERATORS_DEPTH_MAX)
            .with_max_node_visits(VISITS_MIN + value.len() * VISITS_PER_BYTE);
        for (prefix, uri) in namespaces {
            evaluator.add_namespace(*prefix, *uri);
        }
        let result =
            evaluator.evaluate(&document, document.root(), expression).map_err(|cause| {
                invalid(SqlState::INTERNAL_ERROR, "invalid XPath expression", &cause)
            })?;
        Ok(Self { document, result })
    }

    /// Whether the result is anything but an empty set of nodes.
    pub fn exists(&self) -> bool {
        !matches!(&self.result, XPathValue::NodeSet(nodes) if nodes.is_empty())
    }

    /// The nodes, or the scalar result, as values of `xml`.
    pub fn values(&self) -> Vec<String> {
        match &self.result {
            XPathValue::NodeSet(nodes) => nodes.iter().map(|node| self.written(*node)).collect(),
            scalar => vec![escaped(&scalar.to_string_value(&self.document))],
        }
    }

    fn written(&self, node: NodeId) -> String {
        match self.document.node_kind(node) {
            Some(NodeKind::Attribute(_, text) | NodeKind::Text(text)) => escaped(text),
            Some(NodeKind::Document) => self.document.node_to_xml(node) + "\n",
            Some(NodeKind::Element(_)) => {
                // With the namespaces that it inherits, so that it can be queried by itself.
                let mut bytes = Vec::new();
                self.document.write_node_standalone_bytes(
                    node,
                    &XmlWriteOptions::compact(),
                    false,
                    &mut bytes,
                );
                String::from_utf8_lossy(&bytes).into_owned()
            }
            _ => self.document.node_to_xml(node),
        }
    }
}

fn escaped(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    escape(text, false, &mut out);
    out
}
