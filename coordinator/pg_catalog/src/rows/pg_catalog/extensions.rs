//! Extensions, and the objects of text search.

use std::iter::repeat;

use common::datum::Datum;
use common::ids::Oid;
use common::user_types::extensions::{Extension, InstalledExtension};
use common::user_types::text_search::{SearchKind, SearchObject, Template};
use functions::resolve::search_objects;
use schema::built_in::definitions::PG_CATALOG;
use schema::built_in::functions::OF_EXTENSIONS;
use schema::built_in::lookup::OWN;
use schema::built_in::operator_classes::CLASSES;
use schema::built_in::pg_type;
use types::text::quoting::quote_literal;
use types::text_search::configurations::{UNACCENT, built_in};

use crate::context::SystemContext;
use crate::roles::OWNER_OID;
use crate::rows::{FALSE, NONE, NULL, Reading, Row, TRUE, oid, text};

/// To tools, the schema `partita` is an extension's: they leave it out of dumps and of what they
/// compare.
pub(crate) const PARTITA: Oid = Oid(13560);
const PLPGSQL: Oid = Oid(13559);
pub(crate) const PARSER: Oid = Oid(3722);
/// In the order of their variants.
pub(crate) const TEMPLATES: [(Oid, &str); 3] =
    [(Oid(3727), "simple"), (Oid(13_150), "snowball"), (Oid(15_021), "unaccent")];

impl Reading<'_> {
    fn installed(&self, extension: Extension) -> Option<&InstalledExtension> {
        self.catalog
            .extensions()
            .find(|installed| installed.extension == extension)
            .map(AsRef::as_ref)
    }

    /// The schema of something that is built in, or belongs to an extension; `None` if that was not
    /// created.
    pub(super) fn schema_of(&self, extension: Option<Extension>) -> Option<Oid> {
        extension.map_or(Some(PG_CATALOG), |extension| {
            self.installed(extension).map(|installed| installed.schema)
        })
    }

    /// Each with its schema.
    fn search_objects(&self) -> impl Iterator<Item = (&SearchObject, Oid)> {
        let built_in = built_in().iter().filter_map(|object| {
            Some((object, self.schema_of((object.oid == UNACCENT).then_some(Extension::Unaccent))?))
        });
        built_in.chain(self.catalog.search_objects().map(|object| (&**object, object.schema)))
    }
}

/// Name, version, whether it was created, and comment.
fn available(
    reading: &Reading<'_>,
) -> impl Iterator<Item = (&'static str, &'static str, bool, &'static str)> {
    let others = Extension::all().map(|extension| {
        (
            extension.name(),
            extension.version(),
            reading.installed(extension).is_some(),
            extension.comment(),
        )
    });
    others.chain([(OWN, "1.0", true, "PL/pgSQL procedural language")])
}

pub(crate) fn pg_available_extensions(reading: &Reading<'_>) -> Vec<Row> {
    let row = |(name, version, is_installed, comment)| {
        vec![
            text(name),
            text(version),
            if is_installed { text(version) } else { NULL },
            text(comment),
        ]
    };
    available(reading).map(row).collect()
}

pub(crate) fn pg_available_extension_versions(reading: &Reading<'_>) -> Vec<Row> {
    let row = |(name, version, is_installed, comment)| {
        vec![
            text(name),
            text(version),
            Datum::Bool(is_installed),
            TRUE,
            TRUE,
            Datum::Bool(name != OWN),
            NULL,
            NULL,
            text(comment),
        ]
    };
    available(reading).map(row).collect()
}

pub(crate) fn pg_extension(reading: &Reading<'_>) -> Vec<Row> {
    let given = [(PLPGSQL, OWN, PG_CATALOG), (PARTITA, "partita", Oid(9900))];
    let given = given.map(|(extension, name, schema)| {
        vec![oid(extension), text(name), oid(OWNER_OID), oid(schema), FALSE, text("1.0")]
    });
    let created = reading.catalog.extensions().map(|own| {
        vec![
            oid(own.oid),
            text(own.extension.name()),
            oid(reading.catalog.owner(own.oid)),
            oid(own.schema),
            TRUE,
            text(own.extension.version()),
        ]
    });
    given.into_iter().chain(created).collect()
}

