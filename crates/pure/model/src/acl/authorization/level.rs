//! How far one rule reaches.

use super::Access;

/// What a rule says. The stronger of two rules with one label survives: the one that is greater
/// here.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Level {
    /// Looking at it.
    Read,
    /// Also listing what is below it; only keys know it.
    List,
    /// Also changing it.
    Write,
    /// Nothing.
    Deny,
}

impl Level {
    /// The level of this name, in any case.
    pub fn parse(name: &str) -> Option<Self> {
        let levels = [
            ("read", Self::Read),
            ("list", Self::List),
            ("write", Self::Write),
            ("deny", Self::Deny),
        ];
        levels.into_iter().find(|(known, _)| name.eq_ignore_ascii_case(known)).map(|(_, one)| one)
    }

    /// The one of two levels that gives less.
    pub(super) fn narrower(self, other: Self) -> Self {
        if self == Self::Deny {
            self
        } else if other == Self::Deny {
            other
        } else {
            self.min(other)
        }
    }

    /// Whether the rule gives this access. If not, it refuses it.
    pub const fn gives(self, access: Access) -> bool {
        match self {
            Self::Read => matches!(access, Access::Read),
            Self::List => matches!(access, Access::Read | Access::List),
            Self::Write => true,
            Self::Deny => false,
        }
    }
}
