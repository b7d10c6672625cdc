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
use sqlparser::ast::{
    ArrayElemTypeDef, BinaryOperator, DataType, Expr, Ident, ObjectName, Query, TableFactor,
    TypedString, Value, ValueWithSpan, VisitMut, VisitorMut,
};
use syntax::operator::{OperatorName, prefixed};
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
pub fn pinned<T: Clone + VisitMut, M: PartialEq>(
    original: &T,
    settings: &SessionSettings,
    meaning: impl Fn(&T, &SessionSettings) -> Option<M>,
) -> Result<T, Report> {
    let mut tree = original.clone();
    let mut names = Names { settings, has_changed: false };
    let _ = tree.visit(&mut names);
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

/// The same for an expression's text.
///
/// # Errors
///
/// As [`pinned`].
pub fn pinned_text<M: PartialEq>(
    text: &str,
    settings: &SessionSettings,
    meaning: impl Fn(&str, &SessionSettings) -> Option<M>,
) -> Result<String, Report> {
    let Ok(tree) = syntax::parse::parse_expression(text) else { return Ok(text.to_owned()) };
    let new = pinned(&tree, settings, |tree, settings| meaning(&tree.to_string(), settings))?;
    Ok(if new == tree { text.to_owned() } else { new.to_string() })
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

/// A type in the text of a definition.
pub fn type_name(ty: SqlType) -> String {
    match ty.oid() {
        made if made >= FIRST_USER_OID => format!("{}.made", quote_ident(&made.reference())),
        _ => ty.to_string(),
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
    fn pin(&mut self, ty: &mut DataType) {
        match ty {
            DataType::Array(
                ArrayElemTypeDef::SquareBracket(element, _)
                | ArrayElemTypeDef::AngleBracket(element),
            ) => self.pin(element),
            DataType::Custom(name, _) => {
                let Some(written) =
                    name.0.last().and_then(|part| part.as_ident()).map(syntax::ident::ident_name)
                else {
                    return;
                };
                let Some(oid) = crate::expr::type_name::made_type(name, self.settings) else {
                    return;
                };
                *name = qualified(&oid.reference(), &written);
                self.has_changed = true;
            }
            _ => {}
        }
    }

    fn pin_collation(&mut self, name: &mut ObjectName) {
        let Some(only) = single(name) else { return };
        let has_it = |schema: &&String| {
            self.settings.types.collation(self.settings.schema_meant(schema), &only).is_some()
        };
        if common::collations::built_in_named(&only)
            .is_none_or(|built_in| built_in.definition().system_locale.is_some())
            && let Some(schema) = self.settings.search_path.iter().find(has_it)
        {
            *name = qualified(schema, &only);
            self.has_changed = true;
        }
    }
}

impl VisitorMut for Names<'_> {
    type Break = ();

    fn pre_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
        match expr {
            Expr::Cast { data_type, .. } => self.pin(data_type),
            Expr::TypedString(typed) => self.pin(&mut typed.data_type),
            Expr::Collate { collation, .. } => self.pin_collation(collation),
            _ => {}
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_table_factor(&mut self, factor: &mut TableFactor) -> ControlFlow<()> {
        if let TableFactor::Table { alias, .. }
        | TableFactor::Derived { alias, .. }
        | TableFactor::Function { alias, .. }
        | TableFactor::UNNEST { alias, .. }
        | TableFactor::TableFunction { alias, .. } = factor
        {
            let columns = alias.iter_mut().flat_map(|alias| &mut alias.columns);
            columns.filter_map(|column| column.data_type.as_mut()).for_each(|ty| self.pin(ty));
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
    fn of<T: VisitMut>(
        tree: &mut T,
        settings: &'s SessionSettings,
        changed: Range<usize>,
        form: usize,
    ) -> Self {
        let mut attempt = Self { settings, changed, form, positions: 0, has_changed: false };
        let _ = tree.visit(&mut attempt);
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
            [name] => (None, name),
            [schema, name] => (schema.as_ident().map(syntax::ident::ident_name), name),
            _ => return Vec::new(),
        };
        let Some(only) = only.as_ident().map(syntax::ident::ident_name) else { return Vec::new() };
        if schema.as_deref().and_then(Oid::of_reference).is_some() {
            return Vec::new();
        }
        let schema = schema.as_deref().map(|schema| self.settings.schema_meant(schema));
        let found = self.settings.routines.named(&self.settings.search_path, schema, &only);
        found.iter().map(|routine| qualified(&routine.oid.reference(), &only)).collect()
    }

    /// An operator's name as that of each operator that it may mean, in the parts of which
    /// [`BinaryOperator::PGCustomBinaryOperator`] has them.
    fn operator_names(&self, name: &OperatorName) -> Vec<Vec<String>> {
        if name.schema.as_deref().and_then(Oid::of_reference).is_some() {
            return Vec::new();
        }
        let schema = name.schema.as_deref().map(|schema| self.settings.schema_meant(schema));
        let found =
            self.settings.routines.operators(&self.settings.search_path, schema, &name.symbol);
        found
            .iter()
            .map(|operator| {
                vec![quote_ident(&operator.signature.oid.reference()), name.symbol.clone()]
            })
            .collect()
    }

    fn operations(&self, left: &Expr, op: &BinaryOperator, right: &Expr) -> Vec<Expr> {
        if matches!(op, BinaryOperator::And | BinaryOperator::Or) {
            return Vec::new();
        }
        let operand = |expr: &Expr| match expr {
            Expr::BinaryOp { .. } => Box::new(Expr::Nested(Box::new(expr.clone()))),
            other => Box::new(other.clone()),
        };
        let operation = |name| {
            let op = BinaryOperator::PGCustomBinaryOperator(name);
            Expr::Nested(Box::new(Expr::BinaryOp {
                left: operand(left),
                op,
                right: operand(right),
            }))
        };
        self.operator_names(&OperatorName::of_binary(op)).into_iter().map(operation).collect()
    }

    /// An operator before its only operand.
    fn prefix_operations(&self, expr: &Expr) -> Vec<Expr> {
        let Some((name, operand)) = OperatorName::of_only_operand(expr) else { return Vec::new() };
        let names = self.operator_names(&name).into_iter();
        names.map(|name| Expr::Nested(Box::new(prefixed(&name, operand.clone())))).collect()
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

impl VisitorMut for Attempt<'_> {
    type Break = ();

    fn pre_visit_table_factor(&mut self, factor: &mut TableFactor) -> ControlFlow<()> {
        if let TableFactor::Table { name, args: Some(_), .. } | TableFactor::Function { name, .. } =
            factor
        {
            let forms = self.function_names(name);
            self.attempt(name, forms);
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
        match expr {
            Expr::Function(call) => {
                let forms = self.function_names(&call.name);
                self.attempt(&mut call.name, forms);
            }
            Expr::BinaryOp { left, op, right } => {
                let forms = self.operations(left, op, right);
                self.attempt(expr, forms);
            }
            Expr::AnyOp { compare_op, .. } | Expr::AllOp { compare_op, .. } => {
                let names = self.operator_names(&OperatorName::of_binary(compare_op)).into_iter();
                let forms = names.map(BinaryOperator::PGCustomBinaryOperator).collect();
                self.attempt(compare_op, forms);
            }
            Expr::UnaryOp { .. } | Expr::Prefixed { .. } => {
                let forms = self.prefix_operations(expr);
                self.attempt(expr, forms);
            }
            Expr::Value(ValueWithSpan { value: Value::SingleQuotedString(text), .. })
            | Expr::TypedString(TypedString {
                value: ValueWithSpan { value: Value::SingleQuotedString(text), .. },
                ..
            }) => {
                let forms = self.constants(text);
                self.attempt(text, forms);
            }
            _ => {}
        }
        ControlFlow::Continue(())
    }
}

/// The only part of a name.
fn single(name: &ObjectName) -> Option<String> {
    if let [part] = name.0.as_slice() {
        part.as_ident().map(syntax::ident::ident_name)
    } else {
        None
    }
}

fn qualified(schema: &str, name: &str) -> ObjectName {
    let part = |text: &str| match quote_ident(text) == text {
        true => Ident::new(text),
        false => Ident::with_quote('"', text),
    };
    ObjectName::from(vec![part(schema), part(name)])
}
