//! The functions that return the rows of a system view, or control data. `view_functions.txt`
//! lists them, and the catalog answers them.

use std::sync::LazyLock;

use common::types::SqlType;

use super::catalog_information::ask_catalog;
use crate::definition::{Definition, parse_type, row};
use crate::set_returning::PREFIX;

const WELL_FORMED: &str = "the list of view functions is well formed";

/// Such a function.
pub struct ViewFunction {
    pub name: &'static str,
    /// It returns any number of rows, and not exactly one.
    pub is_set: bool,
    /// The column that its argument selects rows by, and the name of its type.
    pub key: Option<(&'static str, &'static str)>,
    /// The first view has its rows, and the others have more columns for the same key.
    pub views: Vec<&'static str>,
    pub columns: Vec<ViewFunctionColumn>,
}

/// A column of its result.
pub struct ViewFunctionColumn {
    pub name: &'static str,
    pub ty: SqlType,
    /// Its name in the views.
    pub source: &'static str,
}

static ALL: LazyLock<Vec<ViewFunction>> = LazyLock::new(|| {
    let mut all: Vec<ViewFunction> = Vec::new();
    for line in include_str!("view_functions.txt").lines().filter(|it| !it.starts_with('#')) {
        let words: Vec<&'static str> = line.split_whitespace().collect();
        if line.starts_with(' ') {
            all.last_mut().expect(WELL_FORMED).columns.extend(words.into_iter().map(column));
            continue;
        }
        let [name, kind, key, views] = words[..] else { unreachable!("{WELL_FORMED}") };
        all.push(ViewFunction {
            name,
            is_set: kind == "set",
            key: key.split_once(':'),
            views: views.split(',').filter(|view| *view != "-").collect(),
            columns: Vec::new(),
        });
    }
    all
});

/// The function of a name, which may be that of its definition.
pub fn view_function(name: &str) -> Option<&'static ViewFunction> {
    let name = name.strip_prefix(PREFIX).unwrap_or(name);
    ALL.iter().find(|function| function.name == name)
}

pub(crate) fn definitions() -> Vec<Definition> {
    let definition = |function: &ViewFunction| {
        let argument = function.key.map_or("", |(_, ty)| ty);
        let signature = format!("{PREFIX}{}({argument}) record[]", function.name);
        row(&signature, ask_catalog).nullable().stable()
    };
    let ids = row("set_of_pg_stat_get_backend_idset() int4[]", ask_catalog).stable();
    ALL.iter().map(definition).chain([ids]).collect()
}

fn column(word: &'static str) -> ViewFunctionColumn {
    let (name, rest) = word.split_once(':').expect(WELL_FORMED);
    let (ty, source) = rest.split_once('=').unwrap_or((rest, name));
    ViewFunctionColumn { name, ty: parse_type(ty), source }
}