/// The name of a catalog, and an oid in it.
type Object = (&'static str, Oid);

/// What belongs to the created extensions, and what these and text search objects depend on:
/// object, what it needs, and how, each with its catalog's name.
pub(crate) fn dependencies(reading: &Reading<'_>) -> Vec<(Object, Object, &'static str)> {
    let mut out = Vec::new();
    for InstalledExtension { oid, schema, extension, .. } in
        reading.catalog.extensions().map(AsRef::as_ref)
    {
        let types = pg_type::all()
            .iter()
            .filter(|ty| ty.extension() == Some(*extension))
            .map(|ty| ("pg_type", ty.oid));
        let functions = OF_EXTENSIONS
            .iter()
            .filter(|(of, _)| of == extension)
            .map(|(_, function)| ("pg_proc", function.oid));
        let classes = CLASSES.iter().filter(|class| class.extension == Some(*extension));
        let classes =
            classes.flat_map(|class| [("pg_opclass", class.oid), ("pg_opfamily", class.family)]);
        let of_search = [
            ("pg_ts_dict", UNACCENT),
            ("pg_ts_template", TEMPLATES[Template::Unaccent as usize].0),
        ];
        let members = types
            .chain(functions)
            .chain(classes)
            .chain(of_search.into_iter().filter(|_| *extension == Extension::Unaccent));
        out.extend(members.map(|member| (member, ("pg_extension", *oid), "e")));
        out.push((("pg_extension", *oid), ("pg_namespace", *schema), "n"));
    }
    for object in reading.catalog.search_objects() {
        let own = (if object.is_dictionary() { "pg_ts_dict" } else { "pg_ts_config" }, object.oid);
        let dictionaries: std::collections::BTreeSet<Oid> =
            object.dictionaries().filter(|oid| *oid >= UNACCENT).collect();
        out.extend(dictionaries.into_iter().map(|oid| (own, ("pg_ts_dict", oid), "n")));
        out.push((own, ("pg_namespace", object.schema), "n"));
    }
    out
}

pub(crate) fn pg_ts_config(reading: &Reading<'_>) -> Vec<Row> {
    let row = |(object, schema): (&SearchObject, Oid)| {
        vec![
            oid(object.oid),
            text(&object.name),
            oid(schema),
            oid(reading.catalog.owner(object.oid)),
            oid(PARSER),
        ]
    };
    reading.search_objects().filter(|(object, _)| !object.is_dictionary()).map(row).collect()
}

pub(crate) fn pg_ts_config_map(reading: &Reading<'_>) -> Vec<Row> {
    let mappings =
        reading.search_objects().flat_map(|(object, _)| repeat(object.oid).zip(object.mappings()));
    let rows = mappings.flat_map(|(object, mapping)| {
        let row = move |(dictionary, number): (&Oid, i32)| {
            vec![
                oid(object),
                Datum::Int4(mapping.token_type.into()),
                Datum::Int4(number),
                oid(*dictionary),
            ]
        };
        mapping.dictionaries.iter().zip(1..).map(row)
    });
    rows.collect()
}

pub(crate) fn pg_ts_dict(reading: &Reading<'_>) -> Vec<Row> {
    let row = |(object, schema): (&SearchObject, Oid)| {
        let SearchKind::Dictionary(dictionary) = &object.kind else { return None };
        let options: Vec<String> = dictionary
            .options
            .iter()
            .map(|(name, value)| format!("{name} = {}", quote_literal(value)))
            .collect();
        let (template, options) = (
            TEMPLATES[dictionary.template as usize].0,
            if options.is_empty() { NULL } else { text(options.join(", ")) },
        );
        Some(vec![
            oid(object.oid),
            text(&object.name),
            oid(schema),
            oid(reading.catalog.owner(object.oid)),
            oid(template),
            options,
        ])
    };
    reading.search_objects().filter_map(row).collect()
}

pub(crate) fn pg_ts_parser(_: &Reading<'_>) -> Vec<Row> {
    vec![vec![oid(PARSER), text("default"), oid(PG_CATALOG), NONE, NONE, NONE, NONE, NONE]]
}

pub(crate) fn pg_ts_template(reading: &Reading<'_>) -> Vec<Row> {
    let row = |(template, name): (Oid, &str)| {
        Some(vec![
            oid(template),
            text(name),
            oid(reading.schema_of(Extension::named(name))?),
            NONE,
            NONE,
        ])
    };
    TEMPLATES.into_iter().filter_map(row).collect()
}

/// `pg_ts_config_is_visible` and its relatives; `None` if there is no such object.
pub(crate) fn is_visible(system: &SystemContext, wanted: Oid) -> Option<bool> {
    let found = search_objects(&system.settings).find(|(_, object)| object.oid == wanted);
    let is_built_in = wanted == PARSER || TEMPLATES.iter().any(|template| template.0 == wanted);
    found.map(|(schema, _)| system.search_path().contains(&schema)).or(is_built_in.then_some(true))
}
