//! The kinds of relation that statements name.

/// The kinds of relation.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ObjectKind {
    Table,
    Index,
    Sequence,
    View,
    MaterializedView,
}

impl ObjectKind {
    pub(crate) const KEYWORDS: [(&str, Self); 5] = [
        ("table", Self::Table),
        ("index", Self::Index),
        ("sequence", Self::Sequence),
        ("view", Self::View),
        ("materialized view", Self::MaterializedView),
    ];

    /// As SQL writes it.
    pub fn keyword(self) -> &'static str {
        match self {
            Self::Table => "TABLE",
            Self::Index => "INDEX",
            Self::Sequence => "SEQUENCE",
            Self::View => "VIEW",
            Self::MaterializedView => "MATERIALIZED VIEW",
        }
    }
}
