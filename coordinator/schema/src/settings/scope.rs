//! Settings that follow their transaction: SET is undone by ROLLBACK, SET LOCAL by any end, both by
//! ROLLBACK TO.
//!
//! The settings at the start of the block and at each savepoint are saved by the first SET after
//! that point; a block without SET costs nothing.

use crate::settings::Settings;

/// The settings at one moment, and what they would be after COMMIT when SET LOCAL makes that
/// another thing.
#[derive(Clone, Debug)]
struct Saved {
    settings: Settings,
    lasting: Option<Settings>,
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

    /// What comes now is not what a level that has begun goes back to: functions bring settings
    /// along that end with them.
    pub fn keep(&mut self, settings: &Settings) {
        if self.levels.iter().any(Option::is_none) {
            self.keep_before(&Saved { settings: settings.clone(), lasting: self.lasting.clone() });
        }
    }

    fn keep_before(&mut self, before: &Saved) {
        for level in self.levels.iter_mut().filter(|level| level.is_none()) {
            *level = Some(Box::new(before.clone()));
        }
    }

    /// Changes settings: those that last, or only what is left of the block; then `own` are those
    /// that last until now.
    pub fn change<E>(
        &mut self,
        settings: &mut Settings,
        own: Option<Settings>,
        change: impl Fn(&mut Settings) -> Result<(), E>,
    ) -> Result<(), E> {
        if self.levels.is_empty() {
            return change(settings);
        }
        let before = Saved { settings: settings.clone(), lasting: self.lasting.clone() };
        change(settings)?;
        if let Some(own) = own {
            self.lasting.get_or_insert(own);
        } else if let Some(lasting) = &mut self.lasting {
            change(lasting)?;
        }
        self.keep_before(&before);
        Ok(())
    }

    /// Restores the settings saved for the savepoint at that index (from 0).
    pub fn roll_back_to(&mut self, savepoint: usize, settings: &mut Settings) {
        let level = savepoint + 1;
        self.levels.truncate(level + 1);
        if let Some(saved) = self.levels.get_mut(level).and_then(Option::take) {
            settings.go_back(saved.settings);
            self.lasting = saved.lasting;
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
        let own = local.then(|| settings.clone());
        scope.change(settings, own, |settings| settings.set("application_name", value)).unwrap();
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
