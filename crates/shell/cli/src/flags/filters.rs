//! `-node`, `-service` and `-tag`: which agents are meant.

use syntax::pattern::Pattern;

use crate::client::Request;
use crate::goflag::FlagSet;
use crate::report::{Doing, Failure};

/// The flags as typed.
#[derive(Default)]
pub(crate) struct Filters {
    node: String,
    service: String,
    tag: String,
}

impl Filters {
    pub(crate) fn bind<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        let node = "Only nodes whose name this regular expression matches.";
        set.string(&mut self.node, "node", node);
        let service = "Only agents with a service whose name this regular expression matches.";
        set.string(&mut self.service, "service", service);
        let tag = "Only if that service has a tag which this regular expression matches.";
        set.string(&mut self.tag, "tag", tag);
    }

    pub(crate) fn check(&self) -> Result<(), Failure> {
        for (name, text) in [("node", &self.node), ("service", &self.service), ("tag", &self.tag)] {
            Pattern::new(text)
                .doing(&format!("Failed to compile {name} filter regexp: error parsing regexp"))?;
        }
        if !self.tag.is_empty() && self.service.is_empty() {
            return Err(Failure::new("Cannot provide tag filter without service filter."));
        }
        Ok(())
    }

    /// Sends them along with an event.
    pub(crate) fn apply<'a>(&self, request: Request<'a>) -> Request<'a> {
        request
            .query_opt("node", &self.node)
            .query_opt("service", &self.service)
            .query_opt("tag", &self.tag)
    }
}
