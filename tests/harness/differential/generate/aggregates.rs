//! Aggregates over a small table, with DISTINCT, ORDER BY and FILTER, with and without groups;
//! ordered sets; aggregates and window functions over frames.

use super::Source;
use super::calls::concrete;
use crate::differential::random::Random;
use crate::differential::signatures::{Kind, Signature};
use crate::differential::statement::Statement;

const PER_SIGNATURE: usize = 12;
const PER_WINDOW: usize = 60;

/// The columns of the table `g` by type.
const COLUMNS: [(&str, &str); 29] = [
    ("int4", "a"),
    ("int8", "b"),
    ("int2", "s"),
    ("numeric", "n"),
    ("float8", "f"),
    ("float4", "r"),
    ("text", "t"),
    ("date", "d"),
    ("timestamp", "ts"),
    ("timestamptz", "tz"),
    ("interval", "iv"),
    ("bool", "ok"),
    ("jsonb", "j"),
    ("json", "js"),
    ("int4[]", "arr"),
    ("mood", "m"),
    ("varbit", "bits"),
    ("bit", "fix"),
    ("inet", "ip"),
    ("bytea", "by"),
    ("time", "tm"),
    ("timetz", "ttz"),
    ("uuid", "u"),
    ("int4range", "rg"),
    ("varchar", "vc"),
    ("bpchar", "ch"),
    ("oid", "o"),
    ("int4", "k"),
    ("int4", "id"),
];

/// Aggregates whose result shows the order of their input.
const IN_ORDER: [&str; 8] = [
    "array_agg",
    "string_agg",
    "json_agg",
    "jsonb_agg",
    "json_object_agg",
    "jsonb_object_agg",
    "range_agg",
    "range_intersect_agg",
];

/// Writes a call of a signature.
type CallWriter = fn(&Signature, &mut Random) -> Option<String>;

/// All of them.
pub fn statements(source: &Source<'_>) -> Vec<Statement> {
    let mut random = source.random("aggregates");
    let mut statements = Vec::new();
    for signature in &source.signatures.calls {
        let (count, write): (usize, CallWriter) = match signature.kind {
            Kind::Aggregate => (PER_SIGNATURE, aggregate),
            Kind::OrderedSet => (PER_SIGNATURE * 2, ordered_set),
            Kind::Window => (PER_WINDOW, window),
            Kind::Function | Kind::Operator => continue,
        };
        for _ in 0..count {
            if let Some(sql) = write(signature, &mut random) {
                statements.push(Statement::new(&signature.section, sql, Vec::new(), &mut random));
            }
        }
    }
    let aggregates: Vec<&Signature> =
        source.signatures.calls.iter().filter(|s| s.kind == Kind::Aggregate).collect();
    for signature in aggregates {
        for _ in 0..PER_SIGNATURE / 2 {
            if let Some(sql) = window(signature, &mut random) {
                statements.push(Statement::new("9.22 windows", sql, Vec::new(), &mut random));
            }
        }
    }
    statements
}

/// Columns of the types of a call.
fn arguments(signature: &Signature, random: &mut Random) -> Option<Vec<String>> {
    let column = |ty: &String, random: &mut Random| {
        let of_type: Vec<&str> =
            COLUMNS.iter().filter(|(t, _)| t == ty).map(|(_, column)| *column).collect();
        (!of_type.is_empty()).then(|| (*random.pick(&of_type)).to_owned())
    };
    concrete(&signature.args, random).iter().map(|ty| column(ty, random)).collect()
}

fn aggregate(signature: &Signature, random: &mut Random) -> Option<String> {
    let mut args = arguments(signature, random)?;
    if signature.name == "string_agg" {
        let separator = if signature.args[0] == "bytea" { "'\\x2c'::bytea" } else { "', '" };
        separator.clone_into(&mut args[1]);
    }
    let in_order = IN_ORDER.contains(&signature.name.as_str());
    let distinct = random.percent(25) && !args.is_empty();
    let order = match (distinct, in_order || random.percent(15)) {
        (true, _) if random.percent(50) => {
            format!(" ORDER BY {}{}", args[0], random.pick(&["", " DESC", " NULLS FIRST"]))
        }
        (true, _) => String::new(),
        (false, true) if !args.is_empty() => {
            format!(" ORDER BY {}", random.pick(&["id", "a DESC, id", "t NULLS FIRST, id DESC"]))
        }
        _ => String::new(),
    };
    let list = if args.is_empty() { "*".to_owned() } else { args.join(", ") };
    let filter = if random.percent(20) {
        *random.pick(&[" FILTER (WHERE ok)", " FILTER (WHERE a > 3)", " FILTER (WHERE false)"])
    } else {
        ""
    };
    let call = format!(
        "{}({}{list}{order}){filter}",
        signature.name,
        if distinct { "DISTINCT " } else { "" }
    );
    Some(match random.below(4) {
        0 => format!("SELECT {call} FROM g"),
        1 => format!("SELECT k, {call} FROM g GROUP BY k ORDER BY k"),
        2 => format!("SELECT {call} FROM g WHERE id > {}", random.below(12)),
        _ => format!(
            "SELECT k, {call} FROM g GROUP BY k HAVING count(*) > {} ORDER BY 1 DESC",
            random.below(3)
        ),
    })
}

