//! Privileges on objects: access control lists, with PostgreSQL's rules of who may pass on
//! and take back what.
//!
//! Everything here is arithmetic over lists; who is a member of whom is said by [`Members`].

use common::ids::Oid;
use serde::{Deserialize, Serialize};

/// Everybody, as a grantee.
pub const PUBLIC: Oid = Oid(0);

/// A set of privileges.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Serialize, Deserialize)]
pub struct Privileges(u16);

/// Each privilege with its letter in an access list and its name in SQL, in PostgreSQL's order.
pub const PRIVILEGES: [(Privileges, char, &str); 15] = [
    (Privileges::INSERT, 'a', "INSERT"),
    (Privileges::SELECT, 'r', "SELECT"),
    (Privileges::UPDATE, 'w', "UPDATE"),
    (Privileges::DELETE, 'd', "DELETE"),
    (Privileges::TRUNCATE, 'D', "TRUNCATE"),
    (Privileges::REFERENCES, 'x', "REFERENCES"),
    (Privileges::TRIGGER, 't', "TRIGGER"),
    (Privileges::EXECUTE, 'X', "EXECUTE"),
    (Privileges::USAGE, 'U', "USAGE"),
    (Privileges::CREATE, 'C', "CREATE"),
    (Privileges::TEMPORARY, 'T', "TEMPORARY"),
    (Privileges::CONNECT, 'c', "CONNECT"),
    (Privileges::SET, 's', "SET"),
    (Privileges::ALTER_SYSTEM, 'A', "ALTER SYSTEM"),
    (Privileges::MAINTAIN, 'm', "MAINTAIN"),
];

impl Privileges {
    pub const NONE: Self = Self(0);
    pub const INSERT: Self = Self(1);
    pub const SELECT: Self = Self(1 << 1);
    pub const UPDATE: Self = Self(1 << 2);
    pub const DELETE: Self = Self(1 << 3);
    pub const TRUNCATE: Self = Self(1 << 4);
    pub const REFERENCES: Self = Self(1 << 5);
    pub const TRIGGER: Self = Self(1 << 6);
    pub const EXECUTE: Self = Self(1 << 7);
    pub const USAGE: Self = Self(1 << 8);
    pub const CREATE: Self = Self(1 << 9);
    pub const TEMPORARY: Self = Self(1 << 10);
    pub const CONNECT: Self = Self(1 << 11);
    pub const SET: Self = Self(1 << 12);
    pub const ALTER_SYSTEM: Self = Self(1 << 13);
    /// On tables. It is not among [`ObjectClass::all`], since an owner always has it.
    pub const MAINTAIN: Self = Self(1 << 14);

    /// What is in one of them.
    #[must_use]
    pub const fn and(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }

    /// What is in both.
    #[must_use]
    pub const fn common(self, other: Self) -> Self {
        Self(self.0 & other.0)
    }

    /// What is in this one only.
    #[must_use]
    pub const fn without(self, other: Self) -> Self {
        Self(self.0 & !other.0)
    }

    /// Whether all of `other` is in it.
    pub const fn has(self, other: Self) -> bool {
        self.0 & other.0 == other.0
    }

    /// Whether there is none.
    pub const fn is_empty(self) -> bool {
        self.0 == 0
    }

    /// The privilege of a name in SQL, in any case.
    pub fn named(name: &str) -> Option<Self> {
        let name = name.to_ascii_uppercase();
        let name = if name == "TEMP" { "TEMPORARY" } else { &name };
        PRIVILEGES.iter().find(|known| known.2 == name).map(|known| known.0)
    }

    /// Those that are in it, one by one.
    pub fn each(self) -> impl Iterator<Item = (Self, char, &'static str)> {
        PRIVILEGES.into_iter().filter(move |known| self.has(known.0))
    }
}

/// The kinds of objects that have access lists.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub enum ObjectClass {
    /// Views too.
    Table,
    Column,
    Sequence,
    Database,
    Routine,
    Language,
    LargeObject,
    Schema,
    Parameter,
    Tablespace,
    ForeignDataWrapper,
    Server,
    Type,
}

impl ObjectClass {
    /// The letter of the kind in `acldefault`, and in pg_default_acl.
    pub const fn letter(self) -> char {
        match self {
            Self::Table => 'r',
            Self::Column => 'c',
            Self::Sequence => 's',
            Self::Database => 'd',
            Self::Routine => 'f',
            Self::Language => 'l',
            Self::LargeObject => 'L',
            Self::Schema => 'n',
            Self::Parameter => 'p',
            Self::Tablespace => 't',
            Self::ForeignDataWrapper => 'F',
            Self::Server => 'S',
            Self::Type => 'T',
        }
    }

