//! Names, oids and columns of the system relations, read once from the lists beside this file.

use std::collections::HashMap;
use std::sync::LazyLock;

use common::ids::Oid;
use common::types::{SCALARS, SqlType};
use common::version::PostgresVersion;

/// A schema that exists without being in the catalog state.
pub struct SystemSchema {
    pub oid: Oid,
    pub name: &'static str,
    list: &'static str,
}

/// The system's schemas, with PostgreSQL's oids where it has them.
pub const SCHEMAS: &[SystemSchema] = &[
    SystemSchema { oid: PG_CATALOG, name: "pg_catalog", list: include_str!("pg_catalog.txt") },
    SystemSchema {
        oid: INFORMATION_SCHEMA,
        name: "information_schema",
        list: include_str!("information_schema.txt"),
    },
    SystemSchema { oid: Oid(9900), name: "partita", list: include_str!("partita.txt") },
];

/// The schema of PostgreSQL's own objects.
pub const PG_CATALOG: Oid = Oid(11);
/// The schema of the standard's views.
pub const INFORMATION_SCHEMA: Oid = Oid(13_207);

/// A column of a system relation.
#[derive(Clone, Copy)]
pub struct SystemColumn {
    pub name: &'static str,
    pub ty: SqlType,
    pub not_null: bool,
    /// The type that pg_attribute names, where values are of one that prints alike.
    pub listed_as: Option<&'static str>,
}

/// A relation whose rows are computed when it is read.
pub struct SystemRelation {
    pub schema: &'static SystemSchema,
    pub oid: Oid,
    pub name: &'static str,
    /// Whether PostgreSQL has a view of this name, not a table.
    pub is_view: bool,
    pub columns: Vec<SystemColumn>,
    /// The version whose columns these are; `None` if they are the same in all.
    pub version: Option<PostgresVersion>,
    /// Its form in PostgreSQL 18, if that differs.
    later: Option<Box<Self>>,
}

impl SystemRelation {
    /// The form that it has in a version, given that of 15.
    pub fn in_version(&'static self, version: PostgresVersion) -> &'static Self {
        self.later.as_deref().filter(|_| version == PostgresVersion::V18).unwrap_or(self)
    }

    /// Adds a column of a list, which ends in `@15` or `@18` if only that version has it.
    fn add(&mut self, text: &'static str) {
        let (text, version) = text
            .split_once(" @")
            .map_or((text, None), |(text, major)| (text, PostgresVersion::named(major)));
        if version.is_some() && self.later.is_none() {
            let columns = self.columns.clone();
            self.later = Some(Box::new(Self {
                columns,
                version: Some(PostgresVersion::V18),
                later: None,
                ..*self
            }));
            self.version = Some(PostgresVersion::V15);
        }
        if let Some(later) = self.later.as_mut().filter(|_| version != Some(PostgresVersion::V15)) {
            later.columns.push(column(text));
        }
        if version != Some(PostgresVersion::V18) {
            self.columns.push(column(text));
        }
    }
}

struct Relations {
    all: Vec<SystemRelation>,
    by_name: HashMap<(&'static str, &'static str), usize>,
    by_oid: HashMap<Oid, usize>,
}

static RELATIONS: LazyLock<Relations> = LazyLock::new(|| {
    let all: Vec<SystemRelation> = SCHEMAS.iter().flat_map(read_list).collect();
    let by_name = all.iter().enumerate().map(|(at, r)| ((r.schema.name, r.name), at)).collect();
    let by_oid = all.iter().enumerate().map(|(at, r)| (r.oid, at)).collect();
    Relations { all, by_name, by_oid }
});

/// All system relations.
pub fn all() -> &'static [SystemRelation] {
    &RELATIONS.all
}

/// A system relation by name.
pub fn named(schema: &str, name: &str) -> Option<&'static SystemRelation> {
    RELATIONS.by_name.get(&(schema, name)).map(|at| &RELATIONS.all[*at])
}

/// A system relation by oid.
pub fn by_oid(oid: Oid) -> Option<&'static SystemRelation> {
    RELATIONS.by_oid.get(&oid).map(|at| &RELATIONS.all[*at])
}

/// Reads a list: a line that is not indented begins a relation.
fn read_list(schema: &'static SystemSchema) -> Vec<SystemRelation> {
    let mut relations: Vec<SystemRelation> = Vec::new();
    for line in schema.list.lines().filter(|line| !line.starts_with('#') && !line.is_empty()) {
        if line.starts_with(' ') {
            let columns = line.split(',').map(str::trim).filter(|c| !c.is_empty());
            let relation = relations.last_mut().expect(WELL_FORMED);
            columns.for_each(|text| relation.add(text));
            continue;
        }
        let words: Vec<&'static str> = line.split(' ').collect();
        let [name, oid, kind] = words[..] else { unreachable!("{WELL_FORMED}: {line}") };
        relations.push(SystemRelation {
            schema,
            oid: Oid(oid.parse().expect(WELL_FORMED)),
            name,
            is_view: kind == "v",
            columns: Vec::new(),
            version: None,
            later: None,
        });
    }
    relations
}

const WELL_FORMED: &str = "the lists are a part of the program, and a test reads them";

fn column(text: &'static str) -> SystemColumn {
    let (name, ty) = text.split_once(' ').expect(WELL_FORMED);
    let (ty, not_null) = ty.strip_suffix('!').map_or((ty, false), |ty| (ty, true));
    let (ty, listed_as) = ty.split_once('=').map_or((ty, None), |(ty, listed)| (ty, Some(listed)));
    let (ty, typmod) = ty
        .split_once(':')
        .map_or((ty, -1), |(ty, typmod)| (ty, typmod.parse().expect(WELL_FORMED)));
    if let Some(ty) = SqlType::vector_named(ty) {
        return SystemColumn { name, ty, not_null, listed_as };
    }
    let (base, is_array) = ty.strip_suffix("[]").map_or((ty, false), |base| (base, true));
    let scalar = SCALARS.iter().find(|row| row.3 == base).expect(WELL_FORMED).0;
    SystemColumn {
        name,
        ty: SqlType { is_array, ..SqlType::with_typmod(scalar, typmod) },
        not_null,
        listed_as,
    }
}
