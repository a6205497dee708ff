//! How the objects of access control are printed: as text or as JSON.

use serde_json::Value;

use super::json;
use crate::goflag::FlagSet;
use crate::output::go_json::Layout;
use crate::report::{Failure, Report};

const FORMAT: &str = "How to print it: pretty (default) or json.";
const META: &str = "Print the indexes at which it was made and last changed too, and its hash.";

/// The flags `-format` and `-meta` as typed.
#[derive(Default)]
pub(super) struct Style {
    format: String,
    pub(super) meta: bool,
}

impl Style {
    pub(super) fn bind<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        set.string(&mut self.format, "format", FORMAT);
        set.switch(&mut self.meta, "meta", META);
    }

    /// For commands that print no indexes.
    pub(super) fn bind_format<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        set.string(&mut self.format, "format", FORMAT);
    }

    /// Prints an object, or a list of them.
    pub(super) fn print(
        &self,
        value: &Value,
        kind: &json::Kind,
        text: impl FnOnce(&Value, bool) -> String,
    ) -> Result<Report, Failure> {
        match self.format.as_str() {
            "" | "pretty" => {
                let text = text(value, self.meta);
                // The official commands print nothing at all for an empty list.
                Ok(if text.is_empty() { Report::silent() } else { Report::text(text) })
            }
            "json" => Ok(Report::json(&json::as_api(value, kind), Layout::Indented("    "))),
            other => Err(Failure::new(format!("Unknown format: {other}"))),
        }
    }
}
