//! From tokens to the tree.
//!
//! | file | what it reads |
//! | --- | --- |
//! | `parser` | the whole, blocks and their handlers |
//! | `declarations` | DECLARE |
//! | `fragments` | pieces of SQL, targets, INTO |
//! | `statements` | which statement begins here; the plain ones |
//! | `loops` | LOOP, WHILE, FOR, FOREACH, EXIT |
//! | `messages` | RAISE, ASSERT, GET DIAGNOSTICS |
//! | `cursors` | OPEN, FETCH, MOVE, CLOSE |

mod cursors;
mod declarations;
mod fragments;
mod loops;
mod messages;
mod statements;

use common::error::Report;
use common::sqlstate::SqlState;

use crate::conditions;
use crate::scope::{LevelKind, Scope};
use crate::tokens::{Kind, Token, position, string_value, tokenize};
use crate::tree::{
    Block, Condition, Conflict, DeclaredType, Fragment, Handler, Program, Variable, VariableId,
};

/// How deep statements may nest.
const NESTING_MAX: usize = 150;
/// PL/pgSQL's reserved words, which name nothing unless they are quoted.
const RESERVED: [&str; 24] = [
    "all", "begin", "by", "case", "declare", "else", "end", "execute", "for", "foreach", "from",
    "if", "in", "into", "loop", "not", "null", "or", "strict", "then", "to", "using", "when",
    "while",
];

type Parsed<T> = Result<T, Report>;

/// What RETURN may give.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Returns {
    Void,
    /// Of a procedure: nothing either.
    Procedure,
    Value,
    /// What the output arguments hold.
    Columns,
}

/// What a text is the body of.
#[derive(Clone, Debug)]
pub struct Signature<'a> {
    /// The function's name: a label for its arguments.
    pub name: &'a str,
    /// The arguments' names, where they have one.
    pub arguments: &'a [Option<String>],
    /// What else is given: NEW, OLD, TG_OP, …
    pub others: &'a [&'a str],
    pub returns: Returns,
    pub returns_set: bool,
}

/// Parses a function's body. The position of an error is one in this text.
pub fn parse(text: &str, signature: &Signature<'_>) -> Result<Program, Report> {
    let mut parser = Parser::new(text, signature)?;
    let conflict = parser.options()?;
    let label = parser.label()?;
    let body = match parser.block(label) {
        Ok(body) => body,
        Err(error) if error.position.is_some() => return Err(error),
        Err(error) => {
            let context = format!(
                "compilation of PL/pgSQL function \"{}\" near line {}",
                signature.name, parser.counted.1
            );
            return Err(error.with(|error| error.context = Some(context)));
        }
    };
    parser.accepts(";");
    if parser.peek().kind != Kind::End {
        return Err(parser.unexpected());
    }
    Ok(Program { body, variables: parser.variables, fragments: parser.fragments, conflict })
}

/// A body in SQL: its statements, which see the function's arguments. The program has no statements
/// of its own.
///
/// `$1` and the like count only the arguments at the positions `inputs`.
pub fn sql_body(
    statements: impl IntoIterator<Item = String>,
    signature: &Signature<'_>,
    inputs: impl IntoIterator<Item = usize>,
) -> Result<(Program, Vec<Fragment>), Report> {
    let mut parser = Parser::new("", signature)?;
    for (number, position) in (1..).zip(inputs) {
        parser.scope = parser.scope.variable(&format!("${number}"), VariableId(1 + position));
    }
    let fragments: Vec<Fragment> =
        statements.into_iter().map(|text| parser.fragment(text)).collect();
    let body = Block {
        label: None,
        declares: Vec::new(),
        statements: Vec::new(),
        handlers: Vec::new(),
        error: None,
    };
    Ok((
        Program {
            body,
            variables: parser.variables,
            fragments: parser.fragments,
            conflict: Conflict::UseColumn,
        },
        fragments,
    ))
}

struct Parser<'a> {
    text: &'a str,
    tokens: Vec<Token>,
    at: usize,
    scope: Scope,
    variables: Vec<Variable>,
    fragments: usize,
    depth: usize,
    /// Up to where lines were counted, and the line there.
    counted: (usize, u32),
    returns: Returns,
    returns_set: bool,
}

