//! Stored definitions. A tree is decoded and linked to the columns that there are now. A text of
//! an earlier format is parsed and bound, until it has been converted.

mod bodies;
mod items;
mod unresolved;

use std::sync::Arc;

use common::datum::Datum;
use common::definitions::{Stored, StoredTree};
use common::error::Report;
use common::types::SqlType;
use common::user_types::UserTypes;
use functions::context::{ParameterTypes, SessionSettings};
use syntax::ast::{self, Ident, ObjectName, visit};
use syntax::parse::parse_stored_expression;
use tree::stored::{Decoded, decode, encode};
use tree::{CastKind, Expr, Item, ItemId, Kind, Query};

pub use self::unresolved::unresolved;
use crate::context::Binder;
use crate::error::Result;
use crate::schema::NoCatalog;
use crate::scope::Environment;

/// What the catalog keeps of an expression over some rows: see [`Binder::to_store`].
pub fn to_store(
    expr: &ast::Expr,
    rows: &[Arc<Item>],
    wanted: Option<SqlType>,
    settings: &SessionSettings,
) -> Result<Stored, Report> {
    match &expr.kind {
        ast::Kind::Stored(copied) => Ok(copied.clone()),
        _ => Binder::new(&NoCatalog, settings, &ParameterTypes::default())
            .to_store(expr, rows, wanted),
    }
}

/// What a domain over another stores if it has no default, and must not follow its base. Unlike an
/// explicit DEFAULT NULL, it has an assignment cast.
pub fn absent_default(base: SqlType) -> Result<Stored, Report> {
    let ty = base.without_alias().without_typmod();
    let null = Box::new(Expr::new(Kind::Constant(Datum::Null), ty));
    encode(Expr::new(Kind::Cast(null, CastKind::Assignment), ty), &[])
}

/// How the catalogs show an [absent default](absent_default), so that a restore can tell it from
/// DEFAULT NULL.
pub const ABSENT_DEFAULT: &str = "NULL::unknown";

/// Whether a domain's default is the [absent](absent_default) one.
pub fn is_absent_default(default: &Stored, types: &UserTypes) -> bool {
    is_tree(default, types, |tree| {
        matches!(&tree.kind, Kind::Cast(value, CastKind::Assignment)
            if value.is_null() && value.ty == tree.ty)
    })
}

/// Whether an expression is [`ABSENT_DEFAULT`].
pub fn spells_absent_default(expr: &ast::Expr) -> bool {
    matches!(&expr.kind, ast::Kind::Cast(value, ty)
        if value.is_null() && ty.name.last() == "unknown" && !ty.is_array)
}

fn is_tree(stored: &Stored, types: &UserTypes, is_wanted: impl Fn(&Expr) -> bool) -> bool {
    let Stored::Tree(stored) = stored else { return false };
    decode(stored, types).is_ok_and(|Decoded { tree, .. }| is_wanted(&tree))
}

/// The default that the column of a view has from its type. Without one, that of the table applies.
/// As in PostgreSQL, NULL counts as none unless it needs a cast to the domain's base.
pub fn default_in_view(ty: SqlType, types: &UserTypes) -> Option<Stored> {
    let chain = types.domain_chain(ty.alias_oid()?);
    let domain = chain.iter().filter_map(|it| it.domain()).find(|it| it.default.is_some())?;
    let is_plain = domain.over.is_none() && domain.base == domain.base.without_typmod();
    let is_none = |stored: &Stored| {
        is_absent_default(stored, types)
            || is_plain && is_tree(stored, types, |tree| tree.is_null() && tree.ty == domain.base)
    };
    domain.default.clone().filter(|default| !is_none(default))
}

/// The columns that an expression reads, each once.
pub fn columns_of(stored: &Stored) -> Vec<String> {
    let text = match stored {
        Stored::Tree(tree) => return tree.columns.clone(),
        Stored::Text(text) => text,
    };
    let (Ok(expr), mut names) = (parse_stored_expression(text), Vec::new()) else {
        return Vec::new();
    };
    visit::any(&expr, |part| {
        if let ast::Kind::Column(name) = &part.kind
            && names.iter().all(|it| it != name.last())
        {
            names.push(name.last().to_owned());
        }
        false
    });
    names
}

