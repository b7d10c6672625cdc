//! The settings that names and constants are read with: the session's for the statement's own text,
//! others for the definitions that it uses.

use std::cell::{Cell, OnceCell};
use std::ops::Deref;

use functions::context::SessionSettings;

use crate::context::Compiler;

/// The settings of what is being compiled now.
pub(crate) struct ActiveSettings<'a> {
    given: &'a SessionSettings,
    of_definitions: OnceCell<SessionSettings>,
    /// How many definitions are being read, each inside of the one before.
    depth: Cell<usize>,
}

impl<'a> ActiveSettings<'a> {
    pub(crate) fn new(given: &'a SessionSettings) -> Self {
        Self { given, of_definitions: OnceCell::new(), depth: Cell::new(0) }
    }
}

impl Deref for ActiveSettings<'_> {
    type Target = SessionSettings;

    fn deref(&self) -> &SessionSettings {
        match self.depth.get() {
            0 => self.given,
            _ => self.of_definitions.get_or_init(|| self.given.for_definition()),
        }
    }
}

impl Compiler<'_> {
    /// Compiles a stored definition.
    pub(crate) fn in_definition<T>(&self, bind: impl FnOnce() -> T) -> T {
        self.settings.depth.set(self.settings.depth.get() + 1);
        let bound = bind();
        self.settings.depth.set(self.settings.depth.get() - 1);
        bound
    }
}
