//! The functions, operators, casts and aggregates that PostgreSQL's catalogs list, and the section
//! of the manual that each counts for.

use std::collections::BTreeMap;

use super::values::Values;
use crate::client::Client;

/// What is called.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Function,
    Operator,
    Aggregate,
    /// An aggregate with WITHIN GROUP.
    OrderedSet,
    Window,
}

/// A function, an operator or an aggregate.
#[derive(Clone, Debug)]
pub struct Signature {
    pub kind: Kind,
    pub name: String,
    pub section: String,
    /// Names as in pg_type, with `[]` for arrays; polymorphic ones as they are.
    pub args: Vec<String>,
    pub variadic: bool,
    /// How many of the last arguments may be left out.
    pub defaults: usize,
    /// How many arguments come before WITHIN GROUP.
    pub direct: usize,
    pub returns_set: bool,
    /// The type of the result.
    pub result: String,
}

/// A cast of pg_cast, or through text.
#[derive(Clone, Debug)]
pub struct Cast {
    pub from: String,
    pub to: String,
}

/// All of them.
#[derive(Debug)]
pub struct Signatures {
    pub calls: Vec<Signature>,
    /// Functions that are not called, by reason.
    pub left_out: Vec<(String, Vec<String>)>,
    /// How many functions of pg_proc are built in.
    pub internal: usize,
}

const POLYMORPHIC: [&str; 11] = [
    "any",
    "anyelement",
    "anyarray",
    "anynonarray",
    "anyenum",
    "anyrange",
    "anycompatible",
    "anycompatiblearray",
    "anycompatiblenonarray",
    "anycompatiblerange",
    "any[]",
];

const TYPE_NAME: &str = "(SELECT CASE WHEN t.typelem <> 0 AND t.typlen = -1 THEN (SELECT typname \
                         FROM pg_type e WHERE e.oid = t.typelem)::text || '[]'
    WHEN t.typname = 'char' THEN '\"char\"' ELSE t.typname::text END FROM pg_type t WHERE t.oid = \
                         x.o)";

impl Signatures {
    /// Asks PostgreSQL.
    pub fn read(client: &mut Client, values: &Values) -> Self {
        let takes = |signature: &Signature| {
            signature.args.iter().all(|ty| values.has(ty) || POLYMORPHIC.contains(&ty.as_str()))
        };
        let text = super::data("functions.txt");
        let sections = super::sections(&text);
        let mut section_of: BTreeMap<&str, &str> = BTreeMap::new();
        let mut left_out = Vec::new();
        for (heading, lines) in &sections {
            let names = lines.iter().flat_map(|line| line.split(' '));
            if let Some(reason) = heading.strip_prefix("left out: ") {
                left_out.push((reason.to_owned(), names.map(str::to_owned).collect()));
                continue;
            }
            for name in names {
                let before = section_of.insert(name, heading);
                assert!(before.is_none(), "functions.txt has {name} twice");
            }
        }
        let functions = functions(client);
        for name in section_of.keys() {
            assert!(
                functions.iter().any(|f| f.name == *name),
                "PostgreSQL has no function {name}, which functions.txt names"
            );
        }
        let named = |name: &str| {
            section_of.contains_key(name)
                || left_out
                    .iter()
                    .any(|(_, names): &(String, Vec<String>)| names.iter().any(|n| n == name))
        };
        let mut internal: Vec<&str> =
            functions.iter().map(|f| f.name.as_str()).filter(|name| !named(name)).collect();
        internal.dedup();
        let internal = internal.len();
        let mut calls: Vec<Signature> = Vec::new();
        for mut function in functions.into_iter().filter(&takes) {
            if let Some(section) = section_of.get(function.name.as_str()) {
                (*section).clone_into(&mut function.section);
                calls.push(function);
            }
        }
        calls.extend(operators(client).into_iter().filter(takes));
        Self { calls, left_out, internal }
    }
}

