//! Built-in functions, operators and casts: those of PostgreSQL's lists whose names exist here.

use std::collections::HashMap;
use std::sync::LazyLock;

use common::error::Report;
use common::ids::Oid;
use common::sqlstate::SqlState;
use common::types::{Scalar, SqlType};
use common::user_types::extensions::{Extension, Extensions};
use datafusion::logical_expr::Volatility;
use functions::resolve::{function_exists, is_aggregate, is_window, operator_exists, registry};
use types::text::quoting::quote_ident;

use crate::built_in::pg_type;
use crate::names;

/// A function as PostgreSQL's pg_proc has it.
pub struct Function {
    pub oid: Oid,
    pub name: &'static str,
    /// f: function, a: aggregate, w: window function.
    pub kind: &'static str,
    pub volatility: &'static str,
    pub strict: bool,
    pub returns_set: bool,
    pub variadic: u32,
    pub result: u32,
    pub arguments: Vec<u32>,
}

/// Why parsing a built-in list cannot fail.
pub const WELL_FORMED: &str = "the lists are a part of the program, and a test reads them";

/// The functions of `pg_proc.txt` that exist here.
pub static FUNCTIONS: LazyLock<Vec<Function>> = LazyLock::new(|| {
    let of_types: Vec<u32> = pg_type::all().iter().flat_map(|ty| ty.functions).collect();
    let exists = |f: &Function| {
        let called = match f.kind {
            "a" => is_aggregate(f.name),
            "w" => is_window(f.name),
            _ => {
                function_exists(f.name, Extensions::default())
                    || f.name.starts_with("tsvector_update_trigger")
            }
        };
        called || of_types.contains(&f.oid.0)
    };
    lines(include_str!("pg_proc.txt")).map(read).filter(exists).collect()
});

/// The functions of the extensions, whether these were created or not. Their oids are never stored.
pub static OF_EXTENSIONS: LazyLock<Vec<(Extension, Function)>> = LazyLock::new(|| {
    const FIRST: u32 = 15_200;
    let function = |(f, oid): (registry::ExtensionFunction, u32)| {
        let volatility = match f.volatility {
            Volatility::Immutable => "i",
            Volatility::Stable => "s",
            Volatility::Volatile => "v",
        };
        let (result, arguments) =
            (f.result.oid().0, f.arguments.iter().map(|ty| ty.oid().0).collect());
        let (name, strict, returns_set) = (f.name, f.is_strict, f.returns_set);
        (
            f.extension,
            Function {
                oid: Oid(oid),
                name,
                kind: "f",
                volatility,
                strict,
                returns_set,
                variadic: 0,
                result,
                arguments,
            },
        )
    };
    registry::extension_functions().into_iter().zip(FIRST..).map(function).collect()
});

/// Functions over a state of type internal: CREATE AGGREGATE can name them, but nobody can call
/// them.
static AGGREGATE_STEPS: LazyLock<Vec<Function>> = LazyLock::new(|| {
    const INTERNAL: u32 = 2281;
    lines(include_str!("pg_proc.txt"))
        .map(read)
        .filter(|f| f.arguments.first() == Some(&INTERNAL))
        .collect()
});

static BY_OID: LazyLock<HashMap<Oid, usize>> =
    LazyLock::new(|| FUNCTIONS.iter().enumerate().map(|(at, f)| (f.oid, at)).collect());

/// The words of each line of a list, without its comment lines.
pub fn lines(list: &'static str) -> impl Iterator<Item = Vec<&'static str>> {
    list.lines().filter(|line| !line.starts_with('#')).map(|line| line.split(' ').collect())
}

/// A number in a built-in list.
pub fn number(word: &str) -> u32 {
    word.parse().expect(WELL_FORMED)
}

fn read(words: Vec<&'static str>) -> Function {
    let [oid, name, kind, volatility, strict, returns_set, variadic, result, arguments] = words[..]
    else {
        unreachable!("{WELL_FORMED}")
    };
    Function {
        oid: Oid(number(oid)),
        name,
        kind,
        volatility,
        strict: strict == "t",
        returns_set: returns_set == "t",
        variadic: number(variadic),
        result: number(result),
        arguments: if arguments == "-" {
            Vec::new()
        } else {
            arguments.split(',').map(number).collect()
        },
    }
}

/// The function with this oid.
pub fn function(oid: Oid) -> Option<&'static Function> {
    BY_OID
        .get(&oid)
        .map(|at| &FUNCTIONS[*at])
        .or_else(|| OF_EXTENSIONS.iter().map(|(_, f)| f).find(|f| f.oid == oid))
}