    /// The kind of a letter.
    pub fn of_letter(letter: char) -> Option<Self> {
        use ObjectClass as C;
        const ALL: [ObjectClass; 13] = [
            C::Table,
            C::Column,
            C::Sequence,
            C::Database,
            C::Routine,
            C::Language,
            C::LargeObject,
            C::Schema,
            C::Parameter,
            C::Tablespace,
            C::ForeignDataWrapper,
            C::Server,
            C::Type,
        ];
        ALL.into_iter().find(|class| class.letter() == letter)
    }

    /// The privileges that there are for such an object.
    pub const fn all(self) -> Privileges {
        use Privileges as P;
        match self {
            Self::Table => P::INSERT
                .and(P::SELECT)
                .and(P::UPDATE)
                .and(P::DELETE)
                .and(P::TRUNCATE)
                .and(P::REFERENCES)
                .and(P::TRIGGER),
            Self::Column => P::INSERT.and(P::SELECT).and(P::UPDATE).and(P::REFERENCES),
            Self::Sequence => P::USAGE.and(P::SELECT).and(P::UPDATE),
            Self::Database => P::CREATE.and(P::TEMPORARY).and(P::CONNECT),
            Self::Routine => P::EXECUTE,
            Self::Language | Self::ForeignDataWrapper | Self::Server | Self::Type => P::USAGE,
            Self::LargeObject => P::SELECT.and(P::UPDATE),
            Self::Schema => P::USAGE.and(P::CREATE),
            Self::Parameter => P::SET.and(P::ALTER_SYSTEM),
            Self::Tablespace => P::CREATE,
        }
    }

    /// What everybody has while nothing was said of the object.
    const fn of_everybody(self) -> Privileges {
        match self {
            Self::Database => Privileges::TEMPORARY.and(Privileges::CONNECT),
            Self::Routine => Privileges::EXECUTE,
            Self::Language | Self::Type => Privileges::USAGE,
            _ => Privileges::NONE,
        }
    }

    /// The list of an object of which nothing was said.
    pub fn default_acl(self, owner: Oid) -> Acl {
        if self == Self::Column {
            return Acl::default();
        }
        let item = |grantee, privileges| AclItem {
            grantee,
            grantor: owner,
            privileges,
            grantable: Privileges::NONE,
        };
        let everybody = self.of_everybody();
        let mut items = Vec::new();
        if !everybody.is_empty() {
            items.push(item(PUBLIC, everybody));
        }
        items.push(item(owner, self.all()));
        Acl(items)
    }
}

/// The privileges that one role has granted to another.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct AclItem {
    /// [`PUBLIC`] for everybody.
    pub grantee: Oid,
    pub grantor: Oid,
    pub privileges: Privileges,
    /// What the grantee may pass on.
    pub grantable: Privileges,
}

/// An access control list, in the order in which PostgreSQL shows it.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Acl(pub Vec<AclItem>);

/// Which roles have the privileges of which others.
pub trait Members {
    /// Whether a role may do what another one may.
    fn has_privileges_of(&self, member: Oid, role: Oid) -> bool;
}

/// Why a list cannot be changed in the way that was asked for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum AclRefusal {
    /// Others have it from the one who loses it, and CASCADE was not said.
    DependentPrivileges,
    /// It would go back to who has given it.
    Circular,
}

impl AclRefusal {
    /// PostgreSQL's message.
    pub const fn message(self) -> &'static str {
        match self {
            Self::DependentPrivileges => "dependent privileges exist",
            Self::Circular => "grant options cannot be granted back to your own grantor",
        }
    }
}

type Changed = Result<Acl, AclRefusal>;

impl Acl {
    /// The list with an item's privileges given to the grantee.
    pub fn granted(&self, item: AclItem, owner: Oid, members: &dyn Members) -> Changed {
        if !item.grantable.is_empty() {
            self.refuse_circle(item, owner, members)?;
        }
        Ok(self.with(item, |old| AclItem {
            privileges: old.privileges.and(item.privileges),
            grantable: old.grantable.and(item.grantable),
            ..old
        }))
    }

