//! Calls of a file's own definitions, by key.
//!
//! The registry collects the definitions of all files, so those files cannot depend on it. A file
//! that builds calls of its definitions declares a [`Family`] instead. Both find the same
//! definition under a key, so a worker decodes such a call through the registry.

use std::collections::HashMap;
use std::sync::OnceLock;

use common::types::SqlType;
use datafusion::logical_expr::Expr;

use crate::collation::Derivation;
use crate::definition::Definition;
use crate::vectorised::VectorisedFunction;

/// The definitions of one file, indexed on first use.
pub(crate) struct Family {
    definitions: fn() -> Vec<Definition>,
    by_key: OnceLock<HashMap<String, Definition>>,
}

impl Family {
    pub(crate) const fn new(definitions: fn() -> Vec<Definition>) -> Self {
        Self { definitions, by_key: OnceLock::new() }
    }

    /// A call of the definition with this key. The arguments must have their types already.
    pub(crate) fn call(
        &'static self,
        key: &str,
        arg_types: Vec<SqlType>,
        result: SqlType,
        args: Vec<Expr>,
    ) -> Expr {
        self.call_collated(key, Derivation::Default, arg_types, result, args)
    }

    /// Like [`Self::call`], under a collation.
    pub(crate) fn call_collated(
        &'static self,
        key: &str,
        collation: Derivation,
        arg_types: Vec<SqlType>,
        result: SqlType,
        args: Vec<Expr>,
    ) -> Expr {
        let by_key = self.by_key.get_or_init(|| {
            (self.definitions)()
                .into_iter()
                .map(|definition| (definition.key.clone(), definition))
                .collect()
        });
        let definition = by_key.get(key).unwrap_or_else(|| unreachable!("no definition of {key}"));
        VectorisedFunction::new(definition, arg_types, result)
            .collated(collation.collation())
            .of(args)
    }
}
