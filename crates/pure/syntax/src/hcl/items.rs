//! HCL or JSON as an ordered list of items, for texts whose exact shape decides their meaning.
//!
//! [`super::parse`] folds labels and repeated keys into one JSON value. That loses what Consul's
//! reading of an ACL policy depends on: the order of keys, and whether a word was a label or a
//! nested block.

mod lenient_json;
mod native;

use std::sync::Arc;

use super::{HclError, Position};

/// Maximum number of keys of one item. JSON objects nested deeper are not flattened, which bounds
/// the memory that repeating their keys takes.
const MAX_KEYS: usize = 8;

/// `key = value`, or `key "label" … { … }`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Item {
    /// The key and its labels; never empty.
    pub keys: Vec<Arc<str>>,
    /// What follows them.
    pub value: Node,
    /// Where the item begins.
    pub position: Position,
}

/// The value of an item.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Node {
    /// A string, or an integer as it is written. JSON's `null` is the empty string.
    Text(String),
    /// A boolean or a float.
    Other,
    /// `{ … }`
    Block(Vec<Item>),
    /// `[ … ]`
    List(Vec<Self>),
}

/// A parsed text.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Document {
    /// The items at the top level, in order.
    pub items: Vec<Item>,
    /// The first mistake that leaves the meaning clear, but for which a new text is rejected.
    pub defect: Option<HclError>,
    /// The first construct that has one clear meaning, but that HCL itself rejects.
    pub extension: Option<HclError>,
    /// The first syntax error that HCL's JSON parser tolerates by skipping part of the text.
    pub skipped: Option<HclError>,
}

impl Node {
    /// Whether this is `{ … }`.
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
/// A syntax error that leaves the meaning unclear.
pub fn parse(text: &str) -> Result<Document, HclError> {
    match text.trim_start().starts_with('{') {
        true => lenient_json::parse(text),
        false => native::parse(&text.replace("\r\n", "\n")),
    }
}

fn too_many_keys(position: Position) -> HclError {
    position.error(format!("more than {MAX_KEYS} keys and labels in a row"))
}

fn too_deep(position: Position) -> HclError {
    position.error(format!("nested deeper than {} levels", super::MAX_DEPTH))
}
