//! Pins the names in stored definitions, so that they mean the same in every session.
//!
//! A view, a default or a condition is kept as text, and bound again by sessions with other
//! settings. So whatever settings make something else of is written down in a form that they cannot
//! touch: a user-defined object is named by oid ([`common::ids::Oid::reference`]), which also
//! outlives new names, and constants are written as the default settings write them. Who binds such
//! a text does so with [`SessionSettings::for_definition`], where a bare name is a built-in one.
//!
//! What a part means is for the binder to say. So each part that may be concerned is tried in its
//! other forms, and has the one with which the whole is still bound to the same ([`pinned`]);
//! `'01/02/2024'` stays a text where it is compared with one.

use std::collections::BTreeSet;
use std::ops::{ControlFlow, Range};
use std::sync::Arc;

use common::error::{Report, SqlError};
use common::ids::{FIRST_USER_OID, Oid};
use common::ranges::RangeKind;
use common::types::{Scalar, SqlType};
use functions::context::SessionSettings;
use syntax::ast::visit::changing::{Node, Visitor, walk_expr};
use syntax::ast::{Expr, Kind, Literal, ObjectName, OperatorName, Query, TypeName};
use syntax::references::split_at_references;
use types::format_settings::FormatSettings;
use types::text::quoting::quote_ident;

use crate::schema::{CatalogView, ViewInfo};

/// How often a definition is bound for this at most.
const TRIALS_MAX: usize = 1_000;

/// The types whose texts settings have a say in; arrays, ranges and multiranges of them have too.
const READ_BY_SETTINGS: &[Scalar] = &[
    Scalar::Timestamptz,
    Scalar::Date,
    Scalar::Timetz,
    Scalar::Interval,
    Scalar::Range(RangeKind::Tstz),
    Scalar::Range(RangeKind::Date),
    Scalar::Multirange(RangeKind::Tstz),
    Scalar::Multirange(RangeKind::Date),
];

/// The tree in a form that means to every session what it means to this one; `meaning` returns what
/// a tree is bound to with some settings, `None` when it is refused.
///
/// All positions are tried at once, and halves of them where that means something else.
///
/// # Errors
///
/// [`common::sqlstate::SqlState::FEATURE_NOT_SUPPORTED`] when no such form is found.
pub fn pinned<T: Clone + Node, M: PartialEq>(
    original: &T,
    settings: &SessionSettings,
    meaning: impl Fn(&T, &SessionSettings) -> Option<M>,
) -> Result<T, Report> {
    let mut tree = original.clone();
    let mut names = Names { settings, has_changed: false };
    let _ = tree.accept(&mut names);
    let positions = Attempt::of(&mut tree.clone(), settings, 0..0, 0).positions;
    if positions == 0 && !names.has_changed {
        return Ok(tree);
    }
    let Some(meant) = meaning(original, settings) else { return Ok(tree) };
    let reader = settings.for_definition();
    let is_it = |tree: &T, settings: &SessionSettings| {
        meaning(tree, settings).is_some_and(|new| new == meant)
    };
    // The last positions come first: one that has its form is a position no longer, and those
    // before it keep their numbers.
    let mut open = vec![(0..positions, 0)];
    for _ in 0..TRIALS_MAX {
        let Some((range, form)) = open.pop() else { break };
        let mut trial = tree.clone();
        if !Attempt::of(&mut trial, settings, range.clone(), form).has_changed {
            continue;
        }
        if is_it(&trial, settings) {
            tree = trial;
        } else if range.len() == 1 {
            open.push((range, form + 1));
        } else {
            let middle = range.start + range.len() / 2;
            open.extend([(range.start..middle, 0), (middle..range.end, 0)]);
        }
    }
    match is_it(&tree, &reader) {
        true => Ok(tree),
        false => {
            Err(Report::unsupported("a definition whose meaning depends on the session's settings"))
        }
    }
}

/// The text to store of an expression.
///
/// # Errors
///
/// As [`pinned`].
pub fn pinned_text<M: PartialEq>(
    tree: &Expr,
    settings: &SessionSettings,
    meaning: impl Fn(&Expr, &SessionSettings) -> Option<M>,
) -> Result<String, Report> {
    Ok(pinned(tree, settings, meaning)?.to_string())
}

/// The same for the query of a view, whose text names relations by oid already.
///
/// # Errors
///
/// As [`pinned`].
pub fn pinned_view(
    query: &Query,
    view: &ViewInfo,
    catalog: &dyn CatalogView,
    settings: &SessionSettings,
) -> Result<Query, Report> {
    pinned(query, settings, |query, settings| {
        let view = Arc::new(ViewInfo { query: query.to_string(), ..view.clone() });
        crate::view::bind_view(&view, catalog, settings).ok()
    })
}

