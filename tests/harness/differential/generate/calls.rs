//! Each operator and each function with values of each type of its signature, and with types that
//! it does not take.

use std::collections::BTreeMap;

use super::Source;
use crate::differential::argument::Draft;
use crate::differential::random::Random;
use crate::differential::signatures::{Kind, Signature};
use crate::differential::statement::Statement;
use crate::differential::values::Values;

/// How many statements a signature gets, and one that takes several types for one argument.
const PER_SIGNATURE: usize = 16;
const PER_POLYMORPHIC: usize = 40;
/// How many calls with other types each name gets.
const MISMATCHES_PER_OPERATOR: usize = 40;
const MISMATCHES_PER_FUNCTION: usize = 6;
const VARIADIC_MAX: usize = 4;

/// Element types that polymorphic arguments take: each has an array type among the values.
const ELEMENTS: [&str; 8] =
    ["int4", "text", "numeric", "int8", "float8", "timestamp", "bool", "mood"];
const RANGES: [(&str, &str); 6] = [
    ("int4range", "int4"),
    ("int8range", "int8"),
    ("numrange", "numeric"),
    ("tsrange", "timestamp"),
    ("tstzrange", "timestamptz"),
    ("daterange", "date"),
];
/// Names of functions that are keywords, or mean a type, unless they are quoted.
const QUOTED: [&str; 12] = [
    "position",
    "extract",
    "overlaps",
    "bit",
    "time",
    "timestamp",
    "interval",
    "numeric",
    "varchar",
    "char",
    "normalize",
    "overlay",
];

/// Values for single arguments, as the format of to_char: by function and position.
struct SpecialArguments(BTreeMap<(String, usize), Vec<String>>);

impl SpecialArguments {
    /// Lines of `arguments.txt`: names, a position, values between ` | `.
    fn read() -> Self {
        let mut special = BTreeMap::new();
        for line in crate::differential::data("arguments.txt")
            .lines()
            .filter(|line| !line.is_empty() && !line.starts_with('#'))
        {
            let (head, values) =
                line.split_once(": ").unwrap_or_else(|| panic!("no values: {line}"));
            let mut names: Vec<&str> = head.split(' ').collect();
            let position: usize = names.pop().unwrap().parse().unwrap();
            for name in names {
                let values = values
                    .split(" | ")
                    .map(|value| if value == "<empty>" { String::new() } else { value.to_owned() })
                    .collect();
                special.insert((name.to_owned(), position), values);
            }
        }
        Self(special)
    }

    fn pick(&self, name: &str, position: usize, random: &mut Random) -> Option<String> {
        let values = self.0.get(&(name.to_owned(), position))?;
        random
            .percent(if name == "generate_series" { 100 } else { 85 })
            .then(|| random.pick(values).clone())
    }
}

/// Calls of each signature.
pub fn statements(source: &Source<'_>) -> Vec<Statement> {
    let special = SpecialArguments::read();
    let mut random = source.random("calls");
    let mut statements = Vec::new();
    for signature in &source.signatures.calls {
        if !matches!(signature.kind, Kind::Function | Kind::Operator) {
            continue;
        }
        let polymorphic = signature.args.iter().any(|ty| ty.starts_with("any"));
        let count = match signature.args.len() {
            0 => 2,
            _ if polymorphic || signature.variadic => PER_POLYMORPHIC,
            _ => PER_SIGNATURE,
        };
        for _ in 0..count {
            statements.push(call(signature, source.values, &special, &mut random));
        }
    }
    statements
}

fn call(
    signature: &Signature,
    values: &Values,
    special: &SpecialArguments,
    random: &mut Random,
) -> Statement {
    let mut draft = Draft::new(values);
    let types = concrete(&signature.args, random);
    let (types, array) = spread(signature, types, random);
    let argument = |at: usize, ty: &str, draft: &mut Draft<'_>, random: &mut Random| match special
        .pick(&signature.name, at + 1, random)
    {
        Some(value) if !signature.args[at.min(signature.args.len() - 1)].starts_with("any") => {
            draft.form(ty, Some(value), random)
        }
        _ => draft.argument(ty, random),
    };
    let mut arguments = Vec::new();
    for (at, ty) in types.iter().enumerate() {
        arguments.push(argument(at, ty, &mut draft, random));
    }
    if let (true, Some(last)) = (array, arguments.last_mut()) {
        last.insert_str(0, "VARIADIC ");
    }
    let sql = written(signature, &arguments, &draft, random);
    Statement::new(&signature.section, sql, draft.parameters, random)
}

