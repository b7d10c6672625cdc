//! Collations: which order texts have, and which texts are equal.
//!
//! The order of `C` and its like is by code points, which is how keys are stored. A collation with
//! a locale sorts by that locale's rules; `types::text::collation` knows these. The locales of an
//! operating system, such as `en_US.UTF-8`, are mapped to ICU's, so that all nodes sort alike.

use std::collections::HashMap;
use std::hash::Hash;
use std::sync::LazyLock;

use serde::{Deserialize, Serialize};

use crate::ids::Oid;
use crate::interned::{Definition, Fnv, Interned, Pool};
use crate::types::{Scalar, SqlType};

/// The oid of the first locale's collation in [`built_in`]; the others follow.
const FIRST_LOCALE_OID: u32 = 12342;
/// `pg_catalog`, where the collations are that the server is born with.
const PG_CATALOG: Oid = Oid(11);
/// The collation `default`, which stands for the database's.
pub const DEFAULT: Oid = Oid(100);
/// The collation `pg_c_utf8`.
pub const C_UTF8: Oid = Oid(811);

/// The oid of the first collation of [`SYSTEM_LOCALES`].
const FIRST_SYSTEM_OID: u32 = 15000;

/// Identifies the sort keys that this build computes. Indexes store such keys, so it must rise with
/// every update of ICU's code or data that changes one.
pub const COLLATOR_VERSION: u32 = 1;

const ICU_LOCALES: &str = include_str!("collations/icu_locales.txt");
/// Those that have built-in collations. Positions are oids, so new ones go to the end.
const SYSTEM_LOCALES: &str = "en_US en_GB en_AU en_CA en_IE en_IN en_NZ bg_BG ca_ES cs_CZ da_DK \
    de_AT de_CH de_DE el_GR es_AR es_ES es_MX et_EE fi_FI fr_BE fr_CA fr_CH fr_FR he_IL hr_HR \
    hu_HU id_ID it_IT ja_JP ko_KR lt_LT lv_LV nb_NO nl_BE nl_NL pl_PL pt_BR pt_PT ro_RO ru_RU \
    sk_SK sl_SI sv_SE th_TH tr_TR uk_UA vi_VN zh_CN zh_TW";

/// A definition.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub struct CollationDefinition {
    pub oid: Oid,
    pub schema: Oid,
    pub name: String,
    /// The language tag by whose rules texts are sorted; `None` for the order of code points.
    pub locale: Option<String>,
    /// Whether only texts of the same bytes are equal.
    pub is_deterministic: bool,
    /// Whether only `A` to `Z` are letters, as in `C`.
    #[serde(default)]
    pub is_ascii: bool,
    /// The operating system's name for `locale`, if the provider is `libc`. Names of functions
    /// contain the serialised definition, so it takes no room when there is none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub system_locale: Option<String>,
}

impl CollationDefinition {
    /// The collation of a database with these locales; `None` for the order of code points.
    pub fn of_database(collate: &str, icu_locale: Option<&str>) -> Option<Self> {
        Some(Self {
            oid: DEFAULT,
            schema: PG_CATALOG,
            name: "default".to_owned(),
            locale: Some(icu_locale.map(str::to_owned).or_else(|| system_tag(collate))?),
            is_deterministic: true,
            is_ascii: false,
            system_locale: icu_locale.is_none().then(|| collate.to_owned()),
        })
    }

    /// Whether upper and lower case follow its language. An operating system maps letter by letter,
    /// and alike in all languages but those with a dotless i.
    pub fn has_own_case(&self) -> bool {
        self.system_locale
            .as_ref()
            .is_none_or(|name| name.starts_with("tr_") || name.starts_with("az_"))
    }

    /// Whether the comparison of texts for equality is one of bytes.
    pub fn compares_bytes(&self) -> bool {
        self.locale.is_none() || self.is_deterministic
    }
}

/// An interned definition.
pub type Collation = Interned<CollationDefinition>;

impl Definition for CollationDefinition {
    fn oids(&self) -> (Oid, Oid) {
        (self.oid, self.oid)
    }

    fn display_name(&self) -> &str {
        &self.name
    }

    fn hash_all(&self, hasher: &mut Fnv) {
        self.hash(hasher);
    }

    fn is_same(&self, other: &Self) -> bool {
        self == other
    }

    fn pool() -> &'static Pool<Self> {
        static POOL: LazyLock<Pool<CollationDefinition>> = LazyLock::new(Pool::default);
        &POOL
    }
}

struct BuiltIn {
    all: Vec<Collation>,
    by_name: HashMap<&'static str, Collation>,
}

