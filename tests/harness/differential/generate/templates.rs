//! Templates of to_char and its relatives, texts of dates and times, paths in documents, regular
//! expressions: put together out of pieces.

use super::Source;
use crate::differential::argument::Draft;
use crate::differential::random::Random;
use crate::differential::statement::{Settings, Statement};
use crate::differential::values::quote;

const DATES: usize = 900;
const NUMBERS: usize = 700;
const READ_DATES: usize = 800;
const READ_NUMBERS: usize = 300;
const INPUTS: usize = 1500;
const PATHS: usize = 1200;
const EXPRESSIONS: usize = 1500;

const DATE_PIECES: [&str; 72] = [
    "YYYY",
    "YYY",
    "YY",
    "Y",
    "Y,YYY",
    "IYYY",
    "IYY",
    "IY",
    "I",
    "MM",
    "MONTH",
    "Month",
    "month",
    "MON",
    "Mon",
    "mon",
    "DD",
    "D",
    "DDD",
    "DAY",
    "Day",
    "day",
    "DY",
    "Dy",
    "dy",
    "ID",
    "IDDD",
    "W",
    "WW",
    "IW",
    "CC",
    "J",
    "Q",
    "RM",
    "rm",
    "HH",
    "HH12",
    "HH24",
    "MI",
    "SS",
    "MS",
    "US",
    "SSSS",
    "SSSSS",
    "FF1",
    "FF3",
    "FF6",
    "AM",
    "pm",
    "a.m.",
    "P.M.",
    "BC",
    "ad",
    "B.C.",
    "TZ",
    "tz",
    "OF",
    "TZH",
    "TZM",
    "FMMonth",
    "FMDD",
    "FMHH24",
    "DDth",
    "DDTH",
    "YYYYth",
    "TMDay",
    "TMmon",
    "FXYYYY",
    "HH24:MI:SS",
    "YYYY-MM-DD",
    "SP",
    "FMYYYYth",
];
const BETWEEN: [&str; 12] =
    [" ", "-", "/", ":", ".", ", ", "", "T", "\"at\" ", "\"a\\\"b\"", "  ", "_"];
