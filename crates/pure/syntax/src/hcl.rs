//! Parser for HCL version 1 and its JSON syntax.
//!
//! Both produce a JSON value of the same shape, in which blocks are lists of objects (see
//! [`parse`]). Key positions are recorded separately for error messages. [`items`] provides an
//! order-preserving form for ACL policies.

mod blocks;
mod cursor;
mod error;
mod fold;
mod heredoc;
pub mod items;
mod json;
mod lexer;
mod number;
mod parser;
mod positions;
mod quoted;
mod repeated_json;
mod token;
mod unquoted;

use serde_json::Value;

pub use blocks::{as_list, as_object};
pub use error::{HclError, HclErrorKind};
pub use json::parse as parse_json;
pub use positions::{KeyPositions, Position};
pub use repeated_json::parse as parse_repeated_json;

/// Maximum nesting depth of blocks, labels and lists. The limit prevents stack overflows in the
/// parser and in code that traverses the parsed value. Real configuration files nest fewer than 15
/// levels.
pub const MAX_DEPTH: usize = 100;

/// Parses a document as JSON if it starts with `{`, and as HCL version 1 otherwise.
///
/// The result is always an object. Because HCL blocks may repeat, an object under a key becomes a
/// *list of objects*, even if it occurs once; JSON input is wrapped in the same way. Objects that
/// are list elements are not wrapped. [`as_object`] and [`as_list`] undo the wrapping:
///
/// ```
/// use serde_json::json;
/// let value = syntax::hcl::parse(r#"
///     ports { grpc_tls = 8503 }
///     check "web" { args = ["curl", "localhost"] }
///     check "db"  { ttl = "10s" }
/// "#)?;
/// assert_eq!(value, json!({
///     "ports": [{ "grpc_tls": 8503 }],
///     "check": [
///         { "web": [{ "args": ["curl", "localhost"] }] },
///         { "db": [{ "ttl": "10s" }] },
///     ],
/// }));
/// # Ok::<(), syntax::hcl::HclError>(())
/// ```
///
/// For a repeated key, the last scalar wins, lists and blocks are concatenated, and mixing the two
/// is an error. CRLF line endings are accepted.
pub fn parse(text: &str) -> Result<Value, HclError> {
    parse_with_positions(text).map(|(value, _)| value)
}

/// Like [`parse`], but also returns the position of each key.
pub fn parse_with_positions(text: &str) -> Result<(Value, KeyPositions), HclError> {
    if text.trim_start().starts_with('{') {
        return parse_json(text).map(|(value, positions)| (json::to_hcl_shape(value), positions));
    }
    let normalized = text.contains("\r\n").then(|| text.replace("\r\n", "\n"));
    let text = normalized.as_deref().unwrap_or(text);
    parser::parse(text).map_err(|error| unquoted::with_quoting_hint(text, error))
}

#[cfg(test)]
mod tests;
