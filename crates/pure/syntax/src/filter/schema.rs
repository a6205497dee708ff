//! Row schemas: the fields that an expression may reference, and their types.

/// A field of a row.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Field {
    /// Field name, in both expressions and the row's JSON.
    pub name: &'static str,
    pub kind: Kind,
}

impl Field {
    pub const fn new(name: &'static str, kind: Kind) -> Self {
        Self { name, kind }
    }
}

/// The type of a field, which determines the supported operators.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// A string. Supports `==`, `!=`, `matches`, and substring tests with `in` and `contains`.
    String,
    /// A boolean. Supports `==` and `!=`.
    Bool,
    /// An integer. Supports `==` and `!=`.
    Int,
    /// A floating-point number. Supports `==` and `!=`.
    Float,
    /// A list. Supports `is empty`, and also `in` and `contains` if the elements are scalars.
    ///
    /// A selector can name a field of the list's elements without an index, as in `Checks.Status`.
    /// The comparison then matches if it matches for any element.
    List(&'static Self),
    /// A map with arbitrary keys, selected as `Meta.key` or `Meta["any key"]`. Supports `is empty`,
    /// and key tests with `in` and `contains`.
    Map(&'static Self),
    /// An object. Only its fields can be compared.
    Object(&'static [Field]),
}

impl Kind {
    /// Returns `true` unless this is a list, map or object.
    pub(super) const fn is_scalar(self) -> bool {
        matches!(self, Self::String | Self::Bool | Self::Int | Self::Float)
    }
}
