//! Output formatting: tables, JSON, progress lines and terminal escaping.

pub(crate) mod columns;
pub(crate) mod findings;
pub(crate) mod go_json;
pub(crate) mod progress;
pub(crate) mod terminal;
