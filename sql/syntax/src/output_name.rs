//! The names that PostgreSQL gives to output columns without an alias.

use sqlparser::ast::{
    ArrayElemTypeDef, BinaryOperator, DataType, Expr, Function, FunctionArg, FunctionArgExpr,
    FunctionArguments, ObjectName, SelectItem, SetExpr,
};

use crate::built_in_types::built_in;
use crate::ident::{ident_name, name_parts};
use crate::rewrite::ROW_VALUE;

/// The name of an expression's column.
pub fn of(expr: &Expr) -> String {
    strong(expr).or_else(|| weak(expr)).unwrap_or_else(|| "?column?".to_owned())
}

/// Names that also show through a cast.
fn strong(expr: &Expr) -> Option<String> {
    Some(match expr {
        Expr::Identifier(ident) => ident_name(ident),
        Expr::CompoundIdentifier(parts) => ident_name(parts.last()?),
        Expr::QualifiedWildcard(row, _) => last_part(row)?,
        Expr::Function(function) => function_name(function)?,
        Expr::Nested(inner) | Expr::Collate { expr: inner, .. } => return strong(inner),
        Expr::Subquery(query) => return query_name(query.body.as_ref()),
        Expr::Extract { .. } => "extract".into(),
        Expr::Position { .. } => "position".into(),
        Expr::Substring { .. } => "substring".into(),
        Expr::Overlay { .. } => "overlay".into(),
        Expr::Trim { trim_where, .. } => match trim_where {
            Some(sqlparser::ast::TrimWhereField::Leading) => "ltrim".into(),
            Some(sqlparser::ast::TrimWhereField::Trailing) => "rtrim".into(),
            _ => "btrim".into(),
        },
        Expr::AtTimeZone { .. } => "timezone".into(),
        Expr::IsNormalized { negated: false, .. } => "is_normalized".into(),
        Expr::BinaryOp { op: BinaryOperator::Overlaps, .. } => "overlaps".into(),
        Expr::Exists { negated: false, .. } => "exists".into(),
        Expr::Array(_) => "array".into(),
        Expr::Tuple(_) => "row".into(),
        Expr::CompoundFieldAccess { root, access_chain } => {
            let field = access_chain.iter().rev().find_map(|access| match access {
                sqlparser::ast::AccessExpr::Dot(field) => Some(field),
                sqlparser::ast::AccessExpr::Subscript(_) => None,
            });
            return match field {
                Some(field) => strong(field),
                None => return of_subscripted(root),
            };
        }
        // A cast shows what is below it when that has a name of its own.
        Expr::Cast { expr, .. } | Expr::Case { else_result: Some(expr), .. } => {
            return strong(expr);
        }
        _ => return None,
    })
}

fn of_subscripted(root: &Expr) -> Option<String> {
    strong(root).or_else(|| weak(root))
}

/// Names that a cast's type comes before.
fn weak(expr: &Expr) -> Option<String> {
    match expr {
        Expr::Nested(inner) | Expr::Collate { expr: inner, .. } => weak(inner),
        Expr::Cast { data_type, .. } => type_name(data_type),
        Expr::TypedString(typed) => type_name(&typed.data_type),
        Expr::Interval(_) => Some("interval".into()),
        Expr::Case { .. } => Some("case".into()),
        _ => None,
    }
}

fn type_name(data_type: &DataType) -> Option<String> {
    match (built_in(data_type), data_type) {
        (Ok(ty), _) => Some(ty.scalar.internal_name().to_owned()),
        (Err(_), DataType::Custom(name, _)) => name_parts(name).ok()?.pop(),
        (
            Err(_),
            DataType::Array(
                ArrayElemTypeDef::SquareBracket(element, _)
                | ArrayElemTypeDef::Qualified(element, _),
            ),
        ) => type_name(element),
        (Err(_), _) => None,
    }
}

fn last_part(name: &ObjectName) -> Option<String> {
    name.0.last().and_then(|part| part.as_ident()).map(ident_name)
}

fn function_name(function: &Function) -> Option<String> {
    let name = last_part(&function.name)?;
    if let (ROW_VALUE, FunctionArguments::List(list)) = (name.as_str(), &function.args) {
        // The row goes by the name of its table.
        return match list.args.first()? {
            FunctionArg::Unnamed(FunctionArgExpr::QualifiedWildcard(row)) => last_part(row),
            _ => None,
        };
    }
    Some(name)
}

fn query_name(body: &SetExpr) -> Option<String> {
    match body {
        SetExpr::Select(select) => match select.projection.first()? {
            SelectItem::UnnamedExpr(expr) => Some(of(expr)),
            SelectItem::ExprWithAlias { alias, .. } => Some(ident_name(alias)),
            _ => None,
        },
        SetExpr::Query(query) => query_name(query.body.as_ref()),
        SetExpr::SetOperation { left, .. } => query_name(left),
        SetExpr::Values(_) => Some("column1".into()),
        _ => None,
    }
}
