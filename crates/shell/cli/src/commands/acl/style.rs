//! Output format of ACL objects: text or JSON.

use serde_json::Value;

use super::json;
use crate::goflag::FlagSet;
use crate::output::go_json::Layout;
use crate::report::{Failure, Report};

const FORMAT_HELP: &str = "Output format: pretty (default) or json.";
const META_HELP: &str = "Include metadata in the output: the Raft create and modify indexes and, \
    where available, the content hash.";

/// The `-format` and `-meta` flags.
#[derive(Default)]
pub(super) struct OutputFlags {
    format: String,
    pub(super) meta: bool,
}

impl OutputFlags {
    pub(super) fn bind<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.bind_with_meta_help(set, META_HELP);
    }

    /// Registers both flags, with a command-specific description of `-meta`.
    pub(super) fn bind_with_meta_help<'a>(&'a mut self, set: &mut FlagSet<'a>, doc: &'static str) {
        set.string(&mut self.format, "format", FORMAT_HELP);
        set.switch(&mut self.meta, "meta", doc);
    }

    /// Registers only `-format`, for commands that print no metadata.
    pub(super) fn bind_format<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        set.string(&mut self.format, "format", FORMAT_HELP);
    }

    /// Renders an object or a list in the selected format.
    pub(super) fn render(
        &self,
        value: &Value,
        kind: &json::Schema,
        text: impl FnOnce(&Value, bool) -> String,
    ) -> Result<Report, Failure> {
        match self.format.as_str() {
            "" | "pretty" => {
                let text = text(value, self.meta);
                // Consul prints nothing for an empty list.
                Ok(if text.is_empty() { Report::silent() } else { Report::text(text) })
            }
            "json" => {
                Ok(Report::json(&json::to_client_json(value, kind), Layout::Indented("    ")))
            }
            other => Err(Failure::new(format!("Unknown format: {other}"))),
        }
    }
}
