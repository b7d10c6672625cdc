//! Reads the commands of the replication protocol, which have a small grammar of their own.

use std::collections::VecDeque;

use changes::output::Options;
use common::error::Report;
use common::sqlstate::SqlState;
use publisher::Lsn;
use schema::settings::parse_bool;

/// Commands that only physical replication or two-phase decoding needs.
const MISSING: [&str; 5] = [
    "alter_replication_slot",
    "base_backup",
    "read_replication_slot",
    "timeline_history",
    "upload_manifest",
];

#[derive(Debug)]
pub(super) enum Command {
    Identify,
    Create(NewSlot),
    Drop { slot: String, waits: bool },
    Start(Start),
}

#[derive(Debug)]
pub(super) struct NewSlot {
    pub(super) name: String,
    pub(super) plugin: String,
    pub(super) is_temporary: bool,
    pub(super) snapshot: SnapshotUse,
}

/// What becomes of the snapshot after which a new slot begins.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum SnapshotUse {
    Export,
    Use,
    Nothing,
}

#[derive(Debug)]
pub(super) struct Start {
    pub(super) slot: String,
    pub(super) lsn: u64,
    pub(super) options: Options,
}

#[derive(PartialEq, Debug)]
enum Token {
    /// In lower case. Numbers and LSNs are words too.
    Word(String),
    /// In either kind of quotes.
    Quoted(String),
    Mark(char),
}

struct Tokens(VecDeque<Token>);

impl Command {
    pub(super) fn tag(&self) -> &'static str {
        match self {
            Self::Identify => "IDENTIFY_SYSTEM",
            Self::Create(_) => "CREATE_REPLICATION_SLOT",
            Self::Drop { .. } => "DROP_REPLICATION_SLOT",
            Self::Start(_) => "START_REPLICATION",
        }
    }
}

pub(super) fn physical() -> Report {
    Report::unsupported("physical replication")
        .with_hint("Use logical replication, or \"partita backup\".")
}

fn syntax_error() -> Report {
    Report::new(SqlState::SYNTAX_ERROR, "syntax error")
}

fn is_of_word(c: char) -> bool {
    c.is_alphanumeric() || matches!(c, '_' | '$' | '/')
}

/// `None` for a text that is no such command.
pub(super) fn parse(text: &str) -> Result<Option<Command>, Report> {
    let text = text.trim_start();
    let (first, rest) = text.split_at(text.find(|c| !is_of_word(c)).unwrap_or(text.len()));
    let read: fn(&mut Tokens) -> Result<Command, Report> = match first.to_ascii_lowercase().as_str()
    {
        "identify_system" => |_| Ok(Command::Identify),
        "create_replication_slot" => |tokens| tokens.new_slot().map(Command::Create),
        "drop_replication_slot" => {
            |tokens| Ok(Command::Drop { slot: tokens.name()?, waits: tokens.word("wait") })
        }
        "start_replication" => |tokens| tokens.start().map(Command::Start),
        other if MISSING.contains(&other) => {
            return Err(Report::unsupported(other.to_ascii_uppercase()));
        }
        _ => return Ok(None),
    };
    let mut tokens = Tokens::of(rest)?;
    let command = read(&mut tokens)?;
    tokens.mark(';');
    tokens.0.is_empty().then_some(Some(command)).ok_or_else(syntax_error)
}

impl Tokens {
    fn of(text: &str) -> Result<Self, Report> {
        let (mut tokens, mut rest) = (VecDeque::new(), text.chars().peekable());
        while let Some(first) = rest.find(|c| !c.is_whitespace()) {
            tokens.push_back(match first {
                '"' | '\'' => {
                    let mut text = String::new();
                    loop {
                        match rest.next().ok_or_else(syntax_error)? {
                            c if c == first && rest.next_if_eq(&first).is_none() => {
                                break Token::Quoted(text);
                            }
                            c => text.push(c),
                        }
                    }
                }
                _ if is_of_word(first) => {
                    let word =
                        std::iter::successors(Some(first), |_| rest.next_if(|c| is_of_word(*c)));
                    Token::Word(word.map(|c| c.to_ascii_lowercase()).collect())
                }
                _ => Token::Mark(first),
            });
        }
        Ok(Self(tokens))
    }

    fn word(&mut self, word: &str) -> bool {
        self.0.pop_front_if(|next| matches!(next, Token::Word(next) if next == word)).is_some()
    }

    fn mark(&mut self, mark: char) -> bool {
        self.0.pop_front_if(|next| *next == Token::Mark(mark)).is_some()
    }

