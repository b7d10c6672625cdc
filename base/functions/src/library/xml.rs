//! The functions of the type `xml`. Those with a space in their names compute SQL/XML's syntax.

use common::datum::Datum;
use common::sqlstate::SqlState;
use common::types::{Scalar, SqlType};
use types::error::ValueError;
use types::format_settings::{DateFormat, FormatSettings};
use types::text::encodings;
use types::value::text_output;
use types::xml::{self, XPath};

use crate::definition::{Args, Definition, fail, row, text};

pub(crate) fn definitions() -> Vec<Definition> {
    let mut out = vec![
        row("xmlcomment(text) xml", |a| text(xml::comment(a.text(0)?)?)),
        row("xmltext(text) xml", |a| {
            let mut out = String::new();
            xml::escape(a.text(0)?, false, &mut out);
            text(out.replace('"', "&quot;"))
        }),
        row("xmlconcat2(xml,xml) xml", concatenate).nullable(),
        row("xml_is_well_formed_document(text) bool", |a| {
            Ok(Datum::Bool(xml::is_document(a.text(0)?)))
        }),
        row("xmlexists(text,xml) bool", exists),
        row("xml concat(variadic xml) xml", concatenate).nullable(),
        row("xml is document(xml) bool", |a| Ok(Datum::Bool(xml::is_document(a.text(0)?)))),
        row("xml parse(text,text) xml", |a| {
            text(xml::parse(a.text(1)?, a.text(0)? == "document")?)
        }),
        row("xml serialize(text,xml) text", serialize),
        row("xml pi(text) xml", |a| text(xml::instruction(a.text(0)?, None)?)),
        row("xml pi(text,text) xml", |a| text(xml::instruction(a.text(0)?, Some(a.text(1)?))?)),
        row("xml root(xml,text,text) xml", |a| match a.value(0) {
            Datum::Text(value) => text(xml::with_root(value, a.text(1).ok(), a.text(2)?)?),
            _ => Ok(Datum::Null),
        })
        .nullable(),
        // The name, the number of attributes, each one's name and value, and the content.
        row("xml element(text,variadic any) xml", element).nullable().stable(),
        // Each element's name and content.
        row("xml forest(variadic any) xml", forest).nullable().stable(),
    ];
    out.extend([
        row("xml_is_well_formed_content(text) bool", |a| {
            Ok(Datum::Bool(xml::parse(a.text(0)?, false).is_ok()))
        }),
        row("xml_is_well_formed(text) bool", |a| {
            let is_document = a.settings().format.xml.reads_documents;
            Ok(Datum::Bool(xml::parse(a.text(0)?, is_document).is_ok()))
        })
        .stable(),
    ]);
    for arguments in ["text,xml", "text,xml,text[]"] {
        out.push(row(&format!("xpath({arguments}) xml[]"), |a| {
            Ok(Datum::Array(evaluate(a, true)?.values.into_iter().map(Datum::Text).collect()))
        }));
        out.push(row(&format!("xpath_exists({arguments}) bool"), exists));
    }
    out
}

fn concatenate(args: &Args<'_>) -> Result<Datum, ValueError> {
    let mut values = (0..args.len()).filter_map(|at| args.text(at).ok()).peekable();
    if values.peek().is_none() { Ok(Datum::Null) } else { text(xml::concatenate(values)) }
}

fn serialize(args: &Args<'_>) -> Result<Datum, ValueError> {
    if args.text(0)? == "document" && !xml::is_document(args.text(1)?) {
        return fail(SqlState::NOT_AN_XML_DOCUMENT, "not an XML document");
    }
    text(args.text(1)?)
}

fn exists(args: &Args<'_>) -> Result<Datum, ValueError> {
    Ok(Datum::Bool(evaluate(args, false)?.exists))
}

