//! The types that exist here, as PostgreSQL's pg_type has them.

use std::collections::HashMap;
use std::sync::LazyLock;

use catalog::objects::routines::RoutineType;
use common::ids::Oid;
use common::types::SqlType;
use common::user_types::extensions::Extension;
use types::text::quoting::quote_ident;

/// PostgreSQL's row of a type; the numbers of functions are their oids.
pub struct PgType {
    pub oid: Oid,
    pub name: &'static str,
    pub len: i16,
    pub by_value: bool,
    pub kind: &'static str,
    pub category: &'static str,
    pub preferred: bool,
    pub delimiter: &'static str,
    pub element: Oid,
    pub array: Oid,
    /// typsubscript, typinput, typoutput, typreceive, typsend, typmodin, typmodout, typanalyze.
    pub functions: [u32; 8],
    pub align: &'static str,
    pub storage: &'static str,
    pub collation: Oid,
}

impl PgType {
    /// The extension that it comes with.
    pub fn extension(&self) -> Option<Extension> {
        Extension::of_type(SqlType::from_oid(self.oid)?.scalar)
    }
}

static TYPES: LazyLock<Vec<PgType>> = LazyLock::new(|| {
    include_str!("pg_type.txt").lines().filter(|l| !l.starts_with('#')).map(read).collect()
});
static BY_OID: LazyLock<HashMap<Oid, usize>> =
    LazyLock::new(|| TYPES.iter().enumerate().map(|(at, ty)| (ty.oid, at)).collect());

/// All types, by oid.
pub fn all() -> &'static [PgType] {
    &TYPES
}

/// A type by oid.
pub fn by_oid(oid: Oid) -> Option<&'static PgType> {
    BY_OID.get(&oid).map(|at| &TYPES[*at])
}

fn read(line: &'static str) -> PgType {
    let words: Vec<&'static str> = line.split(' ').collect();
    let number = |at: usize| {
        words[at].parse().expect("the list of types is a part of the program, and a test reads it")
    };
    PgType {
        oid: Oid(number(0)),
        name: words[1],
        len: words[2]
            .parse()
            .expect("the list of types is a part of the program, and a test reads it"),
        by_value: words[3] == "t",
        kind: words[4],
        category: words[5],
        preferred: words[6] == "t",
        delimiter: words[7],
        element: Oid(number(8)),
        array: Oid(number(9)),
        functions: std::array::from_fn(|at| number(10 + at)),
        align: words[18],
        storage: words[19],
        collation: Oid(number(20)),
    }
}

/// The name of a type that no value has.
pub fn pseudo_type_name(oid: Oid) -> Option<&'static str> {
    by_oid(oid).map(|ty| ty.name)
}

/// The same as SQL writes it: `"any"`, `xml[]`.
pub fn sql_name(oid: Oid) -> Option<String> {
    let ty = by_oid(oid)?;
    Some(match by_oid(ty.element).filter(|element| element.array == oid) {
        Some(element) => format!("{}[]", quote_ident(element.name)),
        None => quote_ident(ty.name),
    })
}

/// The oid of a type in a signature.
pub fn type_oid(ty: &RoutineType) -> Oid {
    match ty {
        RoutineType::Value(ty) => ty.oid(),
        RoutineType::Pseudo(name) => {
            all().iter().find(|ty| ty.name == name).map_or(Oid(0), |ty| ty.oid)
        }
    }
}
