//! Pins the names in stored definitions, so that they mean the same in every session.
//!
//! A view, a default or a condition is kept as text, and bound again by sessions with other
//! settings. So whatever settings make something else of is written down in a form that they cannot
//! touch: a user-defined object is named by oid ([`common::ids::Oid::reference`]), which also
//! outlives new names, and constants are written as the default settings write them. Who binds such
//! a text does so with [`SessionSettings::for_definition`], where a bare name is a built-in one.
//!
//! The typed tree tells what each part means ([`pinned`]), so `'01/02/2024'` stays a text where it
//! is compared with one.

use std::collections::HashMap;
use std::ops::ControlFlow;
use std::sync::Arc;

use common::datum::Datum;
use common::error::Report;
use common::ids::{FIRST_USER_OID, Oid};
use common::types::{Scalar, SqlType};
use functions::context::{ParameterTypes, SessionSettings};
use syntax::ast::visit::changing::{Node as Changing, Visitor, walk_expr};
use syntax::ast::{self, Literal, ObjectName, TypeName, visit};
use syntax::references::split_at_references;
use tree::{Expr, Function, Item, Kind, Node, Span};
use types::format_settings::FormatSettings;
use types::text::quoting::quote_ident;
use types::value::text_input;
use types::value::text_output::to_text;

use crate::context::Binder;
use crate::error::Result;
use crate::schema::{AccessKind, CatalogView, NoCatalog, RelationInfo, ViewUse};

/// A syntax tree in a form that means to every session what it means to this one. One that `bind`
/// refuses gets only its types and collations pinned.
///
/// # Errors
///
/// 0A000 if the text has no place for an oid that it needs, as IN has none for its operator.
fn pinned<T: Clone + Changing>(
    original: &T,
    settings: &SessionSettings,
    bind: impl Fn(&T, &SessionSettings) -> Result<Expr>,
) -> Result<T, Report> {
    let (mut tree, mut count) = (original.clone(), 0);
    // By these numbers the nodes of the two trees find each other.
    visit::change(&mut tree, |part| {
        count += 1;
        part.focus = Span::new(0, 0, count);
    });
    let (meant, mut names) = (bind(&tree, settings), Names { settings, has_changed: false });
    let _ = tree.accept(&mut names);
    let Ok(meant) = meant else { return Ok(tree) };
    let parts: HashMap<_, _> =
        Node::Expr(&meant).expressions().map(|it| (it.focus.position(), it)).collect();
    let mut has_changed = names.has_changed;
    visit::change(&mut tree, |part| {
        has_changed |=
            parts.get(&part.focus.position()).and_then(|it| pin(part, it, settings)).is_some();
    });
    let is_user_defined = |part: &Expr| match &part.kind {
        Kind::Operator(operator, _) => operator.oid.is_some(),
        Kind::Comparison(it) => !it.operator.user_defined.is_empty(),
        Kind::Case(case) => {
            case.operand.iter().flat_map(|(_, equal)| equal).any(|it| it.oid.is_some())
        }
        _ => part.as_call().is_some_and(|call| matches!(call.function, Function::User(_))),
    };
    let may_differ = has_changed || Node::Expr(&meant).expressions().any(is_user_defined);
    // NaN equals nothing, but prints alike.
    let is_same = |again: Expr| again == meant || format!("{again:?}") == format!("{meant:?}");
    if may_differ && !bind(&tree, &settings.for_definition()).is_ok_and(is_same) {
        return Err(Report::unsupported(
            "a definition whose meaning depends on the session's settings",
        ));
    }
    Ok(tree)
}

/// Rewrites one node to say what it is bound to; `None` if it does so already.
fn pin(written: &mut ast::Expr, meant: &Expr, settings: &SessionSettings) -> Option<()> {
    match &mut written.kind {
        ast::Kind::Call(call) => {
            let Function::User(function) = &meant.as_call()?.function else { return None };
            call.name = ObjectName::new([&*function.oid.reference(), call.name.last()]);
        }
        ast::Kind::Prefix(name, _)
        | ast::Kind::Binary(_, name, _)
        | ast::Kind::Quantified { operator: name, .. } => {
            let operator = match &meant.kind {
                Kind::Operator(operator, _) | Kind::AnyAll { operator, .. } => operator,
                Kind::Comparison(it) => &it.operator.user_defined.first()?.1,
                _ => return None,
            };
            name.schema = Some(operator.oid?.reference());
        }
        ast::Kind::Literal(Literal::String(text)) => {
            *text = pinned_constant(text, meant, settings)?
        }
        _ => return None,
    }
    Some(())
}

/// The text to store for a constant whose own text means something else to others, or may later:
/// labels and text search objects get other names.
fn pinned_constant(text: &str, constant: &Expr, settings: &SessionSettings) -> Option<String> {
    let (ty, usual) = (constant.ty, FormatSettings::default());
    match (ty.scalar, constant.as_constant()?) {
        (Scalar::Enum(of), _) if !ty.is_array => {
            Some(of.definition().label_named(text)?.oid.reference())
        }
        (Scalar::Regconfig | Scalar::Regdictionary, Datum::Oid(oid)) => {
            let mut defined = settings.types.search_objects().map(|(_, object)| object.oid);
            defined.find(|it| it.0 == *oid).map(Oid::reference)
        }
        _ => {
            let read =
                |format| Some(to_text(&text_input::parse(text, ty, format).ok()?, ty, &usual));
            read(&settings.format).filter(|own| read(&usual).as_ref() != Some(own))
        }
    }
}

