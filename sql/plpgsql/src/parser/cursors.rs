//! OPEN, FETCH, MOVE, and the arguments of bound cursors.

use common::sqlstate::SqlState;

use super::{Parsed, Parser};
use crate::tree::{CursorQuery, Fragment, Movement, StatementKind, VariableId};

impl Parser<'_> {
    pub(super) fn open(&mut self) -> Parsed<StatementKind> {
        let cursor = self.cursor_variable()?;
        if self.variables[cursor.0].cursor.is_some() {
            let arguments = self.cursor_arguments(cursor)?;
            self.expect(";")?;
            return Ok(StatementKind::Open {
                cursor,
                query: CursorQuery::Bound(arguments),
                scroll: None,
            });
        }
        let scroll = match (self.accepts("no"), self.accepts("scroll")) {
            (false, false) => None,
            (no, true) => Some(!no),
            (true, false) => return Err(self.unexpected()),
        };
        self.expect("for")?;
        Ok(StatementKind::Open {
            cursor,
            query: CursorQuery::Given(self.query_until(";")?),
            scroll,
        })
    }

    /// `(1, b := 2)`, in the order of the cursor's arguments.
    pub(super) fn cursor_arguments(&mut self, cursor: VariableId) -> Parsed<Vec<Fragment>> {
        let Some(bound) = &self.variables[cursor.0].cursor else { return Ok(Vec::new()) };
        let names: Vec<String> =
            bound.arguments.iter().map(|id| self.variables[id.0].name.clone()).collect();
        let cursor_name = self.variables[cursor.0].name.clone();
        let begins = self.peek();
        if !self.accepts("(") {
            if names.is_empty() {
                return Ok(Vec::new());
            }
            return Err(self.error(
                begins,
                SqlState::SYNTAX_ERROR,
                format!("cursor \"{cursor_name}\" has arguments"),
            ));
        }
        if names.is_empty() {
            return Err(self.error(
                begins,
                SqlState::SYNTAX_ERROR,
                format!("cursor \"{cursor_name}\" has no arguments"),
            ));
        }
        let mut given: Vec<Option<Fragment>> = vec![None; names.len()];
        for number in 0.. {
            let token = self.peek();
            let is_named = self.is(self.ahead(1), ":=") || self.is(self.ahead(1), "=>");
            let at = if is_named {
                let name = self.name()?;
                self.at += 1;
                names.iter().position(|known| *known == name).ok_or_else(|| {
                    let message =
                        format!("cursor \"{cursor_name}\" has no argument named \"{name}\"");
                    self.error(token, SqlState::SYNTAX_ERROR, message)
                })?
            } else {
                number
            };
            let (value, end) = self.expression_until(&[",", ")"])?;
            match given.get_mut(at) {
                Some(position) if position.is_none() => *position = Some(value),
                Some(_) => {
                    let message = format!(
                        "value for parameter \"{}\" of cursor \"{cursor_name}\" specified more \
                         than once",
                        names[at]
                    );
                    return Err(self.error(token, SqlState::SYNTAX_ERROR, message));
                }
                None => {
                    return Err(self.error(
                        token,
                        SqlState::SYNTAX_ERROR,
                        format!("too many arguments for cursor \"{cursor_name}\""),
                    ));
                }
            }
            if end == 1 {
                break;
            }
        }
        let all = given.into_iter().collect::<Option<Vec<_>>>();
        all.ok_or_else(|| {
            self.error(
                begins,
                SqlState::SYNTAX_ERROR,
                format!("not enough arguments for cursor \"{cursor_name}\""),
            )
        })
    }

    /// `FETCH [direction [FROM | IN]] cursor [INTO …]`
    pub(super) fn fetch(&mut self, is_move: bool) -> Parsed<StatementKind> {
        let mut movement = Movement { words: "NEXT".into(), count: None, is_move };
        for word in
            ["next", "prior", "first", "last", "absolute", "relative", "forward", "backward", "all"]
        {
            if self.next_is(word) && !self.is(self.ahead(1), ";") && !self.is(self.ahead(1), "into")
            {
                self.at += 1;
                movement.words = word.to_uppercase();
                let takes_count = matches!(word, "absolute" | "relative" | "forward" | "backward");
                if takes_count && self.accepts("all") {
                    movement.words.push_str(" ALL");
                } else if takes_count
                    && !self.next_is("from")
                    && !self.next_is("in")
                    && !self.names_cursor()
                {
                    movement.count = Some(self.expression_until(&["from", "in"])?.0);
                    self.at -= 1;
                }
                break;
            }
        }
        if movement.words == "NEXT"
            && !self.next_is("from")
            && !self.next_is("in")
            && !self.names_cursor()
        {
            movement.words = "FORWARD".into();
            movement.count = Some(self.expression_until(&["from", "in"])?.0);
            self.at -= 1;
        }
        if !self.accepts("from") {
            self.accepts("in");
        }
        let cursor = self.cursor_variable()?;
        let into = if is_move {
            None
        } else {
            Some({
                self.expect("into")?;
                self.into()?
            })
        };
        self.expect(";")?;
        Ok(StatementKind::Fetch { cursor, movement, into })
    }

    fn names_cursor(&self) -> bool {
        let (names, count) = self.names_ahead();
        let ends = self.is(self.ahead(count), ";") || self.is(self.ahead(count), "into");
        ends && self.scope.find(&names).is_some_and(|(variable, _)| self.is_cursor(variable))
    }
}