const NUMBER_TEMPLATES: [&str; 48] = [
    "9",
    "99",
    "999",
    "9999999",
    "0",
    "000",
    "0999",
    "9990",
    "999.9",
    "999.99",
    "0.99",
    "9.999",
    ".99",
    "99.",
    "9,999",
    "9,999,999.99",
    "999G999D99",
    "FM999",
    "FM999.99",
    "FM0.09",
    "FM990.00",
    "S999",
    "999S",
    "SG999",
    "MI999",
    "999MI",
    "PL999",
    "999PL",
    "PR",
    "999PR",
    "999.9PR",
    "L999",
    "999L",
    "$999",
    "RN",
    "rn",
    "FMRN",
    "9.99EEEE",
    "99V99",
    "999V9",
    "999th",
    "999TH",
    "FM9,999th",
    "B999",
    "999 999",
    "\"n=\"999",
    "9999.9999S",
    "FM0000.0",
];
const NUMBERS_SHOWN: [&str; 20] = [
    "0", "1", "-1", "12", "-12.34", "0.5", "-0.05", "123.456", "999.995", "1234.5", "-9999",
    "12345678", "3999", "4000", "1e10", "NaN", "Infinity", "-0.4", "99.99", "100",
];
const DOCUMENTS: [&str; 10] = [
    r#"{"a": 1, "b": [1, 2.5, "x", null, true], "c": {"d": "2024-01-15", "e": []}}"#,
    r#"[1, 2, 3, 4, 5]"#,
    r#"[{"n": 1, "s": "abc"}, {"n": 2, "s": "Abd"}, {"n": null}, {"s": "b.c"}]"#,
    r#"{"a": {"a": {"a": [[1, 2], [3]]}}}"#,
    r#""text""#,
    r#"12.5"#,
    r#"null"#,
    r#"[]"#,
    r#"{"x": "12", "y": "-3.5", "z": "abc", "t": true}"#,
    r#"[[1, [2, 3]], {"k": [4]}, "5"]"#,
];
const STEPS: [&str; 34] = [
    ".a",
    ".b",
    ".c",
    ".n",
    ".s",
    ".*",
    "[*]",
    "[0]",
    "[1 to 2]",
    "[last]",
    "[last - 1]",
    "[0, 2]",
    "[5]",
    ".**",
    ".**{1}",
    ".**{1 to 2}",
    ".**{last}",
    ".type()",
    ".size()",
    ".double()",
    ".ceiling()",
    ".floor()",
    ".abs()",
    ".keyvalue()",
    ".keyvalue().key",
    ".\"a\"",
    " ? (@ > 1)",
    " ? (@.n == 1)",
    " ? (@.s starts with \"A\")",
    " ? (@ like_regex \"^a\" flag \"i\")",
    " ? (exists(@.a))",
    " ? (@.n > 1 || @.s == \"abc\")",
    " ? (!(@ == 2))",
    " ? ((@ > \"a\") is unknown)",
];
const PIECES: [&str; 48] = [
    "a",
    "b",
    "ab",
    ".",
    "x*",
    "a+",
    "b?",
    "a*?",
    "b+?",
    "[abc]",
    "[^a]",
    "[a-z]+",
    "[[:digit:]]",
    "[[:space:]]*",
    "\\d",
    "\\w+",
    "\\s",
    "\\D",
    "^",
    "$",
    "\\m",
    "\\M",
    "\\y",
    "\\A",
    "\\Z",
    "(a|b)",
    "(?:ab)+",
    "(a)(b)?",
    "a{2}",
    "b{1,2}",
    "a{0,}",
    "(.)\\1",
    "(?=b)",
    "(?!a)",
    "|",
    "\\.",
    "é",
    "日",
    "A",
    "\\x41",
    "\\u00e9",
    "()",
    "(?i)",
    "[[.a.]]",
    "[a\\-z]",
    "b{,2}",
    "*",
    "(",
];
const SUBJECTS: [&str; 10] = [
    "abab",
    "aabbb",
    "",
    "A b\nab",
    "xaby 12",
    "日本é",
    "ab.ab",
    "aaa\nbbb",
    "The quick",
    "foo bar  baz",
];

/// All of them.
pub fn statements(source: &Source<'_>) -> Vec<Statement> {
    let mut random = source.random("templates");
    let mut statements = Vec::new();
    let mut add = |count: usize,
                   feature: &str,
                   write: fn(&mut Draft<'_>, &mut Random) -> String| {
        for _ in 0..count {
            let mut draft = Draft::without_columns(source.values);
            let sql = write(&mut draft, &mut random);
            let settings = if feature.contains("texts") {
                *random.pick(&Settings::ALL)
            } else {
                Settings::Default
            };
            statements
                .push(Statement::new(feature, sql, draft.parameters, &mut random).with(settings));
        }
    };
    add(DATES, "9.8 templates of to_char", shown_date);
    add(NUMBERS, "9.8 templates of to_char", shown_number);
    add(READ_DATES, "9.8 templates of to_date and to_timestamp", read_date);
    add(READ_NUMBERS, "9.8 templates of to_number", read_number);
    add(INPUTS, "texts of dates and times", input);
    add(PATHS, "9.16 paths", path);
    add(EXPRESSIONS, "9.7 regular expressions", regular_expression);
    statements
}

fn date_template(random: &mut Random) -> String {
    let mut template = String::new();
    for _ in 0..=random.below(4) {
        template.push_str(random.word(&DATE_PIECES));
        template.push_str(random.word(&BETWEEN));
    }
    template
}

fn shown_date(draft: &mut Draft<'_>, random: &mut Random) -> String {
    let ty = *random.pick(&["timestamp", "timestamp", "timestamptz", "interval", "date", "time"]);
    let value = draft.typed(ty, random);
    format!("SELECT to_char({value}, {})", quote(&date_template(random)))
}

fn shown_number(_: &mut Draft<'_>, random: &mut Random) -> String {
    let number = *random.pick(&NUMBERS_SHOWN);
    let whole = !number.contains(['.', 'e', 'N', 'I']);
    let ty = if whole {
        *random.pick(&["int4", "int8", "numeric", "float8"])
    } else {
        *random.pick(&["numeric", "float8", "float4"])
    };
    format!("SELECT to_char({}::{ty}, {})", quote(number), quote(random.word(&NUMBER_TEMPLATES)))
}

