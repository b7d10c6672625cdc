//! What the session notifies and listens to.

use super::catalog_information::ask_catalog;
use crate::definition::{Definition, row};

pub(crate) fn definitions() -> Vec<Definition> {
    vec![
        row("pg_notify(text,text) void", ask_catalog).nullable().volatile(),
        row("set_of_pg_listening_channels() text[]", ask_catalog).stable(),
        row("pg_notification_queue_usage() float8", ask_catalog).volatile(),
    ]
}