fn ordered_set(signature: &Signature, random: &mut Random) -> Option<String> {
    let column = if signature.args.iter().any(|ty| ty == "interval") {
        "iv"
    } else {
        *random.pick(&["a", "n", "f", "t", "d", "iv", "b"])
    };
    let direct = match signature.name.as_str() {
        "mode" => String::new(),
        "percentile_cont" | "percentile_disc" if signature.args[0].ends_with("[]") => {
            "ARRAY[0, 0.25, 0.5, 1, NULL]".to_owned()
        }
        "percentile_cont" | "percentile_disc" => {
            (*random.pick(&["0", "0.5", "0.3", "1", "1.5", "NULL", "-0.1"])).to_owned()
        }
        _ => match column {
            "t" => "'banana'".to_owned(),
            "d" => "'2024-01-15'::date".to_owned(),
            "iv" => "'1 day'::interval".to_owned(),
            _ => (*random.pick(&["3", "7", "NULL", "100"])).to_owned(),
        },
    };
    let direction = *random.pick(&["", " DESC", " NULLS FIRST"]);
    let filter = if random.percent(15) { " FILTER (WHERE a > 3)" } else { "" };
    let call =
        format!("{}({direct}) WITHIN GROUP (ORDER BY {column}{direction}){filter}", signature.name);
    Some(if random.percent(50) {
        format!("SELECT {call} FROM g")
    } else {
        format!("SELECT k, {call} FROM g GROUP BY k ORDER BY k")
    })
}

fn window(signature: &Signature, random: &mut Random) -> Option<String> {
    let mut args = arguments(signature, random)?;
    match (signature.name.as_str(), args.len()) {
        ("ntile", _) => args[0] = (*random.pick(&["1", "3", "20", "NULL", "0"])).to_owned(),
        ("nth_value", _) => args[1] = (*random.pick(&["1", "2", "20", "NULL", "0"])).to_owned(),
        ("lag" | "lead", 2 | 3) => {
            args[1] = (*random.pick(&["1", "2", "0", "-1", "NULL"])).to_owned()
        }
        ("string_agg", _) => {
            args[1] = if signature.args[0] == "bytea" {
                "'\\x2c'::bytea".to_owned()
            } else {
                "','".to_owned()
            }
        }
        _ => {}
    }
    let list = if args.is_empty() && signature.kind == Kind::Aggregate {
        "*".to_owned()
    } else {
        args.join(", ")
    };
    let filter = if signature.kind == Kind::Aggregate && random.percent(15) {
        " FILTER (WHERE a > 3)"
    } else {
        ""
    };
    let partition = *random.pick(&["PARTITION BY k ", "", "PARTITION BY ok "]);
    // Peers have no order among themselves: what shows it gets one.
    let unique = IN_ORDER.contains(&signature.name.as_str())
        || signature.kind == Kind::Window
        || random.percent(60);
    let order = if unique {
        *random.pick(&[
            "ORDER BY id",
            "ORDER BY a, id",
            "ORDER BY t DESC, id",
            "ORDER BY d NULLS FIRST, id DESC",
        ])
    } else {
        *random.pick(&["ORDER BY a", "ORDER BY k DESC", ""])
    };
    let frame = match random.below(3) {
        0 => String::new(),
        _ => frame(order, unique, random),
    };
    Some(format!(
        "SELECT id, {}({list}){filter} OVER ({partition}{order}{frame}) FROM g ORDER BY id",
        signature.name
    ))
}

fn frame(order: &str, unique: bool, random: &mut Random) -> String {
    let units = if unique {
        *random.pick(&["ROWS", "RANGE", "GROUPS"])
    } else {
        *random.pick(&["RANGE", "GROUPS"])
    };
    let by_number = order == "ORDER BY a" || order == "ORDER BY id" || order == "ORDER BY k DESC";
    let offset = |random: &mut Random| (*random.pick(&["1", "2", "0", "3"])).to_owned();
    let bound = |start: bool, random: &mut Random| match random
        .below(if units == "RANGE" && !by_number { 2 } else { 4 })
    {
        0 => "CURRENT ROW".to_owned(),
        1 => format!("UNBOUNDED {}", if start { "PRECEDING" } else { "FOLLOWING" }),
        2 => format!("{} PRECEDING", offset(random)),
        _ => format!("{} FOLLOWING", offset(random)),
    };
    let exclude = if random.percent(10) {
        *random.pick(&[
            " EXCLUDE CURRENT ROW",
            " EXCLUDE GROUP",
            " EXCLUDE TIES",
            " EXCLUDE NO OTHERS",
        ])
    } else {
        ""
    };
    let start = bound(true, random);
    if random.percent(20) && !start.ends_with("FOLLOWING") {
        return format!(" {units} {start}{exclude}");
    }
    format!(" {units} BETWEEN {start} AND {}{exclude}", bound(false, random))
}
