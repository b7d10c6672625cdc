//! The releases of PostgreSQL that a session can see.

use serde::{Deserialize, Serialize};

/// The value of `partita.postgres_version`. It selects only what conflicts between releases, such
/// as the columns of the system catalogs.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default, Serialize, Deserialize)]
pub enum PostgresVersion {
    #[default]
    V15,
    V18,
}

impl PostgresVersion {
    /// The version with this major number.
    pub fn named(major: &str) -> Option<Self> {
        [Self::V15, Self::V18].into_iter().find(|version| version.major() == major)
    }

    /// Its major number.
    pub const fn major(self) -> &'static str {
        match self {
            Self::V15 => "15",
            Self::V18 => "18",
        }
    }

    /// `server_version`: PostgreSQL's number, by which clients choose features, and then ours.
    pub const fn server_version(self) -> &'static str {
        match self {
            Self::V15 => "15.18 (Partita 0.1)",
            Self::V18 => "18.6 (Partita 0.1)",
        }
    }

    /// `server_version_num`.
    pub const fn number(self) -> u32 {
        match self {
            Self::V15 => 150_018,
            Self::V18 => 180_006,
        }
    }
}