/// A text that a template may fit: what the same pieces look like, now and then spoiled.
fn read_date(_: &mut Draft<'_>, random: &mut Random) -> String {
    const PAIRS: [(&str, &str); 30] = [
        ("YYYY", "2024"),
        ("YYYY", "99"),
        ("YY", "24"),
        ("YYY", "024"),
        ("Y,YYY", "2,024"),
        ("MM", "02"),
        ("MM", "13"),
        ("Mon", "Feb"),
        ("Month", "February"),
        ("month", "MARCH"),
        ("DD", "29"),
        ("DD", "3"),
        ("DDD", "060"),
        ("HH24", "23"),
        ("HH", "11"),
        ("HH12", "13"),
        ("MI", "59"),
        ("SS", "07"),
        ("MS", "123"),
        ("US", "5"),
        ("SSSS", "3600"),
        ("AM", "PM"),
        ("J", "2460370"),
        ("IYYY", "2024"),
        ("IW", "09"),
        ("ID", "4"),
        ("BC", "AD"),
        ("RM", "IV"),
        ("TZH", "+05"),
        ("FF3", "12"),
    ];
    let (mut template, mut text) = (String::new(), String::new());
    for at in 0..=random.below(4) {
        let (piece, value) = *random.pick(&PAIRS);
        let between = if at == 0 { "" } else { *random.pick(&[" ", "-", "/", ":", "", "T"]) };
        let shown = if random.percent(85) { between } else { *random.pick(&[" ", "-", "", "  "]) };
        template.push_str(between);
        template.push_str(piece);
        text.push_str(shown);
        text.push_str(value);
    }
    let function = *random.pick(&["to_date", "to_timestamp"]);
    format!("SELECT {function}({}, {})", quote(&text), quote(&template))
}

fn read_number(_: &mut Draft<'_>, random: &mut Random) -> String {
    let text = *random.pick(&[
        "12", "-12", "12.5", "1,234.56", "-1 234", "$12", "12-", "+7", "<12>", "abc", "", " 12",
        "12abc", "1e3", ".5", "1.2.3", "XIV", "0012", "12th",
    ]);
    format!("SELECT to_number({}, {})", quote(text), quote(random.word(&NUMBER_TEMPLATES)))
}

fn input(draft: &mut Draft<'_>, random: &mut Random) -> String {
    let mut text = String::new();
    let parts = 1 + random.below(3);
    for at in 0..parts {
        if at > 0 {
            text.push_str(random.word(&[" ", " ", "T", ",", "  "]));
        }
        text.push_str(&input_part(random));
    }
    let ty = *random.pick(&[
        "date",
        "timestamp",
        "timestamptz",
        "time",
        "timetz",
        "interval",
        "interval",
        "timestamp(2)",
        "interval(1)",
    ]);
    if random.percent(30) {
        format!("SELECT {}::{ty}", draft.parameter(Some(text)))
    } else {
        format!("SELECT {}::{ty}", quote(&text))
    }
}

/// Parts of texts of dates, times and intervals.
const INPUT_PARTS: [&str; 74] = [
    "2024-02-29",
    "2023-02-29",
    "1/2/2024",
    "13/2/2024",
    "2/13/2024",
    "Feb 29 2024",
    "29-Feb-2024",
    "29 February 2024",
    "20240229",
    "240229",
    "2024.060",
    "2024-060",
    "J2460370",
    "99-1-8",
    "1999-Jan-08",
    "08-Jan-99",
    "January 8, 1999",
    "Jan-08",
    "44-03-15",
    "BC",
    "AD",
    "epoch",
    "infinity",
    "-infinity",
    "allballs",
    "04:05:06.789",
    "04:05",
    "040506",
    "0405",
    "04:05 AM",
    "04:05 PM",
    "12:00 am",
    "12:00 pm",
    "24:00",
    "24:00:01",
    "23:59:60",
    "25:00",
    "04:05:06.1234567",
    "Z",
    "UTC",
    "PST",
    "+05:30",
    "-8",
    "+0530",
    "America/New_York",
    "Europe/Berlin",
    "EST5EDT",
    "+15:59:59",
    "+16",
    "Mon",
    "tuesday",
    "1 day",
    "2 days ago",
    "1 year 2 months",
    "-3 weeks",
    "1.5 hours",
    "1 mon -2 days",
    "P1Y2M3DT4H5M6S",
    "P0001-02-03T04:05:06",
    "PT-1.5H",
    "1-2",
    "3 4:05:06",
    "-1-2 +3 -4:05:06",
    "1 century 1 decade",
    "100 milliseconds",
    "5 us",
    "@ 1 minute",
    "1 foo",
    "",
    "12",
    "2147483648 years",
    "1e2 days",
    "4713-01-01 BC",
    "294276-12-31",
];

