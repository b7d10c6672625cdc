//! Fail points: named steps at which a test can end a process, as a crash would, or make it lose a
//! write.
//!
//! `PARTITA_FAIL_POINT=name` causes the fault when the process first reaches that step, `name:3`
//! the third time. A release never calls [`arm_from_environment`], and so ignores the variable.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicU32, Ordering};

static ARMED: OnceLock<Armed> = OnceLock::new();

struct Armed {
    name: String,
    /// How often it may still be passed.
    left: AtomicU32,
}

/// Arms the fail point that `PARTITA_FAIL_POINT` names, if any.
pub fn arm_from_environment() {
    let Ok(text) = std::env::var("PARTITA_FAIL_POINT") else { return };
    let (name, count) = text.split_once(':').unwrap_or((&text, "1"));
    if let Ok(count) = count.parse() {
        ARMED.get_or_init(|| Armed { name: name.to_owned(), left: AtomicU32::new(count) });
    }
}

/// Whether the fault of that name is to happen now.
pub fn is_due(name: &str) -> bool {
    ARMED
        .get()
        .is_some_and(|armed| armed.name == name && armed.left.fetch_sub(1, Ordering::SeqCst) == 1)
}

/// Ends the process at once, without any cleanup, if this fail point is due.
pub fn reached(name: &str) {
    if is_due(name) {
        tracing::error!(name, "a fail point ends the process");
        std::process::abort();
    }
}
