//! Secondary indexes.
//!
//! [`entries`] computes a row's index entries. Local indexes are maintained with each write
//! ([`crate::txn::writes`]); `crate::build` fills a new one.
//!
//! An asynchronous global index is maintained by *feeds*. Each worker that owns rows of the table
//! reads its own log, and sends the changes to the workers that own the entries. A failing feed
//! retains at most four log segments; after that, its entries are rebuilt from a snapshot.
//!
//! | side | state | operations |
//! | --- | --- | --- |
//! | owner of the rows | [`feed_progress`] | [`feed_source`] runs the feed, [`feed_log`] reads the log, [`feed_send`] sends, [`feed_lag`] reports the lag |
//! | owner of the entries | [`watermarks`] | [`feed_target`] applies the changes and answers freshness checks |
//!
//! `feed_tail` gives readers the entries that are not delivered yet ([`tails`]), so that they need
//! not wait. [`feed_handover`] keeps both sides right when rows or entries move to another group.

pub(crate) mod entries;
pub(crate) mod feed_handover;
pub(crate) mod feed_lag;
pub(crate) mod feed_log;
pub(crate) mod feed_progress;
pub(crate) mod feed_send;
pub(crate) mod feed_source;
mod feed_tail;
pub(crate) mod feed_target;
pub(crate) mod tails;
pub(crate) mod watermarks;
