//! Which relations no longer show an older snapshot the rows that it has read from them.

use std::collections::BTreeSet;

use common::ids::Oid;

use crate::objects::Table;
use crate::objects::declarative_partitions::PartitionBound;
use crate::state::CatalogState;

impl CatalogState {
    /// Whether a snapshot that has `read` some relations in the schema `before` would miss rows or
    /// values of them in `relation`.
    pub fn replaces(&self, relation: Oid, before: &Self, read: &BTreeSet<Oid>) -> bool {
        let Some((schema, name)) = self.place_of(relation) else { return false };
        let in_place = before.contents.relation_named(schema, name);
        let in_place = in_place.filter(|old| before.is_covered(*old, read));
        // A schema's name or the search path can lead to the successor in another schema.
        let displaced = read.iter().copied().filter(|old| {
            let place = before.place_of(*old);
            place.is_some_and(|(_, known)| known == name) && place != self.place_of(*old)
        });
        if in_place.into_iter().chain(displaced).any(|old| !self.shows_alike(relation, before, old))
        {
            return true;
        }
        let (Some(old), Some(now)) = (before.table_ref(relation), self.table_ref(relation)) else {
            return false;
        };
        let (had, has) = (before.members(relation), self.members(relation));
        let is_lost = |member: &Oid| {
            !has.contains(member) || self.position_of(*member) != before.position_of(*member)
        };
        if had.iter().any(|member| is_lost(member) && before.is_covered(*member, read)) {
            return true;
        }
        before.is_covered(relation, read)
            && (has_replaced_column(old, now) || self.has_new_sibling_of_default(&had, before))
    }

    /// Whether a relation and its descendants have the definitions that they had `before`.
    pub fn defines_alike(&self, relation: Oid, before: &Self) -> bool {
        self.table_ref(relation) == before.table_ref(relation)
            && self.view_ref(relation) == before.view_ref(relation)
            && self.descendants(relation) == before.descendants(relation)
    }

    /// Whether a relation or one of its ancestors is among some relations.
    fn is_covered(&self, relation: Oid, relations: &BTreeSet<Oid>) -> bool {
        let (mut open, mut seen) = (vec![relation], BTreeSet::new());
        while let Some(next) = open.pop() {
            if relations.contains(&next) {
                return true;
            }
            let parents = self.table_ref(next).into_iter().flat_map(|table| &table.parents);
            open.extend(parents.filter(|parent| seen.insert(**parent)));
        }
        false
    }

    /// The schema and the name of a table or a view.
    fn place_of(&self, relation: Oid) -> Option<(Oid, &str)> {
        let table = self.table_ref(relation).map(|table| (table.schema, table.name.as_str()));
        table.or_else(|| self.view_ref(relation).map(|view| (view.schema, view.name.as_str())))
    }

    /// The parents and the bound of a declarative partition.
    fn position_of(&self, table: Oid) -> Option<(&[Oid], &PartitionBound)> {
        let table = self.table_ref(table)?;
        Some((&table.parents, table.partition_bound.as_ref()?))
    }

    /// Whether `relation` is the table that `old` was `before`, or a view with the same query.
    fn shows_alike(&self, relation: Oid, before: &Self, old: Oid) -> bool {
        match (self.view_ref(relation), before.view_ref(old)) {
            (Some(now), Some(then)) => now.query.definition == then.query.definition,
            _ => relation == old,
        }
    }

    /// The descendants of a table that every session reads with it.
    fn members(&self, table: Oid) -> BTreeSet<Oid> {
        let all = self.descendants(table).into_iter();
        all.filter(|it| !self.is_of_other_session(it, None)).map(|it| it.oid).collect()
    }

    /// Whether there is a new partition whose rows a default partition among some `members` may
    /// have held `before`.
    fn has_new_sibling_of_default(&self, members: &BTreeSet<Oid>, before: &Self) -> bool {
        let is_default = |table: &&Table| table.partition_bound == Some(PartitionBound::Default);
        let defaults = members.iter().filter_map(|oid| before.table_ref(*oid)).filter(is_default);
        let mut siblings = defaults.flat_map(|it| &it.parents).flat_map(|it| self.children(*it));
        siblings.any(|sibling| !members.contains(&sibling.oid))
    }
}

fn has_replaced_column(old: &Table, now: &Table) -> bool {
    let mut columns = old.visible_columns();
    columns.any(|old| now.column_named(&old.name).is_some_and(|now| now.attnum != old.attnum))
}
