//! Expressions of a statement that changes settings while it runs.

use functions::evaluation::live_settings::{self, Readers};
use functions::typed_expr::TypedExpr;
use tree::Expr as Tree;

use crate::context::Compiler;
use crate::context::environment::Environment;
use crate::error::Result;

impl Compiler<'_> {
    /// Notes the calls of `set_config` in a value.
    pub(crate) fn note_changed_settings(&self, value: &TypedExpr) {
        let affected = live_settings::affected_by(&value.expr);
        self.live_readers.set(self.live_readers.get().max(affected));
    }

    /// Makes the calls [live](live_settings) that must see such changes.
    ///
    /// A live call cannot be the key of a lookup. So conditions get live calls only of
    /// `current_setting`, and only in a statement that calls `set_config` itself.
    pub(super) fn with_changed_settings(
        &self,
        tree: &Tree,
        value: TypedExpr,
        env: &Environment<'_>,
    ) -> Result<TypedExpr> {
        if tree.as_call().is_some() {
            self.note_changed_settings(&value);
        }
        let is_output = || env.collected.is_some() && self.securing.borrow().is_empty();
        let readers = match self.live_readers.get() {
            Some(readers) if is_output() => readers,
            Some(_) => Readers::CurrentSetting,
            None if self.calls_routines.get() && is_output() => Readers::CurrentSetting,
            None => return Ok(value),
        };
        Ok(TypedExpr { expr: live_settings::made_live(value.expr, readers)?, ..value })
    }
}
