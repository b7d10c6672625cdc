//! Which collation an expression has, and what it changes.
//!
//! A collation is derived from an expression's parts, as PostgreSQL does: one that COLLATE names
//! wins over a column's, and two that contradict each other are an error as soon as an operation
//! needs to know. Where texts are sorted by a locale's rules, keys replace them
//! ([`types::text::collation`]); by code points, nothing changes.
//!
//! The database's collation is deterministic, so it is put in only where order or case depends on
//! it ([`Derivation::in_database`]). Equality stays a comparison of bare values, which keys serve.

use std::sync::Arc;

use common::collations::{Collation, CollationDefinition, DEFAULT, has_texts, of_names};
use common::datum::Datum;
use common::sqlstate::SqlState;
use common::types::{Scalar, SqlType};
use datafusion::arrow::array::{Array, AsArray, BinaryBuilder};
use datafusion::common::ScalarValue;
use datafusion::error::Result as DataFusionResult;
use datafusion::logical_expr::{ColumnarValue, Expr, ScalarFunctionArgs, lit};
use types::error::ValueError;
use types::text::collation::{Rules, text_of_key};

use crate::context::SessionSettings;
use crate::definition::{Args, Definition, columns, fail, row, text};
use crate::error::{FunctionError, Result, internal, raise};
use crate::family::Family;
use crate::kernels::on_array;
use crate::literals::{literal, null};
use crate::typed_expr::TypedExpr;

/// How an expression came to its collation.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Derivation {
    /// The database's; also of types that have none.
    #[default]
    Default,
    /// A column's, or that of a type's own.
    Implicit(Collation),
    /// COLLATE names it.
    Explicit(Collation),
    /// Two columns contradict each other.
    Conflict(Collation, Collation),
}

impl Derivation {
    /// The collation of a type's values when nothing else determines it.
    pub(crate) fn of_type(ty: SqlType) -> Self {
        let of_domain = ty.domain_collation();
        of_domain
            .or_else(|| (ty.scalar == Scalar::Name).then(of_names))
            .map_or(Self::Default, Self::Implicit)
    }

    /// What both together have; 42P21 for two that COLLATE names.
    fn with(self, other: Self) -> Result<Self> {
        Ok(match (self, other) {
            (Self::Explicit(one), Self::Explicit(two)) if one != two => {
                let (one, two) = (&one.definition().name, &two.definition().name);
                let message = format!(
                    "collation mismatch between explicit collations \"{one}\" and \"{two}\""
                );
                return Err(FunctionError::WrongUse {
                    sqlstate: SqlState::COLLATION_MISMATCH,
                    message,
                });
            }
            (explicit @ Self::Explicit(_), _) | (_, explicit @ Self::Explicit(_)) => explicit,
            (Self::Default, other) | (other, Self::Default) => other,
            (Self::Implicit(one), Self::Implicit(two)) if one != two => Self::Conflict(one, two),
            (conflict @ Self::Conflict(..), _) | (_, conflict) => conflict,
        })
    }

    /// As a column has it that is made of the expression.
    pub fn of_column(self) -> Self {
        if let Self::Explicit(collation) = self { Self::Implicit(collation) } else { self }
    }

    /// The collation, if it is another than the database's.
    pub fn collation(self) -> Option<Collation> {
        match self {
            Self::Implicit(collation) | Self::Explicit(collation) => Some(collation),
            Self::Default | Self::Conflict(..) => None,
        }
    }

    /// What a column has that two queries fill; 42P21 when they contradict each other, unless
    /// `may_conflict`.
    pub fn in_one_column(self, other: Self, may_conflict: bool) -> Result<Self> {
        match self.with(other)? {
            Self::Conflict(one, two) if !may_conflict => {
                let (one, two) = (&one.definition().name, &two.definition().name);
                Err(FunctionError::Value(ValueError::Other {
                    sqlstate: SqlState::COLLATION_MISMATCH,
                    message: format!(
                        "collation mismatch between implicit collations \"{one}\" and \"{two}\""
                    ),
                    detail: None,
                    hint: Some(
                        "You can choose the collation by applying the COLLATE clause to one or \
                         both expressions."
                            .to_owned(),
                    ),
                }))
            }
            together => Ok(together.of_column()),
        }
    }