fn functions(client: &mut Client) -> Vec<Signature> {
    let sql = format!(
        "SELECT proname, prokind, proretset, provariadic <> 0, pronargdefaults,
            array_to_string(ARRAY(SELECT {TYPE_NAME} FROM unnest(proargtypes) WITH ORDINALITY x(o, \
         n) ORDER BY n), ','),
            coalesce((SELECT aggnumdirectargs FROM pg_aggregate a WHERE a.aggfnoid = p.oid AND \
         aggkind <> 'n'), -1),
            (SELECT {TYPE_NAME} FROM (SELECT prorettype) x(o))
         FROM pg_proc p WHERE pronamespace = 'pg_catalog'::regnamespace AND prokind <> 'p' ORDER \
         BY 1, 6"
    );
    let read = |row: Vec<Option<String>>| {
        let cell = |at: usize| row[at].clone().unwrap_or_default();
        let direct: i32 = cell(6).parse().unwrap();
        let kind = match cell(1).as_str() {
            "a" if direct >= 0 => Kind::OrderedSet,
            "a" => Kind::Aggregate,
            "w" => Kind::Window,
            _ => Kind::Function,
        };
        Signature {
            kind,
            name: cell(0),
            section: String::new(),
            args: cell(5).split(',').filter(|ty| !ty.is_empty()).map(str::to_owned).collect(),
            variadic: cell(3) == "t",
            defaults: cell(4).parse().unwrap(),
            direct: usize::try_from(direct).unwrap_or(0),
            returns_set: cell(2) == "t",
            result: cell(7),
        }
    };
    client.execute(&sql).unwrap().rows.into_iter().map(read).collect()
}

fn operators(client: &mut Client) -> Vec<Signature> {
    let sql = format!(
        "SELECT oprname, array_to_string(ARRAY(SELECT {TYPE_NAME} FROM unnest(ARRAY[oprleft, \
         oprright]) WITH ORDINALITY x(o, n) WHERE o <> 0 ORDER BY n), ','),
            (SELECT {TYPE_NAME} FROM (SELECT oprresult) x(o))
         FROM pg_operator WHERE oprnamespace = 'pg_catalog'::regnamespace ORDER BY 1, 2"
    );
    let read = |row: Vec<Option<String>>| {
        let cell = |at: usize| row[at].clone().unwrap_or_default();
        let args: Vec<String> = cell(1).split(',').map(str::to_owned).collect();
        let section = operator_section(&cell(0), &args).to_owned();
        Signature {
            kind: Kind::Operator,
            name: cell(0),
            section,
            args,
            variadic: false,
            defaults: 0,
            direct: 0,
            returns_set: false,
            result: cell(2),
        }
    };
    client.execute(&sql).unwrap().rows.into_iter().map(read).collect()
}

/// The section of an operator, by its operands.
fn operator_section(name: &str, args: &[String]) -> &'static str {
    const COMPARISON: [&str; 6] = ["<", "<=", "<>", "=", ">", ">="];
    if COMPARISON.contains(&name) {
        return "9.2 comparison";
    }
    if name.contains('~') && args.len() == 2 && args[1] == "text" {
        return "9.7 pattern matching";
    }
    let is = |types: &[&str]| args.iter().any(|arg| types.contains(&arg.as_str()));
    if is(&["point", "lseg", "line", "box", "path", "polygon", "circle"]) {
        "9.11 geometry"
    } else if is(&["anyrange", "anymultirange"]) {
        "9.20 ranges"
    } else if is(&["json", "jsonb"]) {
        "9.16 json"
    } else if is(&["anyarray", "anycompatiblearray"]) {
        "9.19 arrays"
    } else if is(&["date", "time", "timetz", "timestamp", "timestamptz", "interval"]) {
        "9.9 dates and times"
    } else if is(&["inet", "cidr", "macaddr", "macaddr8"]) {
        "9.12 networks"
    } else if is(&["bit", "varbit"]) {
        "9.6 bit strings"
    } else if is(&["bytea"]) {
        "9.5 binary strings"
    } else if is(&["text", "bpchar", "name", "varchar"]) {
        "9.4 strings"
    } else {
        "9.3 mathematics"
    }
}
