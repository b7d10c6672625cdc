//! Named places at which a test can end a process, as a crash would, or make it lose a write.
//!
//! `PARTITA_FAIL_POINT=name` causes the fault when it gets to that place first, `name:3` the third
//! time. Only builds with debug assertions look at it.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicU32, Ordering};

struct Armed {
    name: String,
    /// How often it may still be passed.
    left: AtomicU32,
}

impl Armed {
    fn from_environment() -> Option<Self> {
        let text = std::env::var("PARTITA_FAIL_POINT").ok()?;
        let (name, count) = text.split_once(':').unwrap_or((&text, "1"));
        Some(Self { name: name.to_owned(), left: AtomicU32::new(count.parse().ok()?) })
    }
}

/// Whether the fault of that name is to happen now.
pub fn is_due(name: &str) -> bool {
    static ARMED: OnceLock<Option<Armed>> = OnceLock::new();
    let is_due =
        |armed: &Armed| armed.name == name && armed.left.fetch_sub(1, Ordering::SeqCst) == 1;
    cfg!(debug_assertions)
        && ARMED.get_or_init(Armed::from_environment).as_ref().is_some_and(is_due)
}

/// Ends the process at once, without a word to anybody, if this is the place to.
pub fn reached(name: &str) {
    if is_due(name) {
        tracing::error!(name, "a fail point ends the process");
        std::process::abort();
    }
}
