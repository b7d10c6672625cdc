//! Node identity and catalog position: a call or a directory that ends up at the wrong node is
//! refused.
//!
//! | mistake | noticed by |
//! | --- | --- |
//! | a node or directory of another cluster; a catalog that came back empty | [`ClusterId`], in every call and in each worker's directory |
//! | another node at a known address | the addressee of every call |
//! | another directory for a known worker | [`NodeId`] |
//! | an old copy of a worker's directory | the log position that the worker reported last |
//! | an old copy of the catalog | [`CatalogPosition`] |

use std::fmt;
use std::sync::{Arc, OnceLock};

use common::ids::CatalogVersion;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

macro_rules! random_id {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        #[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
        pub struct $name(pub u128);

        impl $name {
            /// One that nobody else has.
            pub fn random() -> Self {
                Self(Uuid::new_v4().as_u128())
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                Uuid::from_u128(self.0).fmt(f)
            }
        }
    };
}

random_id! {
    /// A cluster. It is chosen when the catalog is created.
    ClusterId
}
random_id! {
    /// A worker's data directory. It is chosen when the directory is created.
    NodeId
}
random_id! {
    /// One run of a node, from a start to the next.
    RunId
}

/// A point in the catalog's history. The version alone would not do: a catalog that was restored
/// from a copy uses its numbers again.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct CatalogPosition {
    /// The run of the catalog that published the version.
    pub run: RunId,
    pub version: CatalogVersion,
}

impl ClusterId {
    /// What PostgreSQL's clients know the cluster by: a positive `bigint`.
    pub fn system_identifier(self) -> i64 {
        (self.0 >> 65) as i64
    }
}

/// A node's membership of a cluster. Clones share it.
#[derive(Clone, Debug, Default)]
pub struct Membership(Arc<OnceLock<ClusterId>>);

impl Membership {
    /// The cluster; `None` until the node has joined one.
    pub fn cluster(&self) -> Option<ClusterId> {
        self.0.get().copied()
    }

    /// Joins a cluster for good, unless the node belongs to one; returns the one that it belongs
    /// to.
    pub fn join(&self, cluster: ClusterId) -> ClusterId {
        *self.0.get_or_init(|| cluster)
    }
}