fn input_part(random: &mut Random) -> String {
    (*random.pick(&INPUT_PARTS)).to_owned()
}

fn path(draft: &mut Draft<'_>, random: &mut Random) -> String {
    let document = *random.pick(&DOCUMENTS);
    let mut path = (*random.pick(&["$", "$", "$", "strict $", "lax $"])).to_owned();
    for _ in 0..=random.below(3) {
        path.push_str(random.word(&STEPS));
    }
    match random.below(10) {
        0 => path.push_str(random.word(&[
            " + 1",
            " * 2",
            " == 1",
            " > 2 && $.a == 1",
            " / 0",
            " % 2",
            " - 0.5",
        ])),
        1 => path = format!("-{}", path.trim_start_matches("strict ").trim_start_matches("lax ")),
        2 => path.push_str(" ? (@ > $v)"),
        _ => {}
    }
    let (document, path) = (quote(document), quote(&path));
    let more = *random.pick(&["", "", ", '{\"v\": 1}'", ", '{\"v\": 2}', true", ", '{}', false"]);
    match random.below(8) {
        0 => format!("SELECT {document}::jsonb @? {path}"),
        1 => format!("SELECT {document}::jsonb @@ {path}"),
        2 => format!("SELECT jsonb_path_query({document}, {path}{more})"),
        3 => format!("SELECT jsonb_path_query_array({document}, {path}{more})"),
        4 => format!("SELECT jsonb_path_query_first({document}, {path}{more})"),
        5 => format!("SELECT jsonb_path_exists({document}, {path}{more})"),
        6 => format!("SELECT jsonb_path_match({document}, {path}{more})"),
        _ => format!(
            "SELECT {}::jsonpath",
            draft.parameter(Some(path[1..path.len() - 1].to_owned()))
        ),
    }
}

fn regular_expression(_: &mut Draft<'_>, random: &mut Random) -> String {
    let mut pattern = String::new();
    for _ in 0..=random.below(4) {
        pattern.push_str(random.word(&PIECES));
    }
    let (subject, pattern) = (quote(random.word(&SUBJECTS)), quote(&pattern));
    let flags = *random.pick(&["", "", ", 'i'", ", 'n'", ", 'g'", ", 'x'", ", 's'", ", 'w'"]);
    match random.below(9) {
        0 => format!("SELECT {subject} {} {pattern}", random.pick(&["~", "~*", "!~", "!~*"])),
        1 => format!("SELECT regexp_match({subject}, {pattern}{flags})"),
        2 => format!("SELECT regexp_matches({subject}, {pattern}{flags})"),
        3 => format!(
            "SELECT regexp_replace({subject}, {pattern}, {}{flags})",
            quote(random.word(&["<\\&>", "\\1-\\2", "X", ""]))
        ),
        4 => format!("SELECT regexp_split_to_array({subject}, {pattern}{flags})"),
        5 => format!("SELECT substring({subject} from {pattern})"),
        6 => format!("SELECT regexp_count({subject}, {pattern})"),
        7 => format!("SELECT regexp_instr({subject}, {pattern}, 1, {})", random.pick(&["1", "2"])),
        _ => format!(
            "SELECT {subject} {} {pattern}",
            random.pick(&["LIKE", "ILIKE", "NOT LIKE", "SIMILAR TO", "NOT SIMILAR TO"])
        ),
    }
}