/// The columns that a view depends on, as relation and attnum.
///
/// # Errors
///
/// Whatever keeps its query from being bound.
pub fn columns_used(
    view: ViewInfo,
    catalog: &dyn CatalogView,
    settings: &SessionSettings,
) -> Result<BTreeSet<(Oid, i16)>, Report> {
    crate::context::Binder::columns_used(view, catalog, &settings.for_definition())
        .map_err(|error| error.report())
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

    fn expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
        if let Kind::Collate(_, collation) = &mut expr.kind {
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

/// Puts some positions into one of their other forms, and counts all.
struct Attempt<'s> {
    settings: &'s SessionSettings,
    changed: Range<usize>,
    form: usize,
    positions: usize,
    has_changed: bool,
}

impl<'s> Attempt<'s> {
    fn of<T: Node>(
        tree: &mut T,
        settings: &'s SessionSettings,
        changed: Range<usize>,
        form: usize,
    ) -> Self {
        let mut attempt = Self { settings, changed, form, positions: 0, has_changed: false };
        let _ = tree.accept(&mut attempt);
        attempt
    }

    fn attempt<T>(&mut self, part: &mut T, mut forms: Vec<T>) {
        if forms.is_empty() {
            return;
        }
        if self.changed.contains(&self.positions) && self.form < forms.len() {
            *part = forms.swap_remove(self.form);
            self.has_changed = true;
        }
        self.positions += 1;
    }

    /// A function's name as that of each function that it may mean.
    fn function_names(&self, name: &ObjectName) -> Vec<ObjectName> {
        let (schema, only) = match name.0.as_slice() {
            [name] => (None, &name.name),
            [schema, name] if Oid::of_reference(&schema.name).is_none() => {
                (Some(self.settings.schema_meant(&schema.name)), &name.name)
            }
            _ => return Vec::new(),
        };
        let found = self.settings.routines.named(&self.settings.search_path, schema, only);
        found.iter().map(|routine| ObjectName::new([&routine.oid.reference(), only])).collect()
    }

    /// An operator's name as that of each operator that it may mean.
    fn operator_names(&self, name: &OperatorName) -> Vec<OperatorName> {
        if name.schema.as_deref().and_then(Oid::of_reference).is_some() {
            return Vec::new();
        }
        let schema = name.schema.as_deref().map(|schema| self.settings.schema_meant(schema));
        let found =
            self.settings.routines.operators(&self.settings.search_path, schema, &name.symbol);
        let schemas = found.iter().map(|operator| Some(operator.signature.oid.reference()));
        schemas.map(|schema| OperatorName { schema, ..name.clone() }).collect()
    }

    /// What a constant is written as by default, when its own text means something else to others,
    /// or may later: labels get other names.
    fn constants(&self, text: &str) -> Vec<String> {
        if Oid::of_reference(text).is_some() {
            return Vec::new();
        }
        let usual = FormatSettings::default();
        let as_type = |ty: SqlType| {
            let value = types::value::text_input::parse(text, ty, &self.settings.format).ok()?;
            let is_same =
                types::value::text_input::parse(text, ty, &usual).is_ok_and(|read| read == value);
            (!is_same).then(|| types::value::text_output::to_text(&value, ty, &usual))
        };
        let types = READ_BY_SETTINGS
            .iter()
            .flat_map(|scalar| [SqlType::from(*scalar), SqlType::array_of((*scalar).into())]);
        let mut forms: Vec<String> =
            self.settings.types.labels_named(text).map(Oid::reference).collect();
        let searched = [Scalar::Regconfig, Scalar::Regdictionary]
            .into_iter()
            .filter(|_| self.settings.types.search_objects().next().is_some());
        let searched = searched.filter_map(|kind| {
            functions::resolve::search_object_named(self.settings, kind, text).ok()
        });
        forms.extend(
            searched
                .filter(|oid| {
                    self.settings.types.search_objects().any(|(_, object)| object.oid == *oid)
                })
                .map(Oid::reference),
        );
        for form in types.filter_map(as_type) {
            if form != text && !forms.contains(&form) {
                forms.push(form);
            }
        }
        forms
    }
}

impl Visitor for Attempt<'_> {
    type Break = ();

    fn expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
        match &mut expr.kind {
            Kind::Call(call) => {
                let forms = self.function_names(&call.name);
                self.attempt(&mut call.name, forms);
            }
            Kind::Prefix(operator, _)
            | Kind::Binary(_, operator, _)
            | Kind::Quantified { operator, .. } => {
                let forms = self.operator_names(operator);
                self.attempt(operator, forms);
            }
            Kind::Literal(Literal::String(text)) => {
                let forms = self.constants(text);
                self.attempt(text, forms);
            }
            _ => {}
        }
        walk_expr(self, expr)
    }
}
