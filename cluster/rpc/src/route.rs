//! Routes: the way to the current leader of a group ([`group`]) or of the catalog ([`catalog`]).
//!
//! A route remembers the replica that led last. When that one refuses a call, cannot be reached, or
//! is slow to answer, [`leaders`] asks all replicas at once, and the first to say that it leads is
//! called from then on. A call that was not carried out is always sent again. One whose answer was
//! lost is sent again only if that is harmless ([`attempts`]). Requests for timestamps share their
//! calls ([`oracle`]).
//!
//! A group that was never replicated has nobody else to ask, so its errors are passed on at once.

mod attempts;
mod catalog;
mod group;
mod leaders;
mod oracle;

pub use catalog::CatalogRoute;
pub use group::GroupRoute;
pub use leaders::{LEADER_WAIT, Locality, Member, leader_changes};
