//! The conditions that an inverted index serves ([`batch::inverted`]).

use batch::inverted::{Operand, Relation, Search};
use common::types::{Scalar, SqlType};
use datafusion::logical_expr::Expr;

use crate::access::structures::Structure;
use crate::access::terms::{Term, Test};

/// What an operator asks of its operand of type `own`.
pub(super) fn of_operator(
    symbol: &str,
    is_left: bool,
    own: SqlType,
    other: SqlType,
) -> Option<Search> {
    if let Some(kind) = own.scalar.range_kind().filter(|_| !own.is_array) {
        let operand = match other.scalar {
            Scalar::Range(of) if of == kind => Operand::Range,
            Scalar::Multirange(of) if of == kind => Operand::Multirange,
            _ => Operand::Element,
        };
        return Some(Search::Range(relation(symbol, is_left)?, operand));
    }
    let is_network = matches!(own.scalar, Scalar::Inet | Scalar::Cidr);
    Some(match (symbol, is_left) {
        _ if other.scalar.range_kind().is_some() => return None,
        ("@>", true) | ("<@", false) => Search::Contains,
        ("<@", true) | ("@>", false) => Search::Within,
        (">>" | ">>=", true) | ("<<" | "<<=", false) if is_network => Search::Contains,
        ("<<" | "<<=", true) | (">>" | ">>=", false) if is_network => Search::Within,
        ("&&", _) => Search::Overlaps,
        ("~" | "?", _) if other.scalar == Scalar::Lquery => Search::Matches,
        ("@@" | "@@@", _) if matches!(own.scalar, Scalar::Tsvector | Scalar::Jsonb) => {
            Search::Matches
        }
        ("@?", true) => Search::PathExists,
        ("?" | "?|", true) => Search::AnyKey,
        ("?&", true) => Search::AllKeys,
        ("~" | "~*", true)
            if matches!(own.scalar, Scalar::Text | Scalar::Varchar | Scalar::Name) =>
        {
            Search::Regexp { ignores_case: symbol == "~*" }
        }
        _ => return None,
    })
}

fn relation(symbol: &str, is_left: bool) -> Option<Relation> {
    Some(match (symbol, is_left) {
        ("@>", true) | ("<@", false) => Relation::Contains,
        ("<@", true) | ("@>", false) => Relation::Within,
        ("&&", _) => Relation::Overlaps,
        ("-|-", _) => Relation::Adjacent,
        ("<<", true) | (">>", false) => Relation::Before,
        (">>", true) | ("<<", false) => Relation::After,
        ("&<", true) => Relation::EndsNoLater,
        ("&<", false) => Relation::EndsNoEarlier,
        ("&>", true) => Relation::BeginsNoEarlier,
        ("&>", false) => Relation::BeginsNoLater,
        _ => return None,
    })
}

/// The terms by which a column of an inverted index is searched; none for another structure. The
/// rows must be checked against all of them, also the exact ones.
///
/// A column with scopes has one term of its own, and then equalities for the columns of a scope.
pub(crate) fn search_terms<'t>(structure: &Structure, terms: &[&'t Term]) -> Vec<&'t Term> {
    let Some((column, subject, _)) = &structure.searched else { return Vec::new() };
    let equality = |subject: &Expr| {
        let all = terms.iter().copied().filter(|term| term.test.is_equality());
        all.filter(|term| &term.subject.expr == subject).min_by_key(|term| !term.test.is_single())
    };
    let own = terms.iter().copied().filter(|term| term.subject.expr == *subject);
    if column.is_scalar() {
        let limits = own.filter(|term| term.bounds_keys() && term.test != Test::IsNotNull);
        return equality(subject).map_or_else(|| limits.collect(), |term| vec![term]);
    }
    let served = own.filter(|term| {
        term.subject.is_bare() && term.test.search().is_some_and(|search| column.serves(search))
    });
    if !column.is_scoped() {
        return served.collect();
    }
    let best = served.min_by_key(|term| (is_one_sided(term), term.needs.is_empty()));
    let Some(best) = best else { return Vec::new() };
    std::iter::once(best).chain(structure.scope.iter().map_while(equality)).collect()
}

fn is_one_sided(term: &Term) -> bool {
    use Relation::{Adjacent, Contains, Equals, Overlaps, Within};
    matches!(term.test, Test::Has(Search::Range(relation, _), _)
        if !matches!(relation, Equals | Contains | Within | Overlaps | Adjacent))
}
