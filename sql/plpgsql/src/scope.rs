//! Name resolution: blocks, loops and functions are levels with a label each, and every
//! declaration is visible from its end onwards.

use std::sync::Arc;

use crate::tree::VariableId;

/// What a level is: EXIT and CONTINUE look for it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum LevelKind {
    Block,
    Loop,
}

#[derive(Debug)]
enum Entry {
    Level { label: Option<String>, kind: LevelKind },
    Variable { name: String, id: VariableId },
}

/// The names at one position of a text, the innermost first.
#[derive(Clone, Debug, Default)]
pub struct Scope(Option<Arc<Node>>);

#[derive(Debug)]
struct Node {
    entry: Entry,
    outer: Scope,
}

impl Scope {
    fn with(&self, entry: Entry) -> Self {
        Self(Some(Arc::new(Node { entry, outer: self.clone() })))
    }

    /// A new level inside of this one.
    #[must_use]
    pub(crate) fn level(&self, label: Option<String>, kind: LevelKind) -> Self {
        self.with(Entry::Level { label, kind })
    }

    /// One more name.
    #[must_use]
    pub(crate) fn variable(&self, name: &str, id: VariableId) -> Self {
        self.with(Entry::Variable { name: name.to_owned(), id })
    }

    fn entries(&self) -> impl Iterator<Item = &Entry> {
        let mut next = self;
        std::iter::from_fn(move || {
            let node = next.0.as_deref()?;
            next = &node.outer;
            Some(&node.entry)
        })
    }

    /// The variable that a name of one or several parts begins with, and how many parts name it:
    /// `x`, `label.x`, and what follows are parts of its value.
    pub fn find(&self, parts: &[String]) -> Option<(VariableId, usize)> {
        let first = parts.first()?;
        let mut qualified = None;
        for entry in self.entries() {
            match entry {
                Entry::Variable { name, id } if name == first => return Some((*id, 1)),
                Entry::Variable { name, id }
                    if qualified.is_none() && parts.get(1) == Some(name) =>
                {
                    qualified = Some((*id, 2))
                }
                Entry::Variable { .. } => {}
                Entry::Level { label, .. } => {
                    if qualified.is_some() && label.as_ref() == Some(first) {
                        return qualified;
                    }
                    qualified = None;
                }
            }
        }
        None
    }

    /// Whether the innermost level has that name already.
    pub(crate) fn declares(&self, wanted: &str) -> bool {
        let mut own = self.entries().take_while(|entry| matches!(entry, Entry::Variable { .. }));
        own.any(|entry| matches!(entry, Entry::Variable { name, .. } if name == wanted))
    }

    /// What a label is attached to, if there is one.
    pub(crate) fn labelled(&self, wanted: &str) -> Option<LevelKind> {
        self.entries().find_map(|entry| match entry {
            Entry::Level { label: Some(label), kind } if label == wanted => Some(*kind),
            _ => None,
        })
    }

    /// Whether there is a loop around.
    pub(crate) fn is_in_loop(&self) -> bool {
        self.entries().any(|entry| matches!(entry, Entry::Level { kind: LevelKind::Loop, .. }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_found_from_the_inside_out_and_by_label() {
        let scope = Scope::default()
            .level(Some("f".into()), LevelKind::Block)
            .variable("x", VariableId(0))
            .variable("y", VariableId(1));
        let scope = scope.level(Some("l".into()), LevelKind::Loop).variable("x", VariableId(2));
        let find = |name: &str| scope.find(&name.split('.').map(str::to_owned).collect::<Vec<_>>());
        assert_eq!(find("x"), Some((VariableId(2), 1)));
        assert_eq!(find("f.x"), Some((VariableId(0), 2)));
        assert_eq!(find("l.x"), Some((VariableId(2), 2)));
        assert_eq!(find("y.field"), Some((VariableId(1), 1)));
        assert_eq!(find("l.y"), None);
        assert_eq!((scope.labelled("f"), scope.labelled("z")), (Some(LevelKind::Block), None));
    }
}