/// A function's name.
pub fn name(oid: Oid) -> Option<&'static str> {
    let step = || AGGREGATE_STEPS.iter().find(|f| f.oid == oid);
    function(oid).or_else(step).map(|f| f.name).or_else(|| estimator_name(oid))
}

/// The oid of a transition or final function over a state of type internal.
pub fn aggregate_step(name: &str) -> Option<Oid> {
    AGGREGATE_STEPS.iter().find(|f| f.name == name).map(|f| f.oid)
}

/// A function's name, and the types that it takes with commas between them.
pub(crate) fn called_signature(oid: Oid) -> Option<(&'static str, String)> {
    let found = function(oid)?;
    let types =
        found.arguments.iter().map(|ty| pg_type::by_oid(Oid(*ty)).map_or("any", |ty| ty.name));
    Some((found.name, types.collect::<Vec<_>>().join(",")))
}

/// A built-in function, as CREATE OPERATOR and similar statements need it.
pub struct BuiltIn {
    pub oid: Oid,
    pub result: u32,
    pub returns_set: bool,
    pub is_strict: bool,
}

/// Some function of that name, whatever it takes.
pub fn any_function_named(name: &str) -> Option<Oid> {
    FUNCTIONS.iter().find(|f| f.name == name && f.kind == "f").map(|f| f.oid)
}

/// The function of that name for arguments of just these types.
pub fn built_in_function(name: &str, types: &[u32]) -> Option<BuiltIn> {
    let found =
        FUNCTIONS.iter().find(|f| f.name == name && f.kind == "f" && f.arguments == types)?;
    Some(BuiltIn {
        oid: found.oid,
        result: found.result,
        returns_set: found.returns_set,
        is_strict: found.strict,
    })
}

/// The function of that name; 42725 when there are several.
pub fn by_name(text: &str) -> Result<Option<Oid>, Report> {
    let parts = names::split(text)?;
    let name = match parts.as_slice() {
        [name] => name,
        [schema, name] if schema == "pg_catalog" => name,
        _ => return Ok(None),
    };
    let mut found = FUNCTIONS.iter().filter(|f| f.name == name);
    match (found.next(), found.next()) {
        (Some(_), Some(_)) => Err(Report::new(
            SqlState::AMBIGUOUS_FUNCTION,
            format!("more than one function named \"{text}\""),
        )),
        (first, _) => Ok(first.map(|f| f.oid)),
    }
}

/// The function of that name for arguments of these types.
pub fn by_signature(parts: &[String], types: &[u32]) -> Option<Oid> {
    let name = match parts {
        [name] => name,
        [schema, name] if schema == "pg_catalog" => name,
        _ => return None,
    };
    FUNCTIONS.iter().find(|f| f.name == name && f.arguments == types).map(|f| f.oid)
}

/// A function's name and the types of its arguments.
pub fn signature(oid: Oid) -> Option<(&'static str, &'static [u32])> {
    function(oid).map(|f| (f.name, f.arguments.as_slice()))
}

/// The argument types of a function, as `pg_get_function_arguments` answers.
pub fn arguments(oid: Oid) -> Option<String> {
    let function = function(oid)?;
    let last = function.arguments.len().saturating_sub(1);
    let shown = function.arguments.iter().enumerate().map(|(at, ty)| {
        let prefix = if function.variadic != 0 && at == last { "VARIADIC " } else { "" };
        format!("{prefix}{}", type_name(Oid(*ty)))
    });
    Some(shown.collect::<Vec<_>>().join(", "))
}

/// The type of a function's result, as `pg_get_function_result` answers.
pub fn result(oid: Oid) -> Option<String> {
    let function = function(oid)?;
    let set = if function.returns_set { "SETOF " } else { "" };
    Some(format!("{set}{}", type_name(Oid(function.result))))
}

/// The name of a type as `format_type` prints it, pseudo-types included.
pub fn type_name(oid: Oid) -> String {
    match (SqlType::from_oid(oid), pg_type::by_oid(oid)) {
        (Some(ty), _) => ty.display_name(),
        (None, Some(pseudo)) => quote_ident(pseudo.name),
        (None, None) => "???".to_owned(),
    }
}

/// The operators of `pg_operator.txt` that exist here, each as the words of its line.
pub static OPERATORS: LazyLock<Vec<Vec<&'static str>>> = LazyLock::new(|| {
    lines(include_str!("pg_operator.txt")).filter(|words| operator_exists(words[1])).collect()
});

/// An operator with the types of its operands: 0 for the left one of a prefix operator.
pub struct Operator {
    pub oid: Oid,
    pub symbol: &'static str,
    pub left: u32,
    pub right: u32,
}

/// All operators.
pub fn operators() -> impl Iterator<Item = Operator> {
    let operator = |words: &Vec<&'static str>| Operator {
        oid: Oid(number(words[0])),
        symbol: words[1],
        left: number(words[5]),
        right: number(words[6]),
    };
    OPERATORS.iter().map(operator)
}

