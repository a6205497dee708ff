//! Flags shared by `create` and `update` for partitions and namespaces.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::level::TenancyLevel;
use super::row::OutputFormat;
use crate::goflag::FlagSet;
use crate::report::Failure;

#[derive(Default)]
pub(super) struct TenancyFlags {
    name: String,
    description: String,
    pub(super) meta: BTreeMap<String, String>,
    format: String,
    show_meta: bool,
}

impl TenancyFlags {
    /// Registers the flags that apply to level `N`.
    pub(super) fn bind<'a, N: TenancyLevel>(&'a mut self, set: &mut FlagSet<'a>) {
        set.string(&mut self.name, "name", N::NAME_HELP);
        set.string(&mut self.description, "description", N::DESCRIPTION_HELP);
        if N::HAS_META {
            let doc = "Metadata for the namespace, in the form key=value. Can be repeated.";
            set.pairs(&mut self.meta, "meta", doc);
        }
        set.string(&mut self.format, "format", super::FORMAT_HELP);
        set.switch(&mut self.show_meta, "show-meta", super::SHOW_META_HELP);
    }

    /// Returns the value of `-name`, or an error if it is missing.
    pub(super) fn name(&self) -> Result<&str, Failure> {
        match self.name.as_str() {
            "" => Err(Failure::new("Missing required '-name' flag")),
            name => Ok(name),
        }
    }

    pub(super) fn output_format(&self) -> Result<OutputFormat, Failure> {
        OutputFormat::new(&self.format, self.show_meta)
    }

    /// Builds the API request body.
    pub(super) fn request_body(&self) -> Value {
        let mut body = json!({ "Name": self.name });
        if !self.description.is_empty() {
            body["Description"] = json!(self.description);
        }
        if !self.meta.is_empty() {
            body["Meta"] = json!(self.meta);
        }
        body
    }
}