/// The text to store of an expression over some rows. It is of type `ty` if it has none of its own.
pub fn pinned_text(
    expr: &ast::Expr,
    rows: &[Arc<Item>],
    ty: SqlType,
    settings: &SessionSettings,
) -> Result<String, Report> {
    let bind = |expr: &ast::Expr, settings: &SessionSettings| {
        Binder::new(&NoCatalog, settings, &ParameterTypes::default()).standalone(
            expr,
            rows,
            Some(ty),
        )
    };
    Ok(pinned(expr, settings, bind)?.to_string())
}

/// The same for a query that names its relations by oid already: that of a view or a policy, or an
/// action of a `rule` for a change of a relation.
pub fn pinned_query(
    query: &ast::Query,
    uses: &[ViewUse],
    rule: Option<(&Arc<RelationInfo>, AccessKind)>,
    catalog: &dyn CatalogView,
    settings: &SessionSettings,
) -> Result<String, Report> {
    let bind = |query: &ast::Query, settings: &SessionSettings| {
        let parameters = ParameterTypes::default();
        let binder = Binder::new(catalog, settings, &parameters).in_definition(uses);
        let query = match rule {
            Some((relation, change)) => binder.rule_action(query.clone(), relation, change),
            None => binder.statement(query),
        };
        Ok(Expr::boolean(Kind::Exists(Box::new(query?))))
    };
    Ok(pinned(query, settings, bind)?.to_string())
}

/// A type as a definition names it.
pub fn type_name(ty: SqlType) -> Result<TypeName, Report> {
    match ty.oid() {
        made if made >= FIRST_USER_OID => Ok(ObjectName::new([&*made.reference(), "made"]).into()),
        _ => syntax::parse::parse_type(&ty.to_string()),
    }
}

/// Whether the text of a definition names a user-defined object: a function, an operator, a
/// type.
pub fn uses(text: &str, object: Oid) -> bool {
    text.contains(&format!("\"{}\".", object.reference())) && used(text).any(|oid| oid == object)
}

/// The user-defined objects that the text of a definition names, once for each mention.
pub fn used(text: &str) -> impl Iterator<Item = Oid> {
    // Relations stand by themselves, and others before a name.
    split_at_references(text)
        .into_iter()
        .skip(1)
        .filter_map(|after| after.split_once("\".")?.0.parse().ok().map(Oid))
}

/// The text with names in place of references, as far as it can be shown without being
/// understood.
pub fn readable(text: &str, settings: &SessionSettings) -> String {
    let mut parts = split_at_references(text).into_iter();
    let mut out = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let (number, rest) = part.split_once("\".").unwrap_or((part, ""));
        let named = number.parse().ok().map(Oid).and_then(|oid| object_name(oid, settings));
        match named {
            Some((schema, Some(name))) => {
                // The name that was written may have been another one.
                let written = rest.strip_prefix('"').and_then(|quoted| Some(quoted.find('"')? + 2));
                let end = written
                    .or_else(|| rest.find(|c: char| !(c.is_alphanumeric() || c == '_' || c == '$')))
                    .unwrap_or(rest.len());
                out.push_str(&format!(
                    "{}.{}{}",
                    quote_ident(&schema),
                    quote_ident(&name),
                    &rest[end..]
                ));
            }
            Some((schema, None)) => out.push_str(&format!("{}.{rest}", quote_ident(&schema))),
            None => out.push_str(rest),
        }
    }
    out
}

/// The schema of a user-defined object, and its name; an operator's is its symbol, which
/// stays.
fn object_name(oid: Oid, settings: &SessionSettings) -> Option<(String, Option<String>)> {
    let routines = settings.routines.named(&[], Some(&oid.reference()), "");
    if let Some(routine) = routines.first() {
        return Some((routine.schema.clone(), Some(routine.name.clone())));
    }
    if let Some((ty, is_array)) = settings.types.by_either_oid(oid) {
        let (schema, name) = settings.types.name_of(ty.oid)?;
        return Some((
            schema.to_owned(),
            Some(if is_array { format!("_{name}") } else { name.to_owned() }),
        ));
    }
    settings.routines.operator(oid).map(|operator| (operator.signature.schema.clone(), None))
}

/// Gives types and collations names that mean them everywhere.
struct Names<'s> {
    settings: &'s SessionSettings,
    has_changed: bool,
}

impl Names<'_> {
    fn pin_collation(&mut self, name: &mut ObjectName) {
        let Some(only) = name.single().map(|only| only.name.clone()) else { return };
        let has_it = |schema: &&String| {
            self.settings.types.collation(self.settings.schema_meant(schema), &only).is_some()
        };
        if common::collations::may_be_user_defined(&only)
            && let Some(schema) = self.settings.search_path.iter().find(has_it)
        {
            *name = ObjectName::new([schema, &only]);
            self.has_changed = true;
        }
    }
}

impl Visitor for Names<'_> {
    type Break = ();

    fn expr(&mut self, expr: &mut ast::Expr) -> ControlFlow<()> {
        if let ast::Kind::Collate(_, collation) = &mut expr.kind {
            self.pin_collation(collation);
        }
        walk_expr(self, expr)
    }

    fn type_name(&mut self, ty: &mut TypeName) -> ControlFlow<()> {
        if let Some(oid) = crate::expr::type_name::made_type(&ty.name, self.settings) {
            ty.name = ObjectName::new([&*oid.reference(), ty.name.last()]);
            self.has_changed = true;
        }
        ControlFlow::Continue(())
    }
}
