//! The evaluation of paths.
//!
//! Items flow depth first through the steps of a chain into a [`Sink`]. What a step needs to know
//! about its surroundings travels with the item, in an immutable [`Scope`]. Errors and the early
//! exit of an existence test both unwind as a [`Stop`].
//!
//! In lax mode, a step that does not work on arrays is applied to their elements, a scalar counts
//! as an array of itself, and a missing member or element yields nothing. In strict mode these are
//! errors. An error inside a predicate makes it unknown.

use std::borrow::Cow;

use bigdecimal::ToPrimitive;
use common::error::SqlError;
use common::numeric::Numeric;
use common::sqlstate::SqlState;
use common::tasks::{interrupt, stack};

use super::items::{self, Item, children, is_array, is_container, number};
use super::object_ids::ObjectIds;
use super::{Chain, Head, Method, Path, Predicate, Step};
use crate::error::ValueError;
use crate::format_settings::TimeZone;
use crate::json::parse::Json;
use crate::numeric::decimal;

/// Why an evaluation ended early.
pub(super) enum Stop {
    /// An existence test has its answer.
    Found,
    /// The path does not fit the document. Predicates and the `silent` option suppress this.
    Error(ValueError),
    /// An error that nothing suppresses.
    Fatal(ValueError),
}

type Flow = Result<(), Stop>;
/// True, false or unknown.
type Truth = Option<bool>;

fn error(sqlstate: SqlState, message: impl Into<String>) -> Stop {
    Stop::Error(ValueError::new(sqlstate, message))
}

/// The need for a time zone is never suppressed.
fn stop_of(error: ValueError) -> Stop {
    if error.sqlstate() == SqlState::FEATURE_NOT_SUPPORTED {
        Stop::Fatal(error)
    } else {
        Stop::Error(error)
    }
}

/// `None` for an error that a predicate suppresses.
fn suppressed<T>(outcome: Result<T, Stop>) -> Result<Option<T>, Stop> {
    if let Err(Stop::Error(_)) = outcome { Ok(None) } else { outcome.map(Some) }
}

/// Where the items at the end of a chain go.
enum Sink<'s, 'a> {
    Collect(&'s mut Vec<Item<'a>>),
    /// The first item stops the evaluation.
    Probe,
}

#[derive(Clone, Copy)]
struct Scope<'s, 'a> {
    /// `@`
    current: Option<&'s Item<'a>>,
    /// `last`
    last_index: i64,
    /// Whether a step that does not fit its item yields nothing: in lax mode, and after `.**`.
    is_tolerant: bool,
    /// Whether errors will be suppressed.
    is_silent: bool,
}

impl Scope<'_, '_> {
    fn mismatch(self, sqlstate: SqlState, message: std::fmt::Arguments<'_>) -> Flow {
        if self.is_tolerant { Ok(()) } else { Err(error(sqlstate, message.to_string())) }
    }
}

/// One application of a path to a document.
pub(super) struct Evaluator<'a> {
    root: &'a Json,
    variables: &'a Json,
    is_lax: bool,
    time_zone: Option<TimeZone>,
    ids: ObjectIds<'a>,
}

impl<'a> Evaluator<'a> {
    pub(super) fn new(
        path: &Path,
        root: &'a Json,
        variables: &'a Json,
        time_zone: Option<TimeZone>,
    ) -> Self {
        Self {
            root,
            variables,
            is_lax: !path.strict,
            time_zone,
            ids: ObjectIds::new(root, variables),
        }
    }

    /// Appends what a path finds, up to the first error.
    pub(super) fn query(
        &mut self,
        chain: &Chain,
        is_silent: bool,
        found: &mut Vec<Item<'a>>,
    ) -> Flow {
        self.chain(
            chain,
            Scope { current: None, last_index: -1, is_tolerant: self.is_lax, is_silent },
            &mut Sink::Collect(found),
        )
    }

    pub(super) fn exists(&mut self, chain: &Chain, is_silent: bool) -> Result<bool, Stop> {
        self.yields_any(
            chain,
            Scope { current: None, last_index: -1, is_tolerant: self.is_lax, is_silent },
        )
    }

