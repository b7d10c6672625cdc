//! CREATE AGGREGATE.

use crate::ast::{ObjectName, TypeName};
use crate::clause::options::{Parameter, parameters};
use crate::parser::{Parsed, Parser};
use crate::statement::routine::{ArgumentSyntax, ArgumentWord, argument};

/// An aggregate: a function that takes what has been made of the rows before, and the next row.
#[derive(Clone, PartialEq, Debug)]
pub struct CreateAggregate {
    pub or_replace: bool,
    pub name: ObjectName,
    /// None: `*`.
    pub arguments: Vec<ArgumentSyntax>,
    /// SFUNC.
    pub transition: Option<ObjectName>,
    /// STYPE.
    pub state: Option<TypeName>,
    /// FINALFUNC.
    pub last: Option<ObjectName>,
    /// FINALFUNC_EXTRA.
    pub last_takes_arguments: bool,
    /// INITCOND.
    pub initial: Option<String>,
    /// The arguments before ORDER BY, where there is one.
    pub direct: Option<usize>,
    pub is_hypothetical: bool,
    /// Attributes that there are not.
    pub unknown: Vec<String>,
}

/// Attributes that say how an aggregate may be computed, and how much memory it takes.
const WITHOUT_EFFECT: [&str; 16] = [
    "sspace",
    "combinefunc",
    "serialfunc",
    "deserialfunc",
    "msfunc",
    "minvfunc",
    "mstype",
    "msspace",
    "mfinalfunc",
    "minitcond",
    "mfinalfunc_modify",
    "finalfunc_modify",
    "mfinalfunc_extra",
    "sortop",
    "parallel",
    "stype2",
];

/// What follows CREATE AGGREGATE.
pub(super) fn parse(parser: &mut Parser<'_>, or_replace: bool) -> Parsed<CreateAggregate> {
    let name = parser.function_name()?;
    // The older form has no list of arguments, but BASETYPE among the attributes.
    let (arguments, direct) =
        if parser.text(2) == "=" { (Vec::new(), None) } else { inputs(parser)? };
    let mut create = CreateAggregate {
        or_replace,
        name,
        arguments,
        transition: None,
        state: None,
        last: None,
        last_takes_arguments: false,
        initial: None,
        direct,
        is_hypothetical: false,
        unknown: Vec::new(),
    };
    parameters(parser)?.into_iter().try_for_each(|attribute| set(&mut create, attribute))?;
    Ok(create)
}

/// Arguments in parentheses, or `(*)`; and how many come before ORDER BY, if it is there.
pub(super) fn inputs(parser: &mut Parser<'_>) -> Parsed<(Vec<ArgumentSyntax>, Option<usize>)> {
    parser.enclosed(|parser| {
        if parser.take("*") || parser.is(")") {
            return Ok((Vec::new(), None));
        }
        let mut all = if parser.is("order") { Vec::new() } else { parser.list(argument)? };
        let (direct, ordered) = (all.len(), parser.list_after("order by", argument)?);
        let direct = (!ordered.is_empty()).then_some(direct);
        // One variadic argument is both.
        let is_rest = |argument: &ArgumentSyntax| argument.mode == ArgumentWord::Variadic;
        if !(all.last().is_some_and(is_rest) && ordered.len() == 1 && is_rest(&ordered[0])) {
            all.extend(ordered);
        }
        Ok((all, direct))
    })
}

fn set(create: &mut CreateAggregate, attribute: Parameter) -> Parsed<()> {
    match attribute.name.as_str() {
        "finalfunc_extra" => create.last_takes_arguments = attribute.flag()?,
        "hypothetical" => create.is_hypothetical = attribute.flag()?,
        "sfunc" | "sfunc1" => create.transition = Some(attribute.object_name()?),
        "finalfunc" => create.last = Some(attribute.object_name()?),
        "stype" | "stype1" => create.state = Some(attribute.type_name()?),
        "initcond" | "initcond1" => create.initial = Some(attribute.text()),
        "basetype" if attribute.text().eq_ignore_ascii_case("any") => {}
        "basetype" => {
            let (mode, ty) = (ArgumentWord::In, attribute.type_name()?);
            create.arguments = vec![ArgumentSyntax { mode, name: None, ty, default: None }];
        }
        name if WITHOUT_EFFECT.contains(&name) => {}
        _ => create.unknown.push(attribute.name),
    }
    Ok(())
}
