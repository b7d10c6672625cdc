//! Calls of scalar functions, and of set-returning functions in a select list.

use binder::expr::call::arranged;
use common::composites::{RowDefinition, RowType};
use common::types::Scalar;
use functions::resolve;
use functions::typed_expr::TypedExpr;
use tree::keywords::Special;
use tree::{Call, Function};

use crate::context::environment::Environment;
use crate::context::placeholders::{SET, has_set, placeholder};
use crate::context::{Compiler, text_literal};
use crate::error::{CompileError, Result};

impl Compiler<'_> {
    pub(crate) fn function(&self, call: &Call, env: &Environment<'_>) -> Result<TypedExpr> {
        let mut args = self.all(&call.arguments, env)?;
        match &call.function {
            Function::BuiltIn(name) => self.built_in_call(name, call, args, env),
            Function::User(function) => {
                self.routine_value(self.routine_call(function, args, None)?, env)
            }
            Function::Json(function, json) => self.json_call(*function, json, args, env),
            Function::Keyword("system_user") => {
                let setting =
                    self.call("current_setting", vec![text_literal("partita.system_user")])?;
                self.call("nullif", vec![setting, text_literal("")])
            }
            Function::Keyword(name) => self.call(name, args),
            Function::Special(Special::IsJson) => self.is_json(args),
            Function::Special(Special::FormatJson) => self.document(args.remove(0)),
            Function::Special(special) => {
                if (*special, args.len()) == (Special::IsNormalized, 1) {
                    args.push(text_literal("NFC"));
                }
                self.call(special.function(), args)
            }
        }
    }

    /// A call of a built-in scalar function.
    pub(crate) fn call(&self, name: &str, args: Vec<TypedExpr>) -> Result<TypedExpr> {
        Ok(resolve::call(&self.cx(), name, args, false)?)
    }

    fn built_in_call(
        &self,
        name: &str,
        call: &Call,
        args: Vec<TypedExpr>,
        env: &Environment<'_>,
    ) -> Result<TypedExpr> {
        let args = arranged(name, &call.names, args)?;
        if resolve::is_set_returning(name, self.cx().extensions()) {
            return self.set_in_select(name, args, env);
        }
        if name == "coalesce" && args.iter().any(|arg| has_set(&arg.expr)) {
            return Err(super::sets_not_allowed("COALESCE"));
        }
        let is_variadic = call.is_variadic && call.names.is_empty();
        let value =
            resolve::call(&self.cx(), name, self.with_searchable_tids(name, args)?, is_variadic)?;
        let ty = value.ty;
        if name.ends_with("_populate_record") { self.in_domain(value, ty) } else { Ok(value) }
    }

    /// A set-returning function in the select list.
    fn set_in_select(
        &self,
        name: &str,
        args: Vec<TypedExpr>,
        env: &Environment<'_>,
    ) -> Result<TypedExpr> {
        let collected = env
            .collected
            .filter(|_| env.sets_allowed)
            .ok_or_else(|| crate::context::placeholders::not_allowed(env.clause))?;
        let mut set = resolve::set_returning(&self.cx(), name, args)?;
        if name.ends_with("_populate_recordset") {
            set = self.set_in_domain(set)?;
        }
        if set.of_records {
            set.as_row = Some(RowType::intern(RowDefinition::anonymous(set.columns.clone())));
        }
        let ty = match (set.as_row, set.columns.as_slice()) {
            (Some(row), _) => Scalar::Row(row).into(),
            (None, [(_, ty)]) => *ty,
            _ => {
                return Err(CompileError::unsupported(format!(
                    "the set-returning function {name} in the select list"
                )));
            }
        };
        let mut sets = collected.sets.borrow_mut();
        let collation = set.expr.collation;
        // A call that stands in the list and in GROUP BY or ORDER BY is one call.
        let at = sets
            .iter()
            .position(|known| known.expr == set.expr && !set.expr.expr.is_volatile())
            .unwrap_or_else(|| {
                sets.push(set);
                sets.len() - 1
            });
        Ok(TypedExpr::new(placeholder(SET, at), ty).collated(collation))
    }
}