    /// Strict mode has to look at everything, because an error may follow the first item.
    fn yields_any(&mut self, chain: &Chain, scope: Scope<'_, 'a>) -> Result<bool, Stop> {
        if !self.is_lax {
            return Ok(!self.sequence(chain, scope)?.is_empty());
        }
        match stack::guarded(|| self.chain(chain, scope, &mut Sink::Probe)) {
            Err(Stop::Found) => Ok(true),
            outcome => outcome.map(|()| false),
        }
    }

    fn sequence(&mut self, chain: &Chain, scope: Scope<'_, 'a>) -> Result<Vec<Item<'a>>, Stop> {
        let mut found = Vec::new();
        stack::guarded(|| self.chain(chain, scope, &mut Sink::Collect(&mut found)))?;
        Ok(found)
    }

    /// The items of an operand; in lax mode, arrays are replaced by their elements.
    fn operand(&mut self, chain: &Chain, scope: Scope<'_, 'a>) -> Result<Vec<Item<'a>>, Stop> {
        let found = self.sequence(chain, scope)?;
        if !self.is_lax || !found.iter().any(|item| is_array(item)) {
            return Ok(found);
        }
        Ok(found
            .into_iter()
            .flat_map(|item| if is_array(&item) { children(&item) } else { vec![item] })
            .collect())
    }

    fn chain(&mut self, chain: &Chain, scope: Scope<'_, 'a>, sink: &mut Sink<'_, 'a>) -> Flow {
        let start = match &chain.head {
            Head::Root => Cow::Borrowed(self.root),
            Head::Current => scope.current.cloned().unwrap_or(Cow::Borrowed(self.root)),
            Head::Last => number(scope.last_index),
            Head::Literal(value) => Cow::Owned(value.clone()),
            Head::Variable(_) if matches!(self.variables, Json::Null) => {
                Cow::Borrowed(self.variables)
            }
            Head::Variable(name) => items::member(&Cow::Borrowed(self.variables), name)
                .ok_or_else(|| {
                    Stop::Fatal(ValueError::new(
                        SqlState::UNDEFINED_OBJECT,
                        format!("could not find jsonpath variable \"{name}\""),
                    ))
                })?,
            Head::Binary(op, left, right) => {
                items::calculate(*op, &self.operand(left, scope)?, &self.operand(right, scope)?)
                    .map_err(Stop::Error)?
            }
            Head::Predicate(predicate) => {
                Cow::Owned(self.predicate(predicate, scope)?.map_or(Json::Null, Json::Bool))
            }
            Head::Sign { negative, operand } => {
                return self.operand(operand, scope)?.iter().try_for_each(|item| {
                    match item.as_numeric() {
                        Some(value) => self.follow(
                            &chain.steps,
                            number(if *negative { decimal::neg(&value) } else { value }),
                            scope,
                            sink,
                        ),
                        // An existence test passes over what is no number.
                        None if matches!(sink, Sink::Probe) && chain.steps.is_empty() => Ok(()),
                        None => {
                            let message = format!(
                                "operand of unary jsonpath operator {} is not a numeric value",
                                if *negative { '-' } else { '+' }
                            );
                            Err(error(SqlState::SQL_JSON_NUMBER_NOT_FOUND, message))
                        }
                    }
                });
            }
        };
        self.follow(&chain.steps, start, scope, sink)
    }

    /// Sends an item through the steps.
    fn follow(
        &mut self,
        steps: &[Step],
        item: Item<'a>,
        scope: Scope<'_, 'a>,
        sink: &mut Sink<'_, 'a>,
    ) -> Flow {
        interrupt::tick();
        if let Cow::Owned(json) = &item {
            items::count_copy(json);
        }
        stack::guarded(|| match (steps, sink) {
            ([], Sink::Probe) => Err(Stop::Found),
            ([], Sink::Collect(found)) => {
                found.push(item);
                Ok(())
            }
            ([step, rest @ ..], sink)
                if self.is_lax && is_array(&item) && !works_on_arrays(step) =>
            {
                children(&item)
                    .into_iter()
                    .try_for_each(|element| self.step(step, rest, element, scope, sink))
            }
            ([step, rest @ ..], sink) => self.step(step, rest, item, scope, sink),
        })
    }

    /// Applies one step, and sends what it yields through the rest.
    fn step(
        &mut self,
        step: &Step,
        rest: &[Step],
        item: Item<'a>,
        scope: Scope<'_, 'a>,
        sink: &mut Sink<'_, 'a>,
    ) -> Flow {
        interrupt::tick();
        let only = |sqlstate, accessor: &str, kind: &str| {
            scope.mismatch(
                sqlstate,
                format_args!("jsonpath {accessor} can only be applied to an {kind}"),
            )
        };
        let needs_array = |accessor| only(SqlState::SQL_JSON_ARRAY_NOT_FOUND, accessor, "array");
        let next = match (step, &*item) {
            (Step::Key(key), Json::Object(_)) => match items::member(&item, key) {
                Some(value) => value,
                None => return missing_key(scope, key),
            },
            (Step::Key(_), _) => {
                return only(SqlState::SQL_JSON_MEMBER_NOT_FOUND, "member accessor", "object");
            }
            (Step::AnyKey, Json::Object(_)) | (Step::AnyElement, Json::Array(_)) => {
                return children(&item)
                    .into_iter()
                    .try_for_each(|child| self.follow(rest, child, scope, sink));
            }
            (Step::AnyKey, _) => {
                let sqlstate = SqlState::SQL_JSON_OBJECT_NOT_FOUND;
                return only(sqlstate, "wildcard member accessor", "object");
            }
            (Step::AnyElement, _) if self.is_lax => item,
            (Step::AnyElement, _) => {
                return needs_array("wildcard array accessor");
            }
            (Step::Elements(ranges), Json::Array(_)) => {
                return self.subscripted(ranges, rest, &children(&item), scope, sink);
            }
            (Step::Elements(ranges), _) if self.is_lax => {
                return self.subscripted(ranges, rest, &[item], scope, sink);
            }
            (Step::Elements(_), _) => {
                return needs_array("array accessor");
            }
            (Step::AnyLevel { first, last }, _) => {
                return self.descend((*first, *last), rest, item, scope, sink);
            }
            (Step::Filter(condition), _) => {
                match self.condition(condition, Scope { current: Some(&item), ..scope })? {
                    Some(true) => item,
                    Some(false) | None => return Ok(()),
                }
            }
            (Step::Datetime(template), json) => {
                items::datetime(json, template.as_deref()).map_err(Stop::Error)?
            }
            (Step::Convert(to, modifiers), json) => {
                to.apply(json, modifiers, self.time_zone).map_err(stop_of)?
            }

            (Step::Method(Method::Type), json) => type_of(json),
            (Step::Method(Method::Size), Json::Array(elements)) => number(elements.len() as i64),
            (Step::Method(Method::Size), _) if self.is_lax => number(1_i64),
            (Step::Method(Method::Size), _) => {
                return needs_array("item method .size()");
            }
            (Step::Method(Method::Double), _) => items::double(&item).map_err(Stop::Error)?,
            (Step::Method(Method::KeyValue), json) => {
                return self.key_values(json, rest, scope, sink);
            }
            (Step::Method(method @ (Method::Abs | Method::Floor | Method::Ceiling)), json) => {
                rounded(*method, json)?
            }
        };
        self.follow(rest, next, scope, sink)
    }

    /// `[1, 3 to last]`
    fn subscripted(
        &mut self,
        ranges: &[(Chain, Option<Chain>)],
        rest: &[Step],
        elements: &[Item<'a>],
        scope: Scope<'_, 'a>,
        sink: &mut Sink<'_, 'a>,
    ) -> Flow {
        let scope = Scope { last_index: elements.len() as i64 - 1, ..scope };
        ranges.iter().try_for_each(|(from, to)| {
            let from = self.index(from, scope)?;
            let to = to.as_ref().map_or(Ok(from), |to| self.index(to, scope))?;
            if !(0..=to).contains(&from) || to > scope.last_index {
                scope.mismatch(
                    SqlState::INVALID_SQL_JSON_SUBSCRIPT,
                    format_args!("jsonpath array subscript is out of bounds"),
                )?;
            }
            (from.max(0)..=to.min(scope.last_index))
                .try_for_each(|at| self.follow(rest, elements[at as usize].clone(), scope, sink))
        })
    }

    fn index(&mut self, chain: &Chain, scope: Scope<'_, 'a>) -> Result<i64, Stop> {
        let problem = match items::single_number(&self.sequence(chain, scope)?) {
            Some(Numeric::Finite(value))
                if let Some(index) =
                    value.to_i64().filter(|index| i32::try_from(*index).is_ok()) =>
            {
                return Ok(index);
            }
            Some(_) => "out of integer range",
            None => "not a single numeric value",
        };
        Err(error(
            SqlState::INVALID_SQL_JSON_SUBSCRIPT,
            format!("jsonpath array subscript is {problem}"),
        ))
    }

    /// `.**{first to last}`: the item and its descendants at those depths, in document order.
    /// `{last}` alone selects the scalars below the item.
    fn descend(
        &mut self,
        depths: (Option<u32>, Option<u32>),
        rest: &[Step],
        item: Item<'a>,
        scope: Scope<'_, 'a>,
        sink: &mut Sink<'_, 'a>,
    ) -> Flow {
        let scope = Scope { is_tolerant: true, ..scope };
        let mut pending = vec![(0, item)];
        while let Some((depth, item)) = pending.pop() {
            interrupt::tick();
            if depths.1.is_none_or(|last| depth < last) {
                pending.extend(children(&item).into_iter().rev().map(|child| (depth + 1, child)));
            }
            let is_selected = match depths {
                (Some(first), _) => depth >= first,
                (None, last) => last.is_none() && depth > 0 && !is_container(&item),
            };
            // An error at the container itself, if it is going to be suppressed, does not hide the
            // descendants.
            let survives_error = depth == 0 && scope.is_silent && is_container(&item);
            match if is_selected { self.follow(rest, item, scope, sink) } else { Ok(()) } {
                Err(Stop::Error(_)) if survives_error => {}
                outcome => outcome?,
            }
        }
        Ok(())
    }

    /// `.keyvalue()`
    fn key_values(
        &mut self,
        object: &Json,
        rest: &[Step],
        scope: Scope<'_, 'a>,
        sink: &mut Sink<'_, 'a>,
    ) -> Flow {
        let Json::Object(members) = object else {
            return Err(error(
                SqlState::SQL_JSON_OBJECT_NOT_FOUND,
                "jsonpath item method .keyvalue() can only be applied to an object",
            ));
        };
        let id = self.ids.of(object);
        members.iter().try_for_each(|(key, value)| {
            let fields = [
                ("id", Json::Number(id.to_string())),
                ("key", Json::String(key.clone())),
                ("value", value.clone()),
            ];
            let pair = Json::Object(
                fields.into_iter().map(|(name, value)| (name.to_owned(), value)).collect(),
            );
            self.ids.enter(pair.clone());
            let outcome = self.follow(rest, Cow::Owned(pair), scope, sink);
            self.ids.leave();
            outcome
        })
    }

    fn condition(&mut self, chain: &Chain, scope: Scope<'_, 'a>) -> Result<Truth, Stop> {
        match &chain.head {
            Head::Predicate(predicate) => stack::guarded(|| self.predicate(predicate, scope)),
            _ => Err(error(SqlState::INTERNAL_ERROR, "a jsonpath condition is no predicate")),
        }
    }

    fn predicate(&mut self, predicate: &Predicate, scope: Scope<'_, 'a>) -> Result<Truth, Stop> {
        let (scope, time_zone) = (Scope { is_silent: true, ..scope }, self.time_zone);
        match predicate {
            Predicate::And(left, right) => self.connective(false, left, right, scope),
            Predicate::Or(left, right) => self.connective(true, left, right, scope),
            Predicate::Not(operand) => Ok(self.condition(operand, scope)?.map(|truth| !truth)),
            Predicate::IsUnknown(operand) => Ok(Some(self.condition(operand, scope)?.is_none())),
            Predicate::Exists(operand) => suppressed(self.yields_any(operand, scope)),
            Predicate::Compare(op, left, right) => {
                self.any_pair(left, right, scope, |a, b| items::compare(*op, a, b, time_zone))
            }
            Predicate::StartsWith(left, right) => {
                self.any_pair(left, right, scope, |a, b| match (a, b) {
                    (Json::String(text), Json::String(prefix)) => {
                        Ok(Some(text.starts_with(prefix.as_str())))
                    }
                    _ => Ok(None),
                })
            }
            Predicate::LikeRegex { operand, regex, .. } => {
                let Some(texts) = suppressed(self.operand(operand, scope))? else {
                    return Ok(None);
                };
                self.any(texts.iter().map(|item| {
                    Ok(if let Json::String(text) = &**item {
                        regex.0.is_match(text).ok()
                    } else {
                        None
                    })
                }))
            }
        }
    }

    /// `&&`, for which false is `decisive`, or `||`, for which true is.
    fn connective(
        &mut self,
        decisive: bool,
        left: &Chain,
        right: &Chain,
        scope: Scope<'_, 'a>,
    ) -> Result<Truth, Stop> {
        let left = self.condition(left, scope)?;
        if left == Some(decisive) {
            return Ok(left);
        }
        let right = self.condition(right, scope)?;
        Ok(if right == Some(decisive) { right } else { left.and(right) })
    }

    fn any_pair(
        &mut self,
        left: &Chain,
        right: &Chain,
        scope: Scope<'_, 'a>,
        test: impl Fn(&Json, &Json) -> Result<Truth, ValueError>,
    ) -> Result<Truth, Stop> {
        let (left, right) =
            (suppressed(self.operand(left, scope))?, suppressed(self.operand(right, scope))?);
        let Some((left, right)) = left.zip(right) else { return Ok(None) };
        self.any(
            left.iter().flat_map(|a| right.iter().map(move |b| (a, b))).map(|(a, b)| test(a, b)),
        )
    }

    /// Whether any test is true. In lax mode true outranks unknown; in strict mode unknown outranks
    /// true.
    fn any(&self, tests: impl Iterator<Item = Result<Truth, ValueError>>) -> Result<Truth, Stop> {
        let (decisive, mut result) = (self.is_lax.then_some(true), Some(false));
        for test in tests {
            interrupt::tick();
            match test.map_err(Stop::Fatal)? {
                truth if truth == decisive => return Ok(truth),
                Some(false) => {}
                truth => result = truth,
            }
        }
        Ok(result)
    }
}