fn written(
    signature: &Signature,
    arguments: &[String],
    draft: &Draft<'_>,
    random: &mut Random,
) -> String {
    if signature.kind == Kind::Operator {
        let expression = match arguments {
            [operand] => format!("{} {operand}", signature.name),
            [left, right] => format!("{left} {} {right}", signature.name),
            _ => unreachable!("an operator of {} operands", arguments.len()),
        };
        return format!("SELECT {expression}{}", draft.from());
    }
    let name = if QUOTED.contains(&signature.name.as_str()) {
        format!("\"{}\"", signature.name)
    } else {
        signature.name.clone()
    };
    let call = format!("{name}({})", arguments.join(", "));
    match signature.returns_set && draft.from().is_empty() && random.percent(60) {
        true if random.percent(30) => format!("SELECT * FROM {call} WITH ORDINALITY"),
        true => format!("SELECT * FROM {call}"),
        false => format!("SELECT {call}{}", draft.from()),
    }
}

/// Choices for polymorphic types that agree.
pub fn concrete(args: &[String], random: &mut Random) -> Vec<String> {
    let element = *random.pick(&ELEMENTS);
    let range = *random.pick(&RANGES);
    let any = [
        "int4", "text", "numeric", "date", "bool", "jsonb", "float8", "text[]", "uuid", "interval",
    ];
    let has_range = args.iter().any(|ty| ty.contains("range"));
    let one = |ty: &String| match ty.as_str() {
        "anyelement" | "anynonarray" if has_range => range.1.to_owned(),
        "anyrange" | "anycompatiblerange" => range.0.to_owned(),
        "anyelement" | "anynonarray" | "anycompatible" | "anycompatiblenonarray" => {
            element.to_owned()
        }
        "anyarray" | "anycompatiblearray" => format!("{element}[]"),
        "anyenum" => "mood".to_owned(),
        "any" => (*random.pick(&any)).to_owned(),
        other => other.to_owned(),
    };
    let mut types: Vec<String> = args.iter().map(one).collect();
    let widens = ["int4", "int8", "numeric", "float8"].contains(&element);
    for (ty, signature) in types.iter_mut().zip(args) {
        if signature == "anycompatible" && widens && random.percent(20) {
            *ty = (*random.pick(&["int4", "int8", "numeric", "float8"])).to_owned();
        }
    }
    types
}

/// The types with defaults left out and a variadic argument given several times, or as an array:
/// then true.
fn spread(
    signature: &Signature,
    mut types: Vec<String>,
    random: &mut Random,
) -> (Vec<String>, bool) {
    types.truncate(types.len() - random.below(signature.defaults + 1));
    if !signature.variadic || types.len() < signature.args.len() {
        return (types, false);
    }
    let last = types.pop().unwrap_or_default();
    let element = last.strip_suffix("[]").unwrap_or(&last).to_owned();
    if random.percent(15) {
        types.push(format!(
            "{}[]",
            if signature.args.last().is_some_and(|ty| ty == "any") { "text" } else { &element }
        ));
        return (types, true);
    }
    for _ in 0..=random.below(VARIADIC_MAX) {
        types.push(if signature.args.last().is_some_and(|ty| ty == "any") {
            concrete(&["any".to_owned()], random).remove(0)
        } else {
            element.clone()
        });
    }
    (types, false)
}

/// Calls with types that are chosen without a look at the signature: what resolves, and to what;
/// what does not.
pub fn mismatches(source: &Source<'_>) -> Vec<Statement> {
    let mut random = source.random("mismatches");
    let types = source.values.types();
    let mut names: Vec<(&str, Kind, usize)> = Vec::new();
    for signature in
        source.signatures.calls.iter().filter(|s| matches!(s.kind, Kind::Function | Kind::Operator))
    {
        let one = (signature.name.as_str(), signature.kind, signature.args.len());
        if !names.contains(&one) {
            names.push(one);
        }
    }
    let mut statements = Vec::new();
    for (name, kind, count) in names {
        let per_name =
            if kind == Kind::Operator { MISMATCHES_PER_OPERATOR } else { MISMATCHES_PER_FUNCTION };
        // A series of numbers that nobody has chosen may be long.
        if name == "generate_series" {
            continue;
        }
        for _ in 0..per_name {
            let mut draft = Draft::new(source.values);
            let count =
                if kind == Kind::Function && random.percent(15) { count + 1 } else { count };
            let arguments: Vec<String> = (0..count)
                .map(|_| {
                    let ty = *random.pick(&types);
                    draft.argument(ty, &mut random)
                })
                .collect();
            let signature = Signature {
                kind,
                name: name.to_owned(),
                section: String::new(),
                args: Vec::new(),
                variadic: false,
                defaults: 0,
                direct: 0,
                returns_set: false,
                result: String::new(),
            };
            let sql = written(&signature, &arguments, &draft, &mut random);
            let feature = if kind == Kind::Operator {
                "resolution of operators"
            } else {
                "resolution of functions"
            };
            statements.push(Statement::new(feature, sql, draft.parameters, &mut random));
        }
    }
    statements
}