/// A function as `regprocedure` prints it, or an operator as `regoperator` does. For `regproc` and
/// `regoper` it is the name, if nothing else has it.
pub fn object_text(kind: Scalar, oid: Oid) -> Option<String> {
    let operator = || operators().find(|it| it.oid == oid);
    let with_types = |name: &str, types: &[u32]| {
        let shown = |ty: &u32| if *ty == 0 { "NONE".to_owned() } else { type_name(Oid(*ty)) };
        format!("{name}({})", types.iter().map(shown).collect::<Vec<_>>().join(","))
    };
    match kind {
        Scalar::Regproc => {
            name(oid).map(quote_ident).filter(|it| matches!(by_name(it), Ok(Some(_))))
        }
        Scalar::Regprocedure => {
            signature(oid).map(|(name, types)| with_types(&quote_ident(name), types))
        }
        Scalar::Regoper => operator()
            .filter(|it| only_operator(it.symbol).is_some())
            .map(|it| it.symbol.to_owned()),
        Scalar::Regoperator => operator().map(|it| with_types(it.symbol, &[it.left, it.right])),
        _ => None,
    }
}

/// The operator with a symbol, if there is just one.
pub fn only_operator(symbol: &str) -> Option<Oid> {
    let mut found = operators().filter(|it| it.symbol == symbol);
    found.next().filter(|_| found.next().is_none()).map(|it| it.oid)
}

/// Whether an operator has that oid.
pub fn is_operator(oid: u32) -> bool {
    OPERATORS.iter().any(|words| number(words[0]) == oid)
}

/// Whether a built-in operator has that symbol and these operands.
pub fn is_built_in_operator(symbol: &str, left: Option<Oid>, right: Oid) -> bool {
    operators().any(|operator| {
        (operator.symbol, operator.left, operator.right)
            == (symbol, left.map_or(0, |oid| oid.0), right.0)
    })
}

/// The operator by which a B-tree compares two types for equality.
pub fn equality(left: SqlType, right: SqlType) -> Option<Oid> {
    let operand = |ty: SqlType| match ty.scalar {
        _ if ty.is_array => 2277,
        Scalar::Enum(_) => 3500,
        Scalar::Range(_) => 3831,
        Scalar::Varchar => Scalar::Text.oid().0,
        scalar => scalar.oid().0,
    };
    let (left, right) = (operand(left), operand(right));
    let found = OPERATORS
        .iter()
        .find(|words| words[1] == "=" && number(words[5]) == left && number(words[6]) == right);
    found.map(|words| Oid(number(words[0])))
}

/// The list of casts.
pub const CASTS: &str = include_str!("pg_cast.txt");

/// The types of a built-in cast.
pub fn cast_types(oid: Oid) -> Option<(u32, u32)> {
    lines(CASTS)
        .find(|words| number(words[0]) == oid.0)
        .map(|words| (number(words[1]), number(words[2])))
}

/// Whether pg_cast has a built-in cast between two types.
pub fn is_built_in_cast(from: Oid, to: Oid) -> bool {
    lines(CASTS).any(|words| number(words[1]) == from.0 && number(words[2]) == to.0)
}

/// The functions that estimate the selectivity of operators, which nobody calls.
const ESTIMATORS: [(u32, &str); 24] = [
    (101, "eqsel"),
    (102, "neqsel"),
    (103, "scalarltsel"),
    (104, "scalargtsel"),
    (105, "eqjoinsel"),
    (106, "neqjoinsel"),
    (107, "scalarltjoinsel"),
    (108, "scalargtjoinsel"),
    (139, "areasel"),
    (140, "areajoinsel"),
    (336, "scalarlesel"),
    (337, "scalargesel"),
    (386, "scalarlejoinsel"),
    (398, "scalargejoinsel"),
    (1300, "positionsel"),
    (1301, "positionjoinsel"),
    (1302, "contsel"),
    (1303, "contjoinsel"),
    (1818, "regexeqsel"),
    (1819, "likesel"),
    (1824, "regexeqjoinsel"),
    (1825, "likejoinsel"),
    (5040, "matchingsel"),
    (5041, "matchingjoinsel"),
];

/// The estimator of that name.
pub fn estimator(name: &str) -> Option<Oid> {
    ESTIMATORS.iter().find(|(_, known)| *known == name).map(|(oid, _)| Oid(*oid))
}

/// The name of an estimator.
pub(crate) fn estimator_name(oid: Oid) -> Option<&'static str> {
    ESTIMATORS.iter().find(|(known, _)| *known == oid.0).map(|(_, name)| *name)
}
