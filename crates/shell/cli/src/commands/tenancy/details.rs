//! What the flags of `create` and `update` say of a partition or a namespace,
//! and how it is printed afterwards.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::noun::Noun;
use super::row::Style;
use crate::goflag::FlagSet;
use crate::report::Failure;

/// The flags as typed.
#[derive(Default)]
pub(super) struct Details {
    name: String,
    description: String,
    pub(super) meta: BTreeMap<String, String>,
    format: String,
    show_meta: bool,
}

impl Details {
    /// Adds the flags that `N` has.
    pub(super) fn bind<'a, N: Noun>(&'a mut self, set: &mut FlagSet<'a>) {
        set.string(&mut self.name, "name", "(Required) What it is called.");
        set.string(&mut self.description, "description", "What it is for.");
        if N::META {
            let doc = "Something to remember about it, as key=value. May be given several times.";
            set.pairs(&mut self.meta, "meta", doc);
        }
        set.string(&mut self.format, "format", super::FORMAT);
        set.switch(&mut self.show_meta, "show-meta", super::SHOW_META);
    }

    /// The name, which must be given.
    pub(super) fn name(&self) -> Result<&str, Failure> {
        match self.name.as_str() {
            "" => Err(Failure::new("Missing required '-name' flag")),
            name => Ok(name),
        }
    }

    pub(super) fn style(&self) -> Result<Style, Failure> {
        Style::new(&self.format, self.show_meta)
    }

    /// What the API takes.
    pub(super) fn body(&self) -> Value {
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