    /// The list without an item's privileges, and what others have by them.
    pub fn revoked(
        &self,
        item: AclItem,
        owner: Oid,
        cascade: bool,
        members: &dyn Members,
    ) -> Changed {
        let old = self
            .0
            .iter()
            .find(|known| (known.grantee, known.grantor) == (item.grantee, item.grantor));
        let lost = old.map_or(Privileges::NONE, |old| old.grantable.common(item.grantable));
        let list = self.with(item, |old| AclItem {
            privileges: old.privileges.without(item.privileges),
            grantable: old.grantable.without(item.grantable),
            ..old
        });
        if lost.is_empty() {
            Ok(list)
        } else {
            list.without_dependents(item.grantee, lost, owner, cascade, members)
        }
    }

    /// The list with the item of the same grantee and grantor changed; one that is empty then is
    /// left out.
    fn with(&self, item: AclItem, change: impl FnOnce(AclItem) -> AclItem) -> Self {
        let mut items = self.0.clone();
        let at = items
            .iter()
            .position(|known| (known.grantee, known.grantor) == (item.grantee, item.grantor));
        let old = at.map_or(
            AclItem { privileges: Privileges::NONE, grantable: Privileges::NONE, ..item },
            |at| items[at],
        );
        let new = change(old);
        match at {
            Some(at) if new.privileges.is_empty() && new.grantable.is_empty() => {
                items.remove(at);
            }
            Some(at) => items[at] = new,
            None if new.privileges.is_empty() && new.grantable.is_empty() => {}
            None => items.push(new),
        }
        Self(items)
    }

    /// Revokes what a role has granted and may no longer grant.
    fn without_dependents(
        self,
        grantee: Oid,
        lost: Privileges,
        owner: Oid,
        cascade: bool,
        members: &dyn Members,
    ) -> Changed {
        // An owner can pass on everything.
        if grantee == owner {
            return Ok(self);
        }
        let lost = lost.without(self.grantable(grantee, owner, lost, members));
        let mut list = self;
        while let Some(passed) = list
            .0
            .iter()
            .find(|item| item.grantor == grantee && !item.privileges.common(lost).is_empty())
            .copied()
        {
            if !cascade {
                return Err(AclRefusal::DependentPrivileges);
            }
            list = list.revoked(
                AclItem { privileges: lost, grantable: lost, ..passed },
                owner,
                cascade,
                members,
            )?;
        }
        Ok(list)
    }

    /// Nobody may have a grant option by way of himself.
    fn refuse_circle(
        &self,
        item: AclItem,
        owner: Oid,
        members: &dyn Members,
    ) -> Result<(), AclRefusal> {
        if item.grantor == owner {
            return Ok(());
        }
        // What is left when all that the grantee can pass on is taken back.
        let mut list = self.clone();
        while let Some(own) = list
            .0
            .iter()
            .find(|known| known.grantee == item.grantee && !known.grantable.is_empty())
            .copied()
        {
            list = list.revoked(
                AclItem { privileges: Privileges::NONE, ..own },
                owner,
                true,
                members,
            )?;
        }
        let left = list.grantable(item.grantor, owner, item.grantable, members);
        if left.has(item.grantable) { Ok(()) } else { Err(AclRefusal::Circular) }
    }

    /// Which of `wanted` a role has, directly or through roles whose privileges it has.
    pub fn allowed(&self, role: Oid, wanted: Privileges, members: &dyn Members) -> Privileges {
        let counts = |item: &&AclItem| {
            item.grantee == PUBLIC || members.has_privileges_of(role, item.grantee)
        };
        self.0
            .iter()
            .filter(counts)
            .fold(Privileges::NONE, |all, item| all.and(item.privileges))
            .common(wanted)
    }

    /// Which of `wanted` a role may pass on.
    pub fn grantable(
        &self,
        role: Oid,
        owner: Oid,
        wanted: Privileges,
        members: &dyn Members,
    ) -> Privileges {
        if members.has_privileges_of(role, owner) {
            return wanted;
        }
        let counts = |item: &&AclItem| {
            item.grantee != PUBLIC && members.has_privileges_of(role, item.grantee)
        };
        self.0
            .iter()
            .filter(counts)
            .fold(Privileges::NONE, |all, item| all.and(item.grantable))
            .common(wanted)
    }

    /// Which of `wanted` a role was itself given the right to pass on.
    fn grantable_itself(&self, role: Oid, owner: Oid, wanted: Privileges) -> Privileges {
        if role == owner {
            return wanted;
        }
        let own = self.0.iter().filter(|item| item.grantee == role);
        own.fold(Privileges::NONE, |all, item| all.and(item.grantable)).common(wanted)
    }

