//! The group's part of the change stream ([`rpc::stream_api`]).
//!
//! Writers put their notes into the log. The capture reads the log, and stores the committed ones
//! under [`common::ids::RelationId::STREAM`] by commit timestamp. They are replicated like rows, so
//! a slow consumer holds back neither the log nor old versions, and a new leader goes on from the
//! saved position. Storing a piece twice does no harm. Pieces stay in the group that took them,
//! wherever its rows move.
//!
//! | module | contents |
//! | --- | --- |
//! | [`state`] | what is saved, and how far the log is read |
//! | `steps` | takes notes from writers, and moves them from the log into the stream |
//! | `pieces` | reads and weighs the stored pieces |
//! | [`tending`] | saves, trims, gives up the oldest slot, and ends the capture |

mod pieces;
pub(crate) mod state;
mod steps;
pub(crate) mod tending;
