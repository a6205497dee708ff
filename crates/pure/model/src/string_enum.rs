//! Enums for fields that are encoded as strings and have a closed set of valid values.
//!
//! Stored rows, peers and requests that have yet to be validated may hold any text in such a field.
//! Parsing therefore never fails and never changes case: other text is preserved in the variant
//! `Other`. A value is serialized, formatted and ordered exactly as its text.

use std::sync::Arc;

/// Text that names no variant. Only parsing creates it, so every text has one representation.
// The thin pointer keeps each enum as small as a `Str`.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Unrecognized(pub(crate) Arc<String>);

/// Declares an enum whose first variant is the default and stands for the empty string.
macro_rules! string_enum {
    (
        $(#[$about:meta])*
        pub enum $name:ident {
            $(#[$empty_doc:meta])* $empty:ident = "",
            $($(#[$doc:meta])* $variant:ident = $text:literal,)*
        }
    ) => {
        $(#[$about])*
        #[derive(Clone, Default, PartialEq, Eq, Hash, serde::Deserialize)]
        #[serde(from = "String")]
        pub enum $name {
            $(#[$empty_doc])*
            #[default]
            $empty,
            $($(#[$doc])* $variant,)*
            /// Any other text, preserved as it was written.
            Other($crate::string_enum::Unrecognized),
        }

        impl $name {
            #[inline]
            pub fn as_str(&self) -> &str {
                match self {
                    Self::$empty => "",
                    $(Self::$variant => $text,)*
                    Self::Other(text) => &text.0,
                }
            }

            /// Returns `true` if the value is encoded as the empty string.
            pub const fn is_empty(&self) -> bool {
                matches!(self, Self::$empty)
            }
        }

        impl From<&str> for $name {
            fn from(text: &str) -> Self {
                match text {
                    "" => Self::$empty,
                    $($text => Self::$variant,)*
                    _ => Self::Other($crate::string_enum::Unrecognized(text.to_owned().into())),
                }
            }
        }

        impl From<String> for $name {
            fn from(text: String) -> Self {
                text.as_str().into()
            }
        }

        impl From<$crate::Str> for $name {
            fn from(text: $crate::Str) -> Self {
                Self::from(&*text)
            }
        }

        impl Ord for $name {
            fn cmp(&self, other: &Self) -> std::cmp::Ordering {
                self.as_str().cmp(other.as_str())
            }
        }

        impl PartialOrd for $name {
            fn partial_cmp(&self, other: &Self) -> Option<std::cmp::Ordering> {
                Some(self.cmp(other))
            }
        }

        impl std::fmt::Display for $name {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.pad(self.as_str())
            }
        }

        impl std::fmt::Debug for $name {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                std::fmt::Debug::fmt(self.as_str(), f)
            }
        }

        impl serde::Serialize for $name {
            fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                serializer.serialize_str(self.as_str())
            }
        }
    };
}

pub(crate) use string_enum;