    /// What sorts values of a type: the database's collation, if no other was derived.
    #[must_use]
    pub fn in_database(self, ty: SqlType, settings: &SessionSettings) -> Self {
        let is_default = self == Self::Default
            || self.collation().is_some_and(|own| own.definition().oid == DEFAULT);
        settings
            .types
            .default_collation
            .filter(|_| is_default && has_texts(ty))
            .map_or(self, Self::Implicit)
    }

    /// What a function or operator works with, if this is derived from its arguments.
    pub(crate) fn for_call(
        self,
        name: &str,
        args: &[TypedExpr],
        settings: &SessionSettings,
    ) -> Self {
        let (Some(default), Some(first)) = (settings.types.default_collation, args.first()) else {
            return self;
        };
        let depends = match name {
            "<" | "<=" | ">" | ">=" | "width_bucket" => true,
            "lower" | "upper" | "initcap" | "~~*" | "!~~*" => default.definition().has_own_case(),
            _ if name.contains("pattern") => false,
            _ => ["cmp", "_larger", "_smaller"].iter().any(|end| name.ends_with(end)),
        };
        if depends { self.in_database(first.ty, settings) } else { self }
    }

    /// Whether different texts may be equal.
    pub fn is_loose(self) -> bool {
        self.rules().is_some_and(|rules| !rules.is_deterministic)
    }

    /// The definition, if texts are sorted by a locale's rules.
    pub fn rules(self) -> Option<&'static CollationDefinition> {
        self.collation().map(Collation::definition).filter(|definition| definition.locale.is_some())
    }
}

/// Whether values of a type have a collation.
pub fn is_collatable(ty: SqlType) -> bool {
    matches!(
        ty.scalar,
        Scalar::Text
            | Scalar::Varchar
            | Scalar::Bpchar
            | Scalar::Citext
            | Scalar::Name
            | Scalar::Unknown
    )
}

/// `expr COLLATE collation`.
pub fn collate(expr: TypedExpr, collation: Collation) -> Result<TypedExpr> {
    if !is_collatable(expr.ty) {
        return Err(FunctionError::NotCollatable(expr.ty));
    }
    Ok(TypedExpr { collation: Derivation::Explicit(collation), ..expr })
}

/// The collation that several expressions have together.
pub fn common_collation<'a>(exprs: impl IntoIterator<Item = &'a TypedExpr>) -> Result<Derivation> {
    exprs.into_iter().try_fold(Derivation::Default, |all, expr| all.with(expr.collation))
}

/// The collation under which a function is called; an error when it has to know and cannot, and for
/// what cannot work where different texts are equal.
pub(crate) fn of_call(name: &str, args: &[TypedExpr]) -> Result<Derivation> {
    let derivation = common_collation(args)?;
    let is_conflict = matches!(derivation, Derivation::Conflict(..));
    if !derivation.is_loose() && !is_conflict || !args.iter().any(|arg| is_collatable(arg.ty)) {
        return Ok(derivation);
    }
    let (conflict, refused) = match name {
        "=" | "<>" | "<" | "<=" | ">" | ">=" => ("string comparison", None),
        "~~" | "!~~" => ("LIKE", Some("LIKE")),
        "~~*" | "!~~*" => ("ILIKE", Some("ILIKE")),
        "~" | "!~" | "~*" | "!~*" => ("regular expression", Some("regular expressions")),
        "lower" => ("lower() function", None),
        "upper" => ("upper() function", None),
        "initcap" => ("initcap() function", None),
        "position"
        | "strpos"
        | "replace"
        | "split_part"
        | "starts_with"
        | "^@"
        | "string_to_array"
        | "set_of_string_to_table" => ("string comparison", Some("substring searches")),
        _ if name.starts_with("regexp_") => ("regular expression", Some("regular expressions")),
        _ => return Ok(derivation),
    };
    let other = |sqlstate, message, hint| {
        Err(FunctionError::Value(ValueError::Other { sqlstate, message, detail: None, hint }))
    };
    match refused {
        _ if is_conflict => other(
            SqlState::INDETERMINATE_COLLATION,
            format!("could not determine which collation to use for {conflict}"),
            Some("Use the COLLATE clause to set the collation explicitly.".to_owned()),
        ),
        Some(what) => other(
            SqlState::FEATURE_NOT_SUPPORTED,
            format!("nondeterministic collations are not supported for {what}"),
            None,
        ),
        None => Ok(derivation),
    }
}