impl<'a> Parser<'a> {
    fn new(text: &'a str, signature: &Signature<'_>) -> Parsed<Self> {
        let mut parser = Self {
            text,
            tokens: tokenize(text)?,
            at: 0,
            scope: Scope::default().level(Some(signature.name.to_owned()), LevelKind::Block),
            variables: Vec::new(),
            fragments: 0,
            depth: 0,
            counted: (0, 1),
            returns: signature.returns,
            returns_set: signature.returns_set,
        };
        parser.declare("found", DeclaredType::Given);
        for (number, name) in (1..).zip(signature.arguments) {
            let id = parser.declare(&format!("${number}"), DeclaredType::Given);
            if let Some(name) = name {
                name.clone_into(&mut parser.variables[id.0].name);
                parser.scope = parser.scope.variable(name, id);
            }
        }
        for name in signature.others {
            parser.declare(name, DeclaredType::Given);
        }
        Ok(parser)
    }

    /// A new variable, seen from here on.
    fn declare(&mut self, name: &str, ty: DeclaredType) -> VariableId {
        let id = VariableId(self.variables.len());
        self.variables.push(Variable {
            name: name.to_owned(),
            line: 0,
            ty,
            collation: None,
            is_constant: false,
            is_not_null: false,
            default: None,
            cursor: None,
        });
        self.scope = self.scope.variable(name, id);
        id
    }

    fn peek(&self) -> Token {
        self.tokens[self.at.min(self.tokens.len() - 1)]
    }

    /// The token after so many others.
    fn ahead(&self, count: usize) -> Token {
        self.tokens[(self.at + count).min(self.tokens.len() - 1)]
    }

    fn next(&mut self) -> Token {
        let token = self.peek();
        self.at += 1;
        token
    }

