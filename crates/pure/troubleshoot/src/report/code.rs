//! The table of findings, which declares every [`Code`].
//!
//! A row has the variant, its released text, its statuses, its audience as `Extent/Detail`, its
//! meaning and, unless it is always OK, its remedy. The first status is the default. Meanings and
//! remedies are Markdown, with links relative to the generated `docs/reference/findings.md`.

mod remedies;
#[macro_use]
mod table;

use std::{cmp::Ordering, fmt};

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::{
    audience::{Detail, Extent},
    status::Status,
};

macro_rules! declare {
    ($($section:literal {
        $($name:ident $text:literal $($status:ident)|+, $extent:ident / $detail:ident,
            $meaning:literal $(, $remedy:expr)?;)*
    })*) => {
        /// The condition that a finding reports. Scripts match on its text, `hop.condition`. A
        /// check that passed has the name of its hop alone.
        #[derive(Clone, Debug, PartialEq, Eq, Hash)]
        pub enum Code {
            $($($name,)*)*
            /// A code that only another release knows.
            Unlisted(Unlisted),
        }

        impl Code {
            /// The title and the codes of each section of the table.
            pub const SECTIONS: &[(&str, &[Self])] = &[$(($section, &[$(Self::$name),*])),*];

            /// Reads the text of a code that was received. Any text is valid.
            pub fn decode(text: &str) -> Self {
                match text {
                    $($($text => Self::$name,)*)*
                    _ => Self::Unlisted(Unlisted(text.into())),
                }
            }

            pub fn as_str(&self) -> &str {
                match self {
                    $($(Self::$name => $text,)*)*
                    Self::Unlisted(Unlisted(text)) => text,
                }
            }

            const fn row(&self) -> &'static Row {
                match self {
                    $($(Self::$name => &Row {
                        statuses: &[$(Status::$status),+],
                        audience: Some((Extent::$extent, Detail::$detail)),
                        meaning: $meaning,
                        remedy: ($($remedy,)? "",).0,
                    },)*)*
                    Self::Unlisted(_) => &UNLISTED,
                }
            }
        }
    };
}

table!(declare);

struct Row {
    statuses: &'static [Status],
    audience: Option<(Extent, Detail)>,
    meaning: &'static str,
    remedy: &'static str,
}

const UNLISTED: Row = Row {
    statuses: &[Status::Unknown, Status::Ok, Status::Warning, Status::Broken],
    audience: None,
    meaning: "",
    remedy: "",
};

/// The text of a code that has no row. The field is private, so that a code has only one value.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Unlisted(Box<str>);

/// The hop that a code is about, for the rules that apply to all of a hop's codes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Group {
    Application,
    Certificate,
    Destination,
    Dns,
    Export,
    Inbound,
    Intention,
    Peering,
    Proxy,
    Reach,
    Request,
    Sidecar,
    Source,
    Terms,
    Traffic,
    Tunnel,
    Upstream,
    Other,
}

impl Code {
    /// Returns the statuses that the row declares, the default first.
    pub const fn statuses(&self) -> &'static [Status] {
        self.row().statuses
    }

    /// Returns `true` if a finding may have `status`. Any fault may be `Unknown` instead of
    /// `Broken`, because other evidence can contradict it.
    pub fn permits(&self, status: Status) -> bool {
        self.statuses().contains(&status)
            || (status == Status::Unknown && self.statuses().contains(&Status::Broken))
    }

    /// Returns `None` for an unlisted code.
    pub(crate) const fn audience(&self) -> Option<(Extent, Detail)> {
        self.row().audience
    }

    pub const fn meaning(&self) -> &'static str {
        self.row().meaning
    }

    /// Returns the general remedy, which is empty for a code that is always OK or is unlisted.
    pub const fn remedy(&self) -> &'static str {
        self.row().remedy
    }

    /// Returns the remedy with each link reduced to its text.
    pub fn advice(&self) -> String {
        let mut text = String::new();
        let mut rest = self.remedy();
        while let Some((before, target)) = rest.split_once("](") {
            text.extend(before.rsplit_once('[').into_iter().flat_map(<[&str; 2]>::from));
            rest = target.split_once(')').map_or("", |(_, after)| after);
        }
        text + rest
    }

    /// Returns the group. It follows from the text, so that an unlisted code has one too.
    pub fn group(&self) -> Group {
        let hop = self.as_str().split('.').next().unwrap_or_default();
        serde_json::from_value(hop.into()).unwrap_or(Group::Other)
    }
}

/// The empty code, which a finding without the field has.
impl Default for Code {
    fn default() -> Self {
        Self::Unlisted(Unlisted::default())
    }
}

/// Orders by text, so that moving a row changes no report.
impl Ord for Code {
    fn cmp(&self, other: &Self) -> Ordering {
        self.as_str().cmp(other.as_str())
    }
}

impl PartialOrd for Code {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl fmt::Display for Code {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

impl Serialize for Code {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.as_str())
    }
}

impl<'de> Deserialize<'de> for Code {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        String::deserialize(deserializer).map(|text| Self::decode(&text))
    }
}

#[cfg(test)]
mod tests {
    /// Lets this crate's tests assert the released text. Product code must name the variant.
    impl PartialEq<&str> for super::Code {
        fn eq(&self, text: &&str) -> bool {
            self.as_str() == *text
        }
    }
}
