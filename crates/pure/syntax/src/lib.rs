//! Parsers for the text formats that Consul inherits from Go and HashiCorp libraries.
//!
//! - [`hcl`]: HCL version 1 and its JSON syntax.
//! - [`decoder`]: decoding of user-written objects, with Consul's key spellings and type coercions.
//! - [`filter`]: go-bexpr filter expressions.
//! - [`pattern`] and [`lazy_pattern`]: Go (RE2) regular expressions.
//! - [`interpolation`]: HIL `${…}` templates.
//! - [`duration`], [`gotime`], [`strconv`] and [`flags`]: counterparts of Go's standard library.
//! - [`request_scanner`]: the unescaped characters that Go accepts in HTTP/1 request targets.
//! - [`text`], [`json_escapes`], [`shell`] and [`spelling`]: encoding detection, JSON escape
//!   repair, shell quoting and "did you mean" suggestions.
//!
//! The parsers follow the Go originals, including error messages that clients match on. They do no
//! I/O. Input is often untrusted, so recursion depth is limited, and filters and patterns also have
//! memory and step budgets.

pub mod decoder;
pub mod duration;
mod escape;
pub mod filter;
pub mod flags;
pub mod gojson;
pub mod gotime;
pub mod hcl;
pub mod interpolation;
pub mod json_escapes;
pub mod lazy_pattern;
pub mod multierror;
pub mod pattern;
pub mod request_scanner;
pub mod sanitize;
pub mod shell;
pub mod spelling;
pub mod strconv;
pub mod text;
pub mod whitespace;