    fn text(&mut self) -> Option<String> {
        match self.0.pop_front_if(|next| !matches!(next, Token::Mark(_)))? {
            Token::Word(text) | Token::Quoted(text) => Some(text),
            Token::Mark(_) => None,
        }
    }

    fn name(&mut self) -> Result<String, Report> {
        self.text().ok_or_else(syntax_error)
    }

    fn options(&mut self) -> Result<Options, Report> {
        let mut options = Vec::new();
        if self.mark('(') {
            while options.is_empty() || self.mark(',') {
                options.push((self.name()?, self.text()));
            }
            self.mark(')').then_some(()).ok_or_else(syntax_error)?;
        }
        Ok(Options(options))
    }

    fn new_slot(&mut self) -> Result<NewSlot, Report> {
        let (name, is_temporary) = (self.name()?, self.word("temporary"));
        if !self.word("logical") {
            return Err(if self.word("physical") { physical() } else { syntax_error() });
        }
        let (plugin, Options(mut options)) = (self.name()?, self.options()?);
        // The form before PostgreSQL 15.
        options.extend(std::iter::from_fn(|| self.text()).map(|word| (word, None)));
        let mut snapshot = SnapshotUse::Export;
        for (option, value) in &options {
            snapshot = match (option.as_str(), value.as_deref()) {
                ("snapshot", Some("export")) | ("export_snapshot", None) => SnapshotUse::Export,
                ("snapshot", Some("use")) | ("use_snapshot", None) => SnapshotUse::Use,
                ("snapshot", Some("nothing")) | ("noexport_snapshot", None) => SnapshotUse::Nothing,
                ("two_phase", value) if value.and_then(parse_bool) != Some(false) => {
                    return Err(Report::unsupported("a replication slot with two_phase"));
                }
                // Every slot survives a failover.
                ("two_phase" | "failover", _) => snapshot,
                _ => {
                    return Err(Report::new(
                        SqlState::SYNTAX_ERROR,
                        format!("unrecognized option: {option}"),
                    ));
                }
            };
        }
        Ok(NewSlot { name, plugin, is_temporary, snapshot })
    }

    fn start(&mut self) -> Result<Start, Report> {
        let slot = self.word("slot").then(|| self.name()).transpose()?;
        let slot = slot.filter(|_| self.word("logical")).ok_or_else(physical)?;
        let Lsn(lsn) = self.name()?.parse().map_err(|_| syntax_error())?;
        Ok(Start { slot, lsn, options: self.options()? })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_forms_of_options_choose_the_snapshot() {
        for (options, wanted) in [
            ("", SnapshotUse::Export),
            ("NOEXPORT_SNAPSHOT", SnapshotUse::Nothing),
            ("(SNAPSHOT 'use', two_phase false);", SnapshotUse::Use),
        ] {
            let text =
                format!("CREATE_REPLICATION_SLOT \"s\" TEMPORARY LOGICAL pgoutput {options}");
            let Ok(Some(Command::Create(slot))) = parse(&text) else { panic!("{text}") };
            assert_eq!((slot.name.as_str(), slot.is_temporary, slot.snapshot), ("s", true, wanted));
        }
    }

    #[test]
    fn quotes_inside_of_options_stay() {
        let text = r#"START_REPLICATION SLOT S LOGICAL 1/0000000A ("names" '"it''s"', binary)"#;
        let Ok(Some(Command::Start(start))) = parse(text) else { panic!("{text}") };
        assert_eq!((start.slot.as_str(), start.lsn), ("s", (1 << 32) + 10));
        let options =
            [("names".to_owned(), Some("\"it's\"".to_owned())), ("binary".to_owned(), None)];
        assert_eq!(start.options.0, options);
    }

    #[test]
    fn missing_features_and_syntax_errors_have_their_codes() {
        let code = |text| parse(text).unwrap_err().sqlstate;
        assert_eq!(code("START_REPLICATION 0/0"), SqlState::FEATURE_NOT_SUPPORTED);
        assert_eq!(code("BASE_BACKUP"), SqlState::FEATURE_NOT_SUPPORTED);
        assert_eq!(code("START_REPLICATION SLOT s LOGICAL 0/0 (a 'b"), SqlState::SYNTAX_ERROR);
        assert_eq!(code("IDENTIFY_SYSTEM now"), SqlState::SYNTAX_ERROR);
        assert!(parse("SELECT 'START_REPLICATION'").unwrap().is_none());
    }
}