    fn text_of(&self, token: Token) -> &'a str {
        &self.text[token.start..token.end]
    }

    /// Whether a token is this word or sign.
    fn is(&self, token: Token, wanted: &str) -> bool {
        match token.kind {
            Kind::Word => self.text_of(token).eq_ignore_ascii_case(wanted),
            Kind::Symbol => self.text_of(token) == wanted,
            Kind::Quoted | Kind::Text | Kind::Number | Kind::Parameter | Kind::End => false,
        }
    }

    fn next_is(&self, wanted: &str) -> bool {
        self.is(self.peek(), wanted)
    }

    /// Takes the next token if it is this one.
    fn accepts(&mut self, wanted: &str) -> bool {
        let found = self.next_is(wanted);
        self.at += usize::from(found);
        found
    }

    fn expect(&mut self, wanted: &str) -> Parsed<()> {
        if self.accepts(wanted) { Ok(()) } else { Err(self.unexpected()) }
    }

    /// The name that a token is, as it counts.
    fn name_of(&self, token: Token) -> Option<String> {
        match token.kind {
            Kind::Word => Some(self.text_of(token).to_ascii_lowercase()),
            Kind::Quoted => {
                let text = self.text_of(token);
                Some(text[1..text.len() - 1].replace("\"\"", "\""))
            }
            Kind::Parameter => Some(self.text_of(token).to_owned()),
            Kind::Text | Kind::Number | Kind::Symbol | Kind::End => None,
        }
    }

    fn name(&mut self) -> Parsed<String> {
        let name = self.name_of(self.peek()).ok_or_else(|| self.unexpected())?;
        self.at += 1;
        Ok(name)
    }

    /// `<<label>>`
    fn label(&mut self) -> Parsed<Option<String>> {
        if !self.accepts("<<") {
            return Ok(None);
        }
        let label = self.name()?;
        self.expect(">>")?;
        Ok(Some(label))
    }

    /// The label after an END, which must be the one before.
    fn end_label(&mut self, label: Option<&str>) -> Parsed<()> {
        let token = self.peek();
        let is_reserved = token.kind == Kind::Word
            && RESERVED.contains(&self.text_of(token).to_lowercase().as_str());
        let Some(name) = self.name_of(token).filter(|_| !is_reserved) else { return Ok(()) };
        self.at += 1;
        let message = match label {
            Some(label) if label == name => return Ok(()),
            Some(label) => format!("end label \"{name}\" differs from block's label \"{label}\""),
            None => format!("end label \"{name}\" specified for unlabeled block"),
        };
        Err(self.error(token, SqlState::SYNTAX_ERROR, message))
    }

    /// The line of a token that follows those that were asked for before.
    fn line_of(&mut self, token: Token) -> u32 {
        let (from, line) = self.counted;
        let more = self.text.get(from..token.start).unwrap_or_default().matches('\n').count();
        self.counted = (token.start, line.saturating_add(u32::try_from(more).unwrap_or(u32::MAX)));
        self.counted.1
    }

    fn error(&self, token: Token, sqlstate: SqlState, message: impl Into<String>) -> Report {
        Report::new(sqlstate, message).at(position(self.text, token.start))
    }

    /// An error of the grammar at the next token.
    fn wrong(&self, what: &str) -> Report {
        let token = self.peek();
        let position = match token.kind {
            Kind::End => "at end of input".to_owned(),
            _ => format!("at or near \"{}\"", self.text_of(token)),
        };
        self.error(token, SqlState::SYNTAX_ERROR, format!("{what} {position}"))
    }

    fn unexpected(&self) -> Report {
        self.wrong("syntax error")
    }

    /// `#variable_conflict use_column` and its like, at the beginning.
    fn options(&mut self) -> Parsed<Conflict> {
        let mut conflict = Conflict::default();
        while self.accepts("#") {
            let (option, value) = (self.name()?, self.name()?);
            match (option.as_str(), value.as_str()) {
                ("variable_conflict", "error") => conflict = Conflict::Error,
                ("variable_conflict", "use_variable") => conflict = Conflict::UseVariable,
                ("variable_conflict", "use_column") => conflict = Conflict::UseColumn,
                ("option", "dump") | ("print_strict_params", "on" | "off") => {}
                _ => return Err(self.unexpected()),
            }
        }
        Ok(conflict)
    }

    fn deeper<T>(&mut self, read: impl FnOnce(&mut Self) -> Parsed<T>) -> Parsed<T> {
        if self.depth >= NESTING_MAX {
            return Err(Report::new(SqlState::STATEMENT_TOO_COMPLEX, "stack depth limit exceeded"));
        }
        self.depth += 1;
        let result = common::tasks::stack::guarded(|| read(self));
        self.depth -= 1;
        result
    }

    /// A block from DECLARE or BEGIN to its END, without the semicolon.
    fn block(&mut self, label: Option<String>) -> Parsed<Block> {
        let outer = self.scope.clone();
        self.scope = self.scope.level(label.clone(), LevelKind::Block);
        let declares = if self.accepts("declare") { self.declarations()? } else { Vec::new() };
        self.expect("begin")?;
        let statements = self.deeper(Self::statements)?;
        let mut block = Block { label, declares, statements, handlers: Vec::new(), error: None };
        if self.accepts("exception") {
            let variables =
                ["sqlstate", "sqlerrm"].map(|name| self.declare(name, DeclaredType::Given));
            for id in variables {
                self.variables[id.0].is_constant = true;
            }
            block.error = Some((variables[0], variables[1]));
            while self.accepts("when") {
                block.handlers.push(self.handler()?);
            }
            if block.handlers.is_empty() {
                return Err(self.unexpected());
            }
        }
        self.expect("end")?;
        self.end_label(block.label.as_deref())?;
        self.scope = outer;
        Ok(block)
    }

    fn handler(&mut self) -> Parsed<Handler> {
        let mut conditions = Vec::new();
        loop {
            self.condition(&mut conditions)?;
            if !self.accepts("or") {
                break;
            }
        }
        self.expect("then")?;
        Ok(Handler { conditions, statements: self.deeper(Self::statements)? })
    }

    fn condition(&mut self, conditions: &mut Vec<Condition>) -> Parsed<()> {
        let token = self.peek();
        let name = self.name()?;
        if name == "others" {
            conditions.push(Condition::Others);
        } else if name == "sqlstate" {
            conditions.push(Condition::State(self.sqlstate()?));
        } else {
            let before = conditions.len();
            conditions.extend(conditions::named(&name).map(Condition::State));
            if conditions.len() == before {
                let message = format!("unrecognized exception condition \"{name}\"");
                return Err(self.error(token, SqlState::UNDEFINED_OBJECT, message));
            }
        }
        Ok(())
    }

    /// The code after SQLSTATE.
    fn sqlstate(&mut self) -> Parsed<SqlState> {
        let token = self.next();
        let code = (token.kind == Kind::Text).then(|| string_value(self.text_of(token)));
        match code {
            Some(code) if conditions::is_code(&code) => Ok(SqlState::parse(&code)),
            Some(_) => Err(self.error(token, SqlState::SYNTAX_ERROR, "invalid SQLSTATE code")),
            None => {
                self.at -= 1;
                Err(self.unexpected())
            }
        }
    }

    /// The SQL between two positions of the text.
    fn fragment(&mut self, text: String) -> Fragment {
        self.fragments += 1;
        Fragment { id: self.fragments - 1, text, scope: self.scope.clone() }
    }
}

#[cfg(test)]
mod tests;