fn works_on_arrays(step: &Step) -> bool {
    matches!(
        step,
        Step::AnyElement
            | Step::Elements(_)
            | Step::AnyLevel { .. }
            | Step::Method(Method::Type | Method::Size)
    )
}

/// `.abs()`, `.floor()` and `.ceiling()`
fn rounded(method: Method, item: &Json) -> Result<Item<'static>, Stop> {
    let value = item.as_numeric().ok_or_else(|| {
        error(
            SqlState::NON_NUMERIC_SQL_JSON_ITEM,
            format!(
                "jsonpath item method .{}() can only be applied to a numeric value",
                method.name()
            ),
        )
    })?;
    let result = match method {
        Method::Floor => decimal::floor(&value),
        Method::Ceiling => decimal::ceil(&value),
        _ => Ok(decimal::abs(&value)),
    };
    result.map(number).map_err(Stop::Error)
}

/// The result of `.type()`.
fn type_of(json: &Json) -> Item<'static> {
    Cow::Owned(Json::String(items::type_name(json).to_owned()))
}

fn missing_key(scope: Scope<'_, '_>, key: &str) -> Flow {
    scope.mismatch(
        SqlState::SQL_JSON_MEMBER_NOT_FOUND,
        format_args!("JSON object does not contain key \"{key}\""),
    )
}
