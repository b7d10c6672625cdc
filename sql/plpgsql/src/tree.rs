//! The syntax tree of PL/pgSQL.

use common::sqlstate::SqlState;

use crate::scope::Scope;

/// The number of a variable in [`Program::variables`].
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct VariableId(pub usize);

/// A piece of SQL: an expression (what may follow SELECT) or a statement.
#[derive(Clone, Debug)]
pub struct Fragment {
    /// Its number in the program: whoever runs it keeps what it has made of it by that.
    pub id: usize,
    pub text: String,
    /// The names that it may use besides the catalog's.
    pub scope: Scope,
}

/// A whole function.
#[derive(Clone, Debug)]
pub struct Program {
    pub body: Block,
    /// All variables of all blocks. The first are FOUND and the function's arguments, in order.
    pub variables: Vec<Variable>,
    /// How many fragments there are.
    pub fragments: usize,
    pub conflict: Conflict,
}

/// What a name in SQL means that is both a variable and a column.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Conflict {
    #[default]
    Error,
    UseVariable,
    UseColumn,
}

/// A declared variable.
#[derive(Clone, Debug)]
pub struct Variable {
    pub name: String,
    pub ty: DeclaredType,
    /// The parts of the name after COLLATE.
    pub collation: Option<Vec<String>>,
    pub is_constant: bool,
    pub is_not_null: bool,
    pub default: Option<Fragment>,
    /// What a cursor variable is bound to.
    pub cursor: Option<Box<BoundCursor>>,
    /// Where it is declared; 0 for one that the program does not declare.
    pub line: u32,
}

/// A type as it is written.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum DeclaredType {
    /// A type's name, modifiers and array brackets included.
    Named(String),
    /// `name%TYPE`, of a variable.
    OfVariable(VariableId, Vec<String>),
    /// `table.column%TYPE`.
    OfColumn(Vec<String>),
    /// `table%ROWTYPE`.
    RowOf(Vec<String>),
    /// A row of any shape.
    Record,
    /// `refcursor`: the name of a cursor.
    Cursor,
    /// Whoever runs the function knows: arguments, FOUND, SQLERRM.
    Given,
}

/// `CURSOR (arguments) FOR query`.
#[derive(Clone, Debug)]
pub struct BoundCursor {
    pub arguments: Vec<VariableId>,
    pub query: Fragment,
    /// `None`: neither SCROLL nor NO SCROLL.
    pub scroll: Option<bool>,
}

/// DECLARE … BEGIN … EXCEPTION … END.
#[derive(Clone, Debug)]
pub struct Block {
    pub label: Option<String>,
    /// The variables that it gives their first values.
    pub declares: Vec<VariableId>,
    pub statements: Vec<Statement>,
    pub handlers: Vec<Handler>,
    /// SQLSTATE and SQLERRM inside of the handlers.
    pub error: Option<(VariableId, VariableId)>,
}

/// One WHEN of EXCEPTION.
#[derive(Clone, Debug)]
pub struct Handler {
    pub conditions: Vec<Condition>,
    pub statements: Vec<Statement>,
}

/// What a handler takes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Condition {
    Others,
    /// A code, or with three zeros at its end the whole class.
    State(SqlState),
}

/// A statement and its line.
#[derive(Clone, Debug)]
pub struct Statement {
    pub line: u32,
    pub kind: StatementKind,
}

/// What a statement does.
#[derive(Clone, Debug)]
pub enum StatementKind {
    Block(Block),
    Assign {
        target: Target,
        value: Fragment,
        /// As it is written.
        text: String,
    },
    If {
        branches: Vec<(Fragment, Vec<Statement>)>,
        otherwise: Vec<Statement>,
    },
    /// The branches' conditions read the operand from its variable.
    Case {
        operand: Option<(VariableId, Fragment)>,
        branches: Vec<(Fragment, Vec<Statement>)>,
        otherwise: Option<Vec<Statement>>,
    },
    Loop(Loop),
    Exit {
        label: Option<String>,
        when: Option<Fragment>,
        is_continue: bool,
    },
    Return(Option<Fragment>),
    ReturnNext(Option<Fragment>),
    ReturnQuery(Query),
    Raise(Raise),
    Assert {
        condition: Fragment,
        message: Option<Fragment>,
    },
    Perform(Fragment),
    Sql {
        statement: Fragment,
        into: Option<IntoClause>,
    },
    Execute {
        query: Query,
        into: Option<IntoClause>,
    },
    Diagnostics {
        is_stacked: bool,
        items: Vec<(Target, Diagnostic)>,
    },
    Open {
        cursor: VariableId,
        query: CursorQuery,
        scroll: Option<bool>,
    },
    Fetch {
        cursor: VariableId,
        movement: Movement,
        into: Option<IntoClause>,
    },
    Close(VariableId),
    Commit {
        is_chain: bool,
    },
    Rollback {
        is_chain: bool,
    },
    Null,
}

/// A query, given by text or to be computed.
#[derive(Clone, Debug)]
pub enum Query {
    Static(Fragment),
    Dynamic { text: Fragment, using: Vec<Fragment> },
}

/// What OPEN runs.
#[derive(Clone, Debug)]
pub enum CursorQuery {
    Given(Query),
    /// The variable's own query with values for its arguments, in order.
    Bound(Vec<Fragment>),
}