static BUILT_IN: LazyLock<BuiltIn> = LazyLock::new(|| {
    let by_bytes =
        [(100, "default"), (950, "C"), (951, "POSIX"), (12340, "ucs_basic"), (12341, "C.utf8")];
    let by_bytes = by_bytes.into_iter().map(|(oid, name)| (oid, name.to_owned(), None));
    let locales = ICU_LOCALES.split_whitespace();
    let by_rules = (FIRST_LOCALE_OID..)
        .zip(locales)
        .map(|(oid, tag)| (oid, format!("{tag}-x-icu"), Some(tag.to_owned())));
    let define = |(oid, name, locale): (u32, String, _)| {
        let is_ascii = matches!(name.as_str(), "C" | "POSIX" | "ucs_basic");
        Collation::intern(CollationDefinition {
            oid: Oid(oid),
            schema: PG_CATALOG,
            locale,
            is_deterministic: true,
            is_ascii,
            system_locale: (oid >= FIRST_SYSTEM_OID)
                .then(|| format!("{}.utf8", name.trim_end_matches(".utf8"))),
            name,
        })
    };
    let names = SYSTEM_LOCALES
        .split_whitespace()
        .flat_map(|name| [name.to_owned(), format!("{name}.utf8")]);
    let of_system =
        (FIRST_SYSTEM_OID..).zip(names).map(|(oid, name)| (oid, name.clone(), system_tag(&name)));
    let all: Vec<Collation> = by_bytes
        .chain(by_rules)
        .chain(of_system)
        .chain([(C_UTF8.0, "pg_c_utf8".to_owned(), None)])
        .map(define)
        .collect();
    let by_name =
        all.iter().map(|collation| (collation.definition().name.as_str(), *collation)).collect();
    BuiltIn { all, by_name }
});

/// The collations that the server is born with.
pub fn built_in() -> &'static [Collation] {
    &BUILT_IN.all
}

/// One of them by name.
pub fn built_in_named(name: &str) -> Option<Collation> {
    BUILT_IN.by_name.get(name).copied()
}

/// What a name without a schema means, given the user-defined collation of that name in the search
/// path. That one precedes an operating system's locale and `pg_c_utf8`, for which it may have
/// been a substitute.
pub fn unqualified(name: &str, user_defined: Option<Collation>) -> Option<Collation> {
    user_defined.filter(|_| may_be_user_defined(name)).or_else(|| built_in_named(name))
}

/// Whether a user-defined collation in the search path would be meant by this name.
pub fn may_be_user_defined(name: &str) -> bool {
    built_in_named(name)
        .map(Collation::definition)
        .is_none_or(|it| it.system_locale.is_some() || it.oid == C_UTF8)
}

/// An operating system's locale without its encoding; `None` if it names another than UTF-8.
fn without_encoding(name: &str) -> Option<&str> {
    let (bare, encoding) = name.split_once('.').unwrap_or((name, "utf8"));
    encoding.replace('-', "").eq_ignore_ascii_case("utf8").then_some(bare)
}

/// Whether there is an operating system's locale of this name.
pub fn is_system_locale(name: &str) -> bool {
    name == "POSIX" || without_encoding(name) == Some("C") || system_tag(name).is_some()
}

/// The language tag for a name such as `en_US.UTF-8`. As in glibc, spaces, punctuation and symbols
/// only decide between texts that are otherwise equal.
pub fn system_tag(name: &str) -> Option<String> {
    let (language, region) = without_encoding(name)?.split_once('_')?;
    let is_it = |tag: &str| {
        let mut parts = tag.split('-');
        (parts.next(), parts.next_back()) == (Some(language), Some(region))
    };
    ICU_LOCALES
        .split_whitespace()
        .any(is_it)
        .then(|| format!("{language}-{region}-u-ka-shifted-kv-symbol"))
}

/// The collation that sorts a column or field of a type, given its own and the database's.
pub fn in_effect(
    own: Option<Collation>,
    ty: SqlType,
    of_database: Option<Collation>,
) -> Option<Collation> {
    match own {
        Some(own) if own.definition().oid != DEFAULT => Some(own),
        None if ty.scalar == Scalar::Name => None,
        _ => of_database.filter(|_| has_texts(ty)),
    }
}

/// Whether the order of a type's values depends on that of texts.
pub fn has_texts(ty: SqlType) -> bool {
    use Scalar::{Bpchar, Citext, Jsonb, Name, Text, Unknown, Varchar};
    match ty.scalar {
        Text | Varchar | Bpchar | Citext | Name | Unknown | Jsonb => true,
        Scalar::Array(of) => has_texts(of.definition().base),
        other => other.is_row(),
    }
}

/// Whether a field of a composite type has a nondeterministic collation, at any depth. Equal values
/// may then differ in their bytes.
pub fn has_loose_field(ty: SqlType) -> bool {
    match ty.scalar {
        Scalar::Array(of) => has_loose_field(of.definition().base),
        Scalar::Row(of) => of.definition().visible().any(|(_, field)| {
            field.collation.is_some_and(|own| !own.definition().compares_bytes())
                || has_loose_field(field.ty)
        }),
        _ => false,
    }
}

/// The collation that the type name has.
pub fn of_names() -> Collation {
    static C: LazyLock<Collation> = LazyLock::new(|| BUILT_IN.all[1]);
    *C
}

/// A citext as it is compared, and as keys store it.
pub fn folded(text: &str) -> String {
    if text.is_ascii() {
        text.to_ascii_lowercase()
    } else {
        text.chars().map(crate::unicode::lower).collect()
    }
}