fn evaluate(args: &Args<'_>, wants_values: bool) -> Result<xml::XPathResult, ValueError> {
    let names: Vec<Option<&str>> =
        if args.len() > 2 { args.texts(2)?.collect() } else { Vec::new() };
    let pair = |pair: &[Option<&str>]| match pair {
        [Some(prefix), Some(uri)] => Ok(((*prefix).to_owned(), (*uri).to_owned())),
        [_, _] => {
            fail(SqlState::NULL_VALUE_NOT_ALLOWED, "neither namespace name nor URI may be null")
        }
        _ => fail(SqlState::DATA_EXCEPTION, "invalid array for XML namespace mapping"),
    };
    let namespaces = names.chunks(2).map(pair).collect::<Result<Vec<_>, _>>()?;
    let (expression, document) = (args.text(0)?.to_owned(), args.text(1)?.to_owned());
    XPath { expression, document, namespaces, wants_values }.evaluate()
}

/// Appends a value in the form of its type in XML Schema.
fn write(
    value: &Datum,
    ty: SqlType,
    in_attribute: bool,
    format: &FormatSettings,
    out: &mut String,
) -> Result<(), ValueError> {
    let shown = match value {
        Datum::Null => return Ok(()),
        Datum::Array(elements) => {
            for element in elements.iter().filter(|it| !it.is_null()) {
                let mut inner = "<element>".to_owned();
                write(element, ty.element(), false, format, &mut inner)?;
                write(
                    &Datum::Text(inner + "</element>"),
                    Scalar::Xml.into(),
                    in_attribute,
                    format,
                    out,
                )?;
            }
            return Ok(());
        }
        Datum::Text(markup) if ty.scalar == Scalar::Xml && !in_attribute => {
            let _reserved = types::size::reserve_more(out.len(), markup.len())?;
            out.push_str(markup);
            return Ok(());
        }
        Datum::Bool(truth) => truth.to_string(),
        Datum::Bytea(bytes) if ty.scalar == Scalar::Bytea => match format.xml.writes_hex {
            true => encodings::encode(bytes, "hex")?.to_ascii_uppercase(),
            false => encodings::encode(bytes, "base64")?,
        },
        Datum::Date(_) | Datum::Timestamp(_) => moment(value, ty, format)?,
        _ => text_output::to_text(value, ty, format),
    };
    xml::escape(&shown, in_attribute, out);
    Ok(())
}

fn moment(value: &Datum, ty: SqlType, format: &FormatSettings) -> Result<String, ValueError> {
    let iso = text_output::to_text(
        value,
        ty,
        &FormatSettings { date_format: DateFormat::Iso, ..*format },
    );
    if iso.ends_with("infinity") {
        let kind = if ty.scalar == Scalar::Date { "date" } else { "timestamp" };
        return fail(SqlState::DATETIME_FIELD_OVERFLOW, format!("{kind} out of range"));
    }
    if ty.scalar == Scalar::Date {
        return Ok(iso);
    }
    let has_bare_offset = iso.rsplit_once(['+', '-']).is_some_and(|(_, offset)| offset.len() == 2);
    Ok(iso.replacen(' ', "T", 1) + if has_bare_offset { ":00" } else { "" })
}

fn element(args: &Args<'_>) -> Result<Datum, ValueError> {
    let (name, format) = (args.text(0)?, &args.settings().format);
    let first_content = 2 + 2 * usize::try_from(args.int4(1)?).unwrap_or(0);
    let mut out = format!("<{name}");
    for at in (2..first_content.min(args.len() - 1)).step_by(2).filter(|at| !args.is_null(at + 1)) {
        out = out + " " + args.text(at)? + "=\"";
        write(args.value(at + 1), args.ty(at + 1), true, format, &mut out)?;
        out.push('"');
    }
    if (first_content..args.len()).all(|at| args.is_null(at)) {
        return text(out + "/>");
    }
    out.push('>');
    for at in first_content..args.len() {
        write(args.value(at), args.ty(at), false, format, &mut out)?;
    }
    xml::check_nesting(&out)?;
    text(format!("{out}</{name}>"))
}

fn forest(args: &Args<'_>) -> Result<Datum, ValueError> {
    let mut out = String::new();
    for at in (1..args.len()).step_by(2).filter(|at| !args.is_null(*at)) {
        let name = args.text(at - 1)?;
        out = out + "<" + name + ">";
        write(args.value(at), args.ty(at), false, &args.settings().format, &mut out)?;
        out = out + "</" + name + ">";
    }
    xml::check_nesting(&out)?;
    if out.is_empty() { Ok(Datum::Null) } else { text(out) }
}