/// A loop.
#[derive(Clone, Debug)]
pub struct Loop {
    pub label: Option<String>,
    pub over: Over,
    pub statements: Vec<Statement>,
}

/// What a loop goes over.
#[derive(Clone, Debug)]
pub enum Over {
    Forever,
    While(Fragment),
    Integers {
        variable: VariableId,
        from: Fragment,
        to: Fragment,
        by: Option<Fragment>,
        is_reverse: bool,
    },
    Rows {
        into: Targets,
        query: Query,
    },
    Cursor {
        record: VariableId,
        cursor: VariableId,
        arguments: Vec<Fragment>,
    },
    Elements {
        into: Targets,
        slice: u32,
        array: Fragment,
    },
}

/// What is assigned to.
#[derive(Clone, Debug)]
pub struct Target {
    pub variable: VariableId,
    /// As it is written.
    pub name: String,
    pub path: Vec<Part>,
}

/// A part of a value.
#[derive(Clone, Debug)]
pub enum Part {
    Field(String),
    Element(Fragment),
    /// `[low:high]`; what is missing is the array's own bound.
    Slice(Option<Fragment>, Option<Fragment>),
}

/// Where a row goes: one record or row, or a variable for each column.
pub type Targets = Vec<Target>;

/// INTO.
#[derive(Clone, Debug)]
pub struct IntoClause {
    pub targets: Targets,
    pub is_strict: bool,
}

/// How much a message matters.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Level {
    Debug,
    Log,
    Info,
    Notice,
    Warning,
    Exception,
}

/// RAISE.
#[derive(Clone, Debug)]
pub struct Raise {
    pub level: Level,
    pub what: Raised,
    pub options: Vec<(RaiseOption, Fragment)>,
}

/// What RAISE names before its options.
#[derive(Clone, Debug)]
pub enum Raised {
    /// Nothing: with no options either, the error that is being handled.
    Nothing,
    Message {
        format: String,
        arguments: Vec<Fragment>,
    },
    /// A condition, with the name that it was given by.
    Condition(SqlState, String),
}

/// An option of RAISE … USING.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RaiseOption {
    Message,
    Detail,
    Hint,
    Errcode,
    Column,
    Constraint,
    Datatype,
    Table,
    Schema,
}

impl RaiseOption {
    /// As SQL writes it.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Message => "MESSAGE",
            Self::Detail => "DETAIL",
            Self::Hint => "HINT",
            Self::Errcode => "ERRCODE",
            Self::Column => "COLUMN",
            Self::Constraint => "CONSTRAINT",
            Self::Datatype => "DATATYPE",
            Self::Table => "TABLE",
            Self::Schema => "SCHEMA",
        }
    }
}

/// An item of GET DIAGNOSTICS.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Diagnostic {
    RowCount,
    Context,
    ReturnedSqlstate,
    MessageText,
    Detail,
    Hint,
    ExceptionContext,
    ColumnName,
    ConstraintName,
    DatatypeName,
    TableName,
    SchemaName,
}

/// How FETCH and MOVE go through a cursor: the words of SQL's own FETCH, and the number that has to
/// be computed.
#[derive(Clone, Debug)]
pub struct Movement {
    pub words: String,
    pub count: Option<Fragment>,
    pub is_move: bool,
}

impl StatementKind {
    /// As PostgreSQL calls the statement where it reports the context of an error.
    pub fn name(&self) -> &'static str {
        match self {
            Self::Block(_) => "statement block",
            Self::Assign { .. } => "assignment",
            Self::If { .. } => "IF",
            Self::Case { .. } => "CASE",
            Self::Loop(of) => match of.over {
                Over::Forever => "LOOP",
                Over::While(_) => "WHILE",
                Over::Integers { .. } => "FOR with integer loop variable",
                Over::Rows { query: Query::Static(_), .. } => "FOR over SELECT rows",
                Over::Rows { query: Query::Dynamic { .. }, .. } => "FOR over EXECUTE statement",
                Over::Cursor { .. } => "FOR over cursor",
                Over::Elements { .. } => "FOREACH over array",
            },
            Self::Exit { is_continue: false, .. } => "EXIT",
            Self::Exit { is_continue: true, .. } => "CONTINUE",
            Self::Return(_) => "RETURN",
            Self::ReturnNext(_) => "RETURN NEXT",
            Self::ReturnQuery(_) => "RETURN QUERY",
            Self::Raise(_) => "RAISE",
            Self::Assert { .. } => "ASSERT",
            Self::Perform(_) => "PERFORM",
            Self::Sql { statement, .. }
                if statement
                    .text
                    .get(..4)
                    .is_some_and(|word| word.eq_ignore_ascii_case("call")) =>
            {
                "CALL"
            }
            Self::Sql { .. } => "SQL statement",
            Self::Execute { .. } => "EXECUTE",
            Self::Diagnostics { is_stacked: false, .. } => "GET DIAGNOSTICS",
            Self::Diagnostics { is_stacked: true, .. } => "GET STACKED DIAGNOSTICS",
            Self::Open { .. } => "OPEN",
            Self::Fetch { movement: Movement { is_move: false, .. }, .. } => "FETCH",
            Self::Fetch { movement: Movement { is_move: true, .. }, .. } => "MOVE",
            Self::Close(_) => "CLOSE",
            Self::Commit { .. } => "COMMIT",
            Self::Rollback { .. } => "ROLLBACK",
            Self::Null => "NULL",
        }
    }
}
