//! Prints the functions of SQL/XML.

use std::fmt::{self, Formatter};

use types::text::quoting::quote_ident;
use types::xml::identifier_of;

use crate::ast::{Expr, Kind, Literal, XmlFunction};

fn word(expr: &Expr) -> String {
    expr.as_string().unwrap_or_default().to_uppercase()
}

fn name(expr: &Expr) -> String {
    quote_ident(&identifier_of(expr.as_string().unwrap_or_default())).to_string()
}

fn named(pairs: &[Expr]) -> String {
    let each =
        pairs.as_chunks().0.iter().map(|[label, value]| format!("{value} AS {}", name(label)));
    each.collect::<Vec<_>>().join(", ")
}

/// Every function but IS DOCUMENT, which is an operator.
pub(super) fn call(
    f: &mut Formatter<'_>,
    function: XmlFunction,
    arguments: &[Expr],
) -> fmt::Result {
    let each = |values: &[Expr]| values.iter().map(Expr::to_string).collect::<Vec<_>>();
    let parts = match (function, arguments) {
        (XmlFunction::Element, [label, count, rest @ ..]) => {
            let count = count.to_string().parse::<usize>().unwrap_or(0);
            let (pairs, content) = rest.split_at(rest.len().min(2 * count));
            let attributes = (count > 0).then(|| format!("XMLATTRIBUTES({})", named(pairs)));
            [format!("NAME {}", name(label))]
                .into_iter()
                .chain(attributes)
                .chain(each(content))
                .collect()
        }
        (XmlFunction::Exists, [path, document]) => vec![format!("({path}) PASSING ({document})")],
        (XmlFunction::Forest, pairs) => vec![named(pairs)],
        (XmlFunction::Parse, [option, text]) => {
            vec![format!("{} {text} STRIP WHITESPACE", word(option))]
        }
        (XmlFunction::Pi, [target, data @ ..]) => {
            [vec![format!("NAME {}", name(target))], each(data)].concat()
        }
        (XmlFunction::Root, [value, version, standalone]) => {
            let version = match version.kind {
                Kind::Literal(Literal::Null) => "VERSION NO VALUE".to_owned(),
                _ => format!("VERSION {version}"),
            };
            let standalone = Some(word(standalone)).filter(|it| !it.is_empty());
            [value.to_string(), version]
                .into_iter()
                .chain(standalone.map(|it| format!("STANDALONE {it}")))
                .collect()
        }
        (XmlFunction::Serialize, [option, value]) => {
            vec![format!("{} {value} AS text", word(option))]
        }
        _ => each(arguments),
    };
    write!(f, "{}({})", function.names().0.to_uppercase(), parts.join(", "))
}