/// Gives one of them another name.
pub fn rename_column(stored: &mut Stored, old: &str, new: &str) -> Result<(), Report> {
    match stored {
        Stored::Text(text) => rename_in_text(text, old, new)?,
        Stored::Tree(tree) => {
            let columns = Arc::make_mut(tree).columns.iter_mut();
            columns.filter(|name| *name == old).for_each(|name| new.clone_into(name));
        }
    }
    Ok(())
}

/// The same in the text of an expression.
pub fn rename_in_text(text: &mut String, old: &str, new: &str) -> Result<(), Report> {
    let mut expr = parse_stored_expression(text)?;
    visit::change(&mut expr, |part| {
        if let ast::Kind::Column(ObjectName(parts)) = &mut part.kind
            && let Some(last) = parts.last_mut().filter(|last| last.name == old)
        {
            *last = Ident::new(new);
        }
    });
    *text = expr.to_string();
    Ok(())
}

/// What qualifies the columns of an expression's row.
pub fn row_name(row: ItemId) -> Option<&'static str> {
    match row {
        ItemId::OLD => Some("old"),
        ItemId::NEW => Some("new"),
        _ => None,
    }
}

impl Binder<'_> {
    /// Binds an expression as [`Self::standalone`] does, and encodes it.
    pub fn to_store(
        &self,
        expr: &ast::Expr,
        rows: &[Arc<Item>],
        wanted: Option<SqlType>,
    ) -> Result<Stored, Report> {
        encode(self.standalone(expr, rows, wanted)?, rows)
    }

    /// A stored expression over the columns or variables that are in scope.
    pub(crate) fn stored_expression(&self, stored: &Stored, env: &Environment<'_>) -> Result<Expr> {
        let tree = match stored {
            Stored::Text(text) => return self.expression(&parse_stored_expression(text)?, env),
            Stored::Tree(tree) => tree,
        };
        let (mut value, mut outcome) = (self.decoded(tree)?.intact()?, Ok(()));
        // The condition of a trigger may have a subquery.
        let has_items = value.has_query();
        value.change_each(|part| {
            let (row, column) = match part.kind {
                Kind::Column(it) => {
                    (it.item, tree.columns.get(usize::from(it.number.unsigned_abs()) - 1))
                }
                Kind::WholeRow(row) => (row, None),
                _ => return,
            };
            if row >= ItemId::FIRST && has_items {
                return;
            }
            let name = row_name(row).map(Ident::new).into_iter().chain(column.map(Ident::new));
            match self.column(&name.collect::<Vec<_>>(), env) {
                Ok(linked) => *part = linked,
                Err(error) => outcome = Err(error),
            }
        });
        outcome.map(|()| value)
    }

    /// A stored query, or what `bind` makes of its text.
    pub(crate) fn stored_query(
        self,
        stored: &Stored,
        bind: impl FnOnce(Self, &str) -> Result<Query>,
    ) -> Result<Decoded<Query>> {
        let Decoded { tree, defect } = match stored {
            Stored::Text(text) => return Ok(Decoded { tree: bind(self, text)?, defect: None }),
            Stored::Tree(tree) => self.decoded(tree)?,
        };
        let Kind::Subquery(query) = tree.kind else {
            return Err(Report::internal("a stored query is an expression").into());
        };
        Ok(Decoded { tree: *query, defect })
    }

    fn decoded(&self, stored: &StoredTree) -> Result<Decoded<Expr>> {
        let Decoded { mut tree, defect } = decode(stored, &self.settings.types)?;
        let missing = items::refresh(&mut tree, self.catalog).err();
        Ok(Decoded { tree, defect: defect.or(missing) })
    }
}
