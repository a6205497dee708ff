//! Access levels of ACL rules.

use super::Access;

/// The access level of a rule, ordered by merge precedence: of two rules with the same label, the
/// greater wins.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Level {
    Read,
    /// Read, and list by prefix. Applies only to keys.
    List,
    /// Read, list and write.
    Write,
    Deny,
}

impl Level {
    /// Parses a level name, ignoring case.
    pub fn parse(name: &str) -> Option<Self> {
        let levels = [
            ("read", Self::Read),
            ("list", Self::List),
            ("write", Self::Write),
            ("deny", Self::Deny),
        ];
        levels
            .into_iter()
            .find(|(level_name, _)| name.eq_ignore_ascii_case(level_name))
            .map(|(_, level)| level)
    }

    /// Returns the more restrictive of two levels.
    pub(super) fn most_restrictive(self, other: Self) -> Self {
        if self == Self::Deny {
            self
        } else if other == Self::Deny {
            other
        } else {
            self.min(other)
        }
    }

    /// Returns `true` if this level grants `access`, and `false` if it denies it.
    pub const fn grants(self, access: Access) -> bool {
        match self {
            Self::Read => matches!(access, Access::Read),
            Self::List => matches!(access, Access::Read | Access::List),
            Self::Write => true,
            Self::Deny => false,
        }
    }
}