    /// In whose name a role passes on privileges, and which of `wanted` that one may: `privileges`
    /// are the roles whose privileges it has, itself first.
    pub fn best_grantor(
        &self,
        privileges: &[Oid],
        is_superuser: bool,
        owner: Oid,
        wanted: Privileges,
    ) -> (Oid, Privileges) {
        let own = privileges.first().copied().unwrap_or(owner);
        if is_superuser || own == owner {
            return (owner, wanted);
        }
        let mut best = (own, Privileges::NONE);
        for role in privileges {
            let found = self.grantable_itself(*role, owner, wanted);
            if found == wanted {
                return (*role, found);
            }
            if found.0.count_ones() > best.1.0.count_ones() {
                best = (*role, found);
            }
        }
        best
    }

    /// The list after another role has become the owner: what the old one had and gave is the new
    /// one's.
    #[must_use]
    pub fn owned_by(&self, old: Oid, new: Oid) -> Self {
        let moved = |role: Oid| if role == old { new } else { role };
        let mut items: Vec<AclItem> = Vec::with_capacity(self.0.len());
        for item in &self.0 {
            let item =
                AclItem { grantee: moved(item.grantee), grantor: moved(item.grantor), ..*item };
            match items
                .iter_mut()
                .find(|known| (known.grantee, known.grantor) == (item.grantee, item.grantor))
            {
                Some(known) => {
                    known.privileges = known.privileges.and(item.privileges);
                    known.grantable = known.grantable.and(item.grantable);
                }
                None => items.push(item),
            }
        }
        Self(items)
    }

    /// The same in PostgreSQL's order of comparison: lists that say the same are equal then.
    #[must_use]
    pub fn sorted(&self) -> Self {
        let mut items = self.0.clone();
        items.sort_by_key(|item| (item.grantee, item.grantor, item.privileges, item.grantable));
        Self(items)
    }

    /// Whether a role is named in it.
    pub fn names(&self, role: Oid) -> bool {
        self.0.iter().any(|item| item.grantee == role || item.grantor == role)
    }

    /// The items as PostgreSQL writes them: `grantee=letters/grantor`, a `*` after what may be
    /// passed on.
    pub fn texts(&self, name: impl Fn(Oid) -> String) -> Vec<String> {
        let text = |item: &AclItem| {
            let grantee = if item.grantee == PUBLIC { String::new() } else { name(item.grantee) };
            let mut letters = String::new();
            for (privilege, letter, _) in item.privileges.and(item.grantable).each() {
                if item.privileges.has(privilege) {
                    letters.push(letter);
                }
                if item.grantable.has(privilege) {
                    letters.push('*');
                }
            }
            format!("{grantee}={letters}/{}", name(item.grantor))
        };
        self.0.iter().map(text).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Nobody is a member of anybody.
    struct Alone;

    impl Members for Alone {
        fn has_privileges_of(&self, member: Oid, role: Oid) -> bool {
            member == role
        }
    }

    const OWNER: Oid = Oid(10);
    const A: Oid = Oid(20);
    const B: Oid = Oid(30);

    fn select(grantor: Oid, grantee: Oid, with_option: bool) -> AclItem {
        let grantable = if with_option { Privileges::SELECT } else { Privileges::NONE };
        AclItem { grantee, grantor, privileges: Privileges::SELECT, grantable }
    }

    #[test]
    fn what_was_passed_on_goes_with_the_right_to_do_so() {
        let list = ObjectClass::Table.default_acl(OWNER);
        let list = list.granted(select(OWNER, A, true), OWNER, &Alone).unwrap();
        let list = list.granted(select(A, B, false), OWNER, &Alone).unwrap();
        assert_eq!(list.texts(|oid| oid.to_string()), ["10=arwdDxt/10", "20=r*/10", "30=r/20"]);
        let all = AclItem { grantable: Privileges::SELECT, ..select(OWNER, A, true) };
        assert_eq!(list.revoked(all, OWNER, false, &Alone), Err(AclRefusal::DependentPrivileges));
        assert_eq!(
            list.revoked(all, OWNER, true, &Alone).unwrap(),
            ObjectClass::Table.default_acl(OWNER)
        );
    }

    #[test]
    fn grant_options_do_not_go_in_circles() {
        let list = Acl::default().granted(select(OWNER, A, true), OWNER, &Alone).unwrap();
        let list = list.granted(select(A, B, true), OWNER, &Alone).unwrap();
        assert_eq!(list.granted(select(B, A, true), OWNER, &Alone), Err(AclRefusal::Circular));
        assert!(list.granted(select(B, A, false), OWNER, &Alone).is_ok());
    }
}
