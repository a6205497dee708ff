//! HCL or JSON as an ordered list of items, for documents whose exact structure is significant.
//!
//! [`super::parse`] folds labels and repeated keys into one JSON value. That loses what Consul's
//! ACL policy parser depends on: the order of keys, and whether a name was a label or a nested
//! block.

mod lenient_json;
mod native;

use std::sync::Arc;

use super::{HclError, Position};

/// Maximum number of keys of one item. JSON objects that are nested deeper are not flattened, which
/// bounds the memory used by repeating their keys.
const MAX_KEYS: usize = 8;

/// `key = value`, or `key "label" … { … }`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Item {
    /// The key and its labels; never empty.
    pub keys: Vec<Arc<str>>,
    pub value: Node,
    /// Start position of the item.
    pub position: Position,
}

/// The value of an item.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Node {
    /// A string, or an integer as written. JSON's `null` is the empty string.
    Text(String),
    /// A boolean or a float.
    Other,
    /// A block: `{ … }`.
    Block(Vec<Item>),
    /// A list: `[ … ]`.
    List(Vec<Self>),
}

/// A parsed document and its non-fatal diagnostics.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Document {
    /// The items at the top level, in order.
    pub items: Vec<Item>,
    /// The first error that leaves the document's meaning clear. A new document with such an error
    /// is rejected, while a stored one still loads.
    pub defect: Option<HclError>,
    /// The first construct that has a clear meaning and is accepted here, but that HashiCorp's HCL
    /// parser rejects.
    pub extension: Option<HclError>,
    /// The first syntax error that HCL's JSON parser tolerates by skipping part of the text.
    pub skipped: Option<HclError>,
}

impl Node {
    /// Returns `true` for `{ … }`.
    pub const fn is_block(&self) -> bool {
        matches!(self, Self::Block(_))
    }
}

impl Document {
    fn note_extension(&mut self, position: Position, message: impl Into<String>) {
        self.extension.get_or_insert_with(|| position.error(message));
    }

    fn note_defect(&mut self, position: Position, message: impl Into<String>) {
        self.defect.get_or_insert_with(|| position.error(message));
    }
}

/// Parses JSON if the text begins with a brace, and HCL version 1 otherwise. In JSON, objects that
/// hold only objects become labels: `{"a": {"b": {"c": 1}}}` is `a "b" { c = 1 }`.
///
/// # Errors
/// Fails on a syntax error that makes the document ambiguous.
pub fn parse(text: &str) -> Result<Document, HclError> {
    match text.trim_start().starts_with('{') {
        true => lenient_json::parse(text),
        false => native::parse(&text.replace("\r\n", "\n")),
    }
}

fn too_many_keys_error(position: Position) -> HclError {
    position.error(format!("more than {MAX_KEYS} consecutive keys and labels"))
}

fn too_deep_error(position: Position) -> HclError {
    position.error(format!("nested deeper than {} levels", super::MAX_DEPTH))
}
