//! XPath 1.0 over a value of the type `xml`.

use common::error::SqlError;
use common::sqlstate::SqlState;
use common::tasks::interrupt;
use uppsala::{Document, NodeId, NodeKind, XPathEvaluator, XPathValue, XmlError, XmlWriteOptions};

use super::{Declaration, SHORT_BYTES_MAX, escape, invalid, read, reserve_tree};
use crate::error::ValueError;
use crate::size;

/// An evaluation goes on after its statement was cancelled, so it visits at most so many nodes for
/// each byte of its document, after an allowance for small ones.
const VISITS_PER_BYTE: usize = 64;
const VISITS_MIN: usize = 10_000_000;
/// An evaluation that needs more visits begins again, [`interrupt::detached`].
const SHORT_VISITS_MAX: usize = 20_000;
/// How the library's error for too many visits begins.
const TOO_MANY_VISITS: &str = "XPath evaluation exceeded maximum node visit budget";
const SHORT_EXPRESSION_BYTES_MAX: usize = 1 << 10;
/// What a byte of an expression takes in the library's tokens, at most.
const TOKEN_BYTES: usize = 64;

/// How deep an expression nests. Each further operand of `or` or `|` is one level.
const OPERATORS_DEPTH_MAX: u32 = 100;

/// An expression that is to be evaluated at the root of a document.
#[derive(Debug)]
pub struct XPath {
    pub expression: String,
    pub document: String,
    /// Prefixes with their URIs.
    pub namespaces: Vec<(String, String)>,
    /// Whether [`XPathResult::values`] are wanted.
    pub wants_values: bool,
}

/// What an expression has found.
#[derive(Debug)]
pub struct XPathResult {
    /// Whether it is anything but an empty set of nodes.
    pub exists: bool,
    /// The nodes, or the scalar result, as values of `xml`.
    pub values: Vec<String>,
}

impl XPath {
    /// Evaluates it.
    pub fn evaluate(self) -> Result<XPathResult, ValueError> {
        if self.expression.is_empty() {
            return Err(ValueError::new(SqlState::DATA_EXCEPTION, "empty XPath expression"));
        }
        if self.document.len() <= SHORT_BYTES_MAX
            && self.expression.len() <= SHORT_EXPRESSION_BYTES_MAX
        {
            match self.within(SHORT_VISITS_MAX) {
                Err(error) if error.sqlstate() == SqlState::PROGRAM_LIMIT_EXCEEDED => {}
                result => return result,
            }
        }
        interrupt::detached(move || self.within(VISITS_MIN + self.document.len() * VISITS_PER_BYTE))
    }

    fn within(&self, visits: usize) -> Result<XPathResult, ValueError> {
        // Each argument of a function may be the text of the whole document.
        let texts = self.expression.matches(',').count().saturating_mul(self.document.len());
        let tokens = self.expression.len().saturating_mul(TOKEN_BYTES);
        let _reserved =
            (reserve_tree(&self.document)?, size::reserve_memory(texts.saturating_add(tokens))?);
        let mut document = read(Declaration::split(&self.document).1).map_err(|cause| {
            invalid(SqlState::INVALID_XML_DOCUMENT, "could not parse XML document", &cause)
        })?;
        document.prepare_xpath();
        let mut evaluator =
            XPathEvaluator::new().with_max_depth(OPERATORS_DEPTH_MAX).with_max_node_visits(visits);
        for (prefix, uri) in &self.namespaces {
            evaluator.add_namespace(prefix.as_str(), uri.as_str());
        }
        let result = evaluator
            .evaluate(&document, document.root(), &self.expression)
            .map_err(|cause| failure(&cause))?;
        let exists = !matches!(&result, XPathValue::NodeSet(nodes) if nodes.is_empty());
        let values = match &result {
            _ if !self.wants_values => Vec::new(),
            XPathValue::NodeSet(nodes) => {
                let texts = nodes.iter().map(|node| written(&document, *node));
                texts.inspect(|text| interrupt::ticks(text.len())).collect()
            }
            scalar => vec![escaped(&scalar.to_string_value(&document))],
        };
        Ok(XPathResult { exists, values })
    }
}

/// The library's errors differ only in their text. A wrong expression is an internal error
/// in PostgreSQL too.
fn failure(cause: &XmlError) -> ValueError {
    match cause {
        XmlError::XPath(error) if error.message.starts_with(TOO_MANY_VISITS) => invalid(
            SqlState::PROGRAM_LIMIT_EXCEEDED,
            "XPath expression visits too many nodes",
            cause,
        ),
        _ => invalid(SqlState::INTERNAL_ERROR, "invalid XPath expression", cause),
    }
}

fn written(document: &Document<'_>, node: NodeId) -> String {
    match document.node_kind(node) {
        Some(NodeKind::Attribute(_, text) | NodeKind::Text(text)) => escaped(text),
        Some(NodeKind::Document) => document.node_to_xml(node) + "\n",
        Some(NodeKind::Element(_)) => {
            // With the namespaces that it inherits, so that it can be queried by itself.
            let mut bytes = Vec::new();
            document.write_node_standalone_bytes(
                node,
                &XmlWriteOptions::compact(),
                false,
                &mut bytes,
            );
            String::from_utf8_lossy(&bytes).into_owned()
        }
        _ => document.node_to_xml(node),
    }
}

fn escaped(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    escape(text, false, &mut out);
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn too_many_visits_exceed_a_limit() {
        let state = |expression: &str, visits| {
            let path = XPath {
                expression: expression.to_owned(),
                document: format!("<a>{}</a>", "<b/>".repeat(100)),
                namespaces: Vec::new(),
                wants_values: false,
            };
            path.within(visits).err().map(|error| error.sqlstate())
        };
        assert_eq!(state("//*", 10), Some(SqlState::PROGRAM_LIMIT_EXCEEDED));
        assert_eq!(state("//*", SHORT_VISITS_MAX), None);
        assert_eq!(state("//*[", SHORT_VISITS_MAX), Some(SqlState::INTERNAL_ERROR));
    }
}
