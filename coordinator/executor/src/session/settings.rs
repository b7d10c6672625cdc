//! A session's settings as its statements see and change them.

use std::sync::Arc;

use batch::row_expression::execution_props;
use common::error::Report;
use common::ids::Oid;
use datafusion::config::ConfigOptions;
use functions::context::SessionSettings;
use schema::isolation::Modes;
use schema::privileges::refused_call;
use schema::schema_view::SchemaView;
use schema::settings::{Revision, Settings};
use schema::target_table::TargetTable;
use types::format_settings::FormatSettings;

use super::SetByFunction;
use crate::session::{SessionState, definer};
use crate::transaction_control;

/// See [`SessionState::clock_options`].
#[derive(Default)]
pub(super) struct ClockOptions(Option<Basis>, Arc<ConfigOptions>);

/// What [`SessionState::expression_settings`] depends on, besides the running statement.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Basis {
    revision: Revision,
    role: Oid,
    catalog: u64,
    has_temporary_schema: bool,
    new_labels: usize,
}

impl SessionState {
    /// How texts of values are read: `now` and `today` are of the transaction's time.
    pub fn input_format(&self) -> FormatSettings {
        let transaction_micros = self.transaction.began_micros().unwrap_or_else(|| self.asked_at());
        FormatSettings { transaction_micros, ..*self.settings.format() }
    }

    /// The `xmin` for the rows of the running transaction.
    pub(crate) fn transaction_stamp(&self) -> u32 {
        let began = self.transaction.began_micros().unwrap_or_else(|| self.asked_at());
        // Sessions that begin at one moment differ.
        common::row::xmin_at(
            began
                .cast_unsigned()
                .wrapping_mul(4_099)
                .wrapping_add(self.connected.pid.unsigned_abs().into()),
        )
    }

    /// When the transaction began, and when the statement did.
    fn moments(&self) -> (i64, i64) {
        let asked = self.asked_at();
        let transaction_micros = self.transaction.began_micros().unwrap_or(asked);
        // A block begins when its first statement runs, a little after the client has asked.
        (transaction_micros, asked.max(transaction_micros))
    }

    /// The settings that expressions read, for a statement that begins now.
    pub fn expression_settings(&self) -> SessionSettings {
        let view = self.view();
        let defined = (view.types(self.settings.version()), view.routines());
        let (transaction_micros, now) = self.moments();
        let mut settings =
            self.settings.for_expressions(self.connected.pid, transaction_micros, now, defined);
        (settings.search_path, settings.barred_schemas) =
            view.open_schemas(self.role(), &settings.search_path);
        (settings.stamp, settings.trigger_depth) = (self.statement.stamp, self.calls.trigger_depth);
        settings.temporary_schema.clone_from(&self.temporary_schema);
        if !self.new_labels.is_empty() {
            settings.new_labels = self.new_labels.as_slice().into();
        }
        settings
    }

    /// What functions find that [read only the clock](batch::row_expression::reads_catalog) and the
    /// settings. The options are large, so the session uses one set of them again and again.
    pub(crate) fn clock_options(&self, view: &SchemaView) -> Arc<ConfigOptions> {
        let basis = Basis {
            revision: self.settings.revision(),
            role: self.role(),
            catalog: view.state().stamp(),
            has_temporary_schema: self.temporary_schema.is_some(),
            new_labels: self.new_labels.len(),
        };
        let mut kept = self.clock_options.lock();
        let ClockOptions(known, options) = kept.get_or_insert_default();
        let (is_same, extensions) =
            (known.replace(basis) == Some(basis), &mut Arc::make_mut(options).extensions);
        match extensions.get_mut::<SessionSettings>().filter(|_| is_same) {
            Some(own) => {
                (own.transaction_micros, own.statement_micros) = self.moments();
                own.format.transaction_micros = own.transaction_micros;
                (own.stamp, own.trigger_depth) = (self.statement.stamp, self.calls.trigger_depth);
            }
            None => extensions.insert(self.expression_settings()),
        }
        Arc::clone(options)
    }

    /// The same for the constraints of a table, if they need them.
    pub(crate) fn check_options(&self, target: &TargetTable) -> Option<Arc<ConfigOptions>> {
        if target.looks_up_settings() {
            // The catalog also answers other functions, which must not be revoked ones.
            let (view, checks) = (self.view(), target.checks.iter().map(|check| &check.bound));
            if refused_call(view.state(), self.role(), checks).is_none() {
                let lookup = Some(self.catalog_lookup(&view));
                return execution_props(&self.expression_settings(), lookup).config_options;
            }
        }
        target.reads_session().then(|| self.clock_options(&self.view()))
    }

    /// Takes over what functions have set. What is local to a transaction has ended with a
    /// statement that was one by itself.
    pub fn take_over_settings(&mut self) {
        if !self.calls.is_running() {
            // A statement that was cancelled may have left these behind.
            definer::leave_to(self, 0);
            self.calls.trigger_depth = 0;
            self.calls.callers.get_mut().clear();
        }
        self.take_over_pending();
    }

    pub(super) fn take_over_pending(&mut self) {
        let changes = std::mem::take(&mut *self.set_by_functions.lock());
        if !changes.is_empty() {
            self.take_over(changes);
        }
    }

    fn take_over(&mut self, changes: Vec<SetByFunction>) {
        for change in changes {
            let is_over = change.is_local && !self.settings_scope.is_open();
            if matches!(change.name.as_str(), "role" | "session_authorization") {
                if !is_over
                    && let Some(done) =
                        self.set_roles_by_name(change.is_local, &change.name, Some(&change.value))
                {
                    self.notices.extend(done.err());
                }
                continue;
            }
            if change.name.starts_with("transaction_")
                && let Some(done) =
                    transaction_control::set_mode_by_name(self, &change.name, &change.value)
            {
                self.notices.extend(done.err());
                continue;
            }
            if is_over {
                self.settings.know(&change.name);
                continue;
            }
            // The function has checked it.
            if let Err(report) = self.change_settings(change.is_local, |settings| {
                settings.set(&change.name, &change.value)
            }) {
                self.notices.push(report);
            }
        }
    }

    /// The settings with those that follow the transaction, and those of the cluster.
    pub fn shown_settings(&self) -> Settings {
        let mut settings =
            self.settings.clone().with_cluster(self.coordinator.cache.current().cluster_settings());
        if self.modes() == Modes::default() {
            return settings;
        }
        for name in ["transaction_isolation", "transaction_read_only", "transaction_deferrable"] {
            // A value that is shown is one that can be set.
            let _ = self.show(name).and_then(|value| settings.set(name, &value));
        }
        settings
    }

    /// Changes settings, for the session or (`local`) for what is left of the block.
    pub fn change_settings(
        &mut self,
        local: bool,
        change: impl Fn(&mut Settings) -> Result<(), Report>,
    ) -> Result<(), Report> {
        self.settings_scope.change(&mut self.settings, local, change)
    }

    /// The value that SHOW prints.
    pub fn show(&self, name: &str) -> Result<String, Report> {
        let modes = self.modes();
        let on_off = |on: bool| Ok(if on { "on" } else { "off" }.to_owned());
        match name.to_ascii_lowercase().as_str() {
            "transaction_isolation" => Ok(modes.isolation.name().to_owned()),
            "transaction_read_only" => on_off(modes.read_only),
            "transaction_deferrable" => on_off(modes.deferrable),
            own if own.starts_with("partita.") || own == "log_min_duration_statement" => {
                self.shown_settings().show(name)
            }
            _ => self.settings.show(name),
        }
    }
}
