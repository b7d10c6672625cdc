//! Settings that follow their transaction: SET is undone by ROLLBACK, SET LOCAL by any end, both by
//! ROLLBACK TO.
//!
//! The settings at the start of the block and at each savepoint are saved by the first SET after
//! that point; a block without SET costs nothing.
//!
//! The settings in a function's SET clause go back to its caller's values when it returns. A SET
//! that is not local changes those values too, so it outlasts the function.

use crate::settings::Settings;

/// The settings at one moment, and what they would be after COMMIT when SET LOCAL makes that
/// another thing.
#[derive(Clone, Debug)]
struct Saved {
    settings: Settings,
    lasting: Option<Settings>,
    callers: Vec<Caller>,
}

/// What a running function restores when it returns.
#[derive(Clone, Debug)]
struct Caller {
    settings: Settings,
    /// The settings that the function brings along, with their values before.
    before: Vec<(String, Option<String>)>,
    restores_roles: bool,
}

impl Caller {
    fn restore(&self, settings: &mut Settings) {
        for (name, before) in &self.before {
            // After a lasting change the setting is the caller's, and SET LOCAL stays too.
            if self.settings.show(name).ok() != *before {
                continue;
            }
            // The value was valid before. Only a custom setting may have had none.
            let _ = match before {
                Some(value) => settings.set(name, value),
                None => settings.reset(name),
            };
        }
        if self.restores_roles {
            settings.set_roles(self.settings.roles().clone());
        }
    }
}

/// What `set_config` has set, which the session takes over when the statement has ended.
#[derive(Clone, Debug)]
pub struct SetByFunction {
    pub name: String,
    pub value: String,
    /// For what is left of the transaction.
    pub is_local: bool,
}

/// The settings' history within a block.
#[derive(Clone, Debug, Default)]
pub struct SettingsScope {
    /// The block, then its savepoints; with what was there when the level began, once something was
    /// set in it.
    levels: Vec<Option<Box<Saved>>>,
    lasting: Option<Settings>,
    /// The innermost is last.
    callers: Vec<Caller>,
}

impl SettingsScope {
    /// Whether there is a block.
    pub fn is_open(&self) -> bool {
        !self.levels.is_empty()
    }

    /// A block or a savepoint begins.
    pub fn begin(&mut self) {
        self.levels.push(None);
    }

    /// A function is about to change the settings of these names, and perhaps the roles, until
    /// [`Self::leave`].
    pub fn enter(&mut self, settings: &Settings, names: Vec<String>, restores_roles: bool) {
        // No level that has begun may go back to the function's values.
        if self.levels.iter().any(Option::is_none) {
            self.keep_before(&self.saved(settings));
        }
        let with_value = |name: String| {
            let value = settings.show(&name).ok();
            (name, value)
        };
        let before = names.into_iter().map(with_value).collect();
        self.callers.push(Caller { settings: settings.clone(), before, restores_roles });
    }

    /// The function that was entered last returns.
    pub fn leave(&mut self, settings: &mut Settings) {
        if let Some(caller) = self.callers.pop() {
            caller.restore(settings);
        }
    }

    fn saved(&self, settings: &Settings) -> Saved {
        let (lasting, callers) = (self.lasting.clone(), self.callers.clone());
        Saved { settings: settings.clone(), lasting, callers }
    }

    fn keep_before(&mut self, before: &Saved) {
        for level in self.levels.iter_mut().filter(|level| level.is_none()) {
            *level = Some(Box::new(before.clone()));
        }
    }

    /// Changes settings for the session, or (`is_local`) for what is left of the block.
    pub fn change<E>(
        &mut self,
        settings: &mut Settings,
        is_local: bool,
        change: impl Fn(&mut Settings) -> Result<(), E>,
    ) -> Result<(), E> {
        let before = self.saved(settings);
        change(settings)?;
        self.keep_before(&before);
        if is_local {
            if self.is_open() && self.lasting.is_none() {
                let mut lasting = before.settings;
                self.callers.iter().rev().for_each(|caller| caller.restore(&mut lasting));
                self.lasting = Some(lasting);
            }
            return Ok(());
        }
        let of_callers = self.callers.iter_mut().map(|caller| &mut caller.settings);
        for later in self.lasting.iter_mut().chain(of_callers) {
            // The role that makes the change may have a privilege that the later one lacks.
            if change(later).is_err() {
                let roles = later.roles().clone();
                later.set_roles(settings.roles().clone());
                let changed = change(later);
                later.set_roles(roles);
                changed?;
            }
        }
        Ok(())
    }

    /// Restores the settings saved for the savepoint at that index (from 0).
    pub fn roll_back_to(&mut self, savepoint: usize, settings: &mut Settings) {
        let level = savepoint + 1;
        self.levels.truncate(level + 1);
        if let Some(saved) = self.levels.get_mut(level).and_then(Option::take) {
            settings.go_back(saved.settings);
            self.lasting = saved.lasting;
            self.callers.iter_mut().zip(saved.callers).for_each(|(now, before)| *now = before);
        }
    }

    /// Forgets the savepoints from that index on.
    pub fn release(&mut self, savepoint: usize) {
        self.levels.truncate(savepoint + 1);
    }

    /// The block ends.
    pub fn end(&mut self, committed: bool, settings: &mut Settings) {
        let first = self.levels.drain(..).next().flatten();
        match (committed, first) {
            (true, _) => {
                if let Some(lasting) = self.lasting.take() {
                    settings.go_back(lasting);
                }
            }
            (false, Some(before)) => settings.go_back(before.settings),
            (false, None) => {}
        }
        self.lasting = None;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn set(scope: &mut SettingsScope, settings: &mut Settings, local: bool, value: &str) {
        scope.change(settings, local, |settings| settings.set("application_name", value)).unwrap();
    }

    fn shown(settings: &Settings) -> String {
        settings.show("application_name").unwrap()
    }

    #[test]
    fn a_rollback_goes_back_and_a_commit_drops_what_was_local() {
        for (committed, expected) in [(true, "set"), (false, "before")] {
            let (mut scope, mut settings) = (SettingsScope::default(), Settings::new("u", "d"));
            set(&mut scope, &mut settings, false, "before");
            scope.begin();
            set(&mut scope, &mut settings, false, "set");
            set(&mut scope, &mut settings, true, "local");
            assert_eq!(shown(&settings), "local");
            scope.end(committed, &mut settings);
            assert_eq!(shown(&settings), expected);
        }
    }

    #[test]
    fn savepoints_nest() {
        let (mut scope, mut settings) = (SettingsScope::default(), Settings::new("u", "d"));
        scope.begin();
        set(&mut scope, &mut settings, true, "a");
        scope.begin();
        scope.begin();
        set(&mut scope, &mut settings, false, "b");
        scope.roll_back_to(1, &mut settings);
        assert_eq!(shown(&settings), "a");
        set(&mut scope, &mut settings, false, "c");
        scope.release(0);
        assert_eq!(shown(&settings), "c");
        scope.end(true, &mut settings);
        assert_eq!(shown(&settings), "c");
    }
}