/// `lower`, `upper` and `initcap` in the language of a locale.
pub(crate) fn in_language(
    name: &str,
    derivation: Derivation,
    args: &[TypedExpr],
) -> Option<TypedExpr> {
    let (rules, [arg]) = (derivation.rules().filter(|rules| rules.has_own_case())?, args) else {
        return None;
    };
    let key = match name {
        "lower" => "lower_of(text,text) text",
        "upper" => "upper_of(text,text) text",
        "initcap" => "title_of(text,text) text",
        _ => return None,
    };
    Some(by_rules(key, arg, rules, Scalar::Text))
}

static FAMILY: Family = Family::new(definitions);

pub(crate) fn definitions() -> Vec<Definition> {
    vec![
        columns("collation_class(text,text) bytea", |_, args| keys(args, Rules::write_class))
            .hidden(),
        columns("collation_key(text,text) bytea", |_, args| keys(args, Rules::write_key)).hidden(),
        row("text_of_key(bytea) text", |a| match text_of_key(a.bytes(0)?) {
            Some(found) => text(found),
            None => fail(SqlState::INTERNAL_ERROR, "a key has no text"),
        })
        .hidden(),
        row("lower_of(text,text) text", |a| text(rules_of(a)?.lower(a.text(0)?))).hidden(),
        row("upper_of(text,text) text", |a| text(rules_of(a)?.upper(a.text(0)?))).hidden(),
        row("title_of(text,text) text", |a| text(rules_of(a)?.title(a.text(0)?))).hidden(),
    ]
}

fn rules_of(args: &Args<'_>) -> Result<Arc<Rules>, ValueError> {
    Rules::of(args.text(1)?)
}

fn by_rules(key: &str, arg: &TypedExpr, rules: &CollationDefinition, result: Scalar) -> TypedExpr {
    let types: Vec<SqlType> = vec![Scalar::Text.into(); 2];
    let locale = lit(rules.locale.clone().unwrap_or_default());
    let expr = FAMILY.call(key, types, result.into(), vec![arg.expr.clone(), locale]);
    crate::literals::fold(TypedExpr::new(expr, result))
}

/// What a text is compared by; the same for all texts that a collation which is not deterministic
/// holds for equal.
pub(crate) fn compared(text: &TypedExpr, rules: &CollationDefinition) -> TypedExpr {
    let key = if rules.is_deterministic {
        "collation_key(text,text) bytea"
    } else {
        "collation_class(text,text) bytea"
    };
    by_rules(key, text, rules, Scalar::Bytea)
}

/// A key that sorts as a text does, and contains the text; see [`text_of`].
pub(crate) fn extreme_key(text: &TypedExpr, rules: &CollationDefinition) -> TypedExpr {
    by_rules("collation_key(text,text) bytea", text, rules, Scalar::Bytea)
}

/// The text in a key of [`extreme_key`].
pub(crate) fn text_of(key: Expr) -> Expr {
    FAMILY.call(
        "text_of_key(bytea) text",
        vec![Scalar::Bytea.into()],
        Scalar::Text.into(),
        vec![key],
    )
}

fn keys(
    args: &ScalarFunctionArgs,
    write: fn(&Rules, &str, &mut Vec<u8>),
) -> DataFusionResult<ColumnarValue> {
    let [texts, ColumnarValue::Scalar(ScalarValue::Utf8(Some(locale)))] = args.args.as_slice()
    else {
        return Err(internal("a collation's key has a text and a locale"));
    };
    let rules = Rules::of(locale).map_err(raise)?;
    on_array(texts, |array| {
        let texts = array.as_string::<i32>();
        let mut builder = BinaryBuilder::with_capacity(texts.len(), 3 * texts.value_data().len());
        let mut key = Vec::new();
        for text in texts {
            key.clear();
            builder.append_option(text.map(|text| {
                write(&rules, text, &mut key);
                &key
            }));
        }
        Ok(Arc::new(builder.finish()))
    })
}

/// The collation as `pg_collation_for` names it.
pub(crate) fn name_of(arg: &TypedExpr) -> Result<TypedExpr> {
    if arg.is_unknown() && arg.collation == Derivation::Default
        || matches!(arg.collation, Derivation::Conflict(..))
    {
        return Ok(null(Scalar::Text.into()));
    }
    if !is_collatable(arg.ty) {
        return Err(FunctionError::NotCollatable(arg.ty));
    }
    let name =
        arg.collation.collation().map_or("default", |collation| &collation.definition().name);
    Ok(literal(&Datum::Text(types::text::quoting::quote_ident(name)), Scalar::Text.into()))
}
