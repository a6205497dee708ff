//! Parses HCL or JSON into an ordered list of items, for documents whose exact structure is
//! significant.
//!
//! [`super::parse`] folds labels and repeated keys into one JSON value. Folding loses the order of
//! keys and the distinction between labels and nested blocks. Consul's ACL policy parser depends on
//! both.

mod lenient_json;
mod native;

use std::sync::Arc;

use super::{HclError, Position};

/// Maximum number of keys (including labels) per item. More deeply nested JSON objects are not
/// flattened into labels. The limit bounds memory use, because flattening copies the outer keys
/// into every inner item.
const MAX_KEYS: usize = 8;

/// An assignment (`key = value`) or a block (`key "label" … { … }`).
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
    /// A string, or the source text of an integer. JSON's `null` is represented as the empty
    /// string.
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
    /// The first recoverable error, such as a duplicate assignment. Parsing continues past it, so
    /// that callers can reject new input and still load text that an earlier release stored.
    pub defect: Option<HclError>,
    /// The first construct that this parser accepts but HashiCorp's HCL parser rejects, such as the
    /// JSON escape `\/`.
    pub extension: Option<HclError>,
    /// The first JSON syntax error that caused part of the text to be ignored. HashiCorp's parser
    /// tolerates these errors in the same way.
    pub skipped: Option<HclError>,
}

impl Node {
    /// Returns `true` for `{ … }`.
    pub const fn is_block(&self) -> bool {
        matches!(self, Self::Block(_))
    }
}

impl Document {
    fn record_extension(&mut self, position: Position, message: impl Into<String>) {
        self.extension.get_or_insert_with(|| position.error(message));
    }

    fn record_defect(&mut self, position: Position, message: impl Into<String>) {
        self.defect.get_or_insert_with(|| position.error(message));
    }
}

/// Parses JSON if the text begins with a brace, and HCL version 1 otherwise. In JSON, objects that
/// hold only objects become labels: `{"a": {"b": {"c": 1}}}` is `a "b" { c = 1 }`.
///
/// # Errors
/// Fails on a syntax error that makes the document ambiguous.
pub fn parse(text: &str) -> Result<Document, HclError> {
    if text.trim_start().starts_with('{') {
        lenient_json::parse(text)
    } else {
        native::parse(&text.replace("\r\n", "\n"))
    }
}

fn too_many_keys_error(position: Position) -> HclError {
    position.error(format!("more than {MAX_KEYS} consecutive keys and labels"))
}

fn too_deep_error(position: Position) -> HclError {
    position.error(format!("nested deeper than {} levels", super::MAX_DEPTH))
}
