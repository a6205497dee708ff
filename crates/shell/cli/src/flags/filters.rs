//! The `-node`, `-service` and `-tag` flags, which select the agents that receive an event.

use syntax::pattern::Pattern;

use crate::client::Request;
use crate::goflag::FlagSet;
use crate::report::{Failure, ResultExt};

#[derive(Default)]
pub(crate) struct EventFilters {
    node: String,
    service: String,
    tag: String,
}

impl EventFilters {
    pub(crate) fn bind<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        let node = "Regular expression that filters the target nodes by name.";
        set.string(&mut self.node, "node", node);
        let service = "Regular expression that limits the target nodes to those that run a \
            service with a matching name.";
        set.string(&mut self.service, "service", service);
        let tag = "Regular expression that limits the target nodes to those on which the service \
            has a matching tag. Requires -service.";
        set.string(&mut self.tag, "tag", tag);
    }

    pub(crate) fn validate(&self) -> Result<(), Failure> {
        for (name, text) in [("node", &self.node), ("service", &self.service), ("tag", &self.tag)] {
            Pattern::new(text).context(&format!(
                "Failed to compile {name} filter regexp: error parsing regexp"
            ))?;
        }
        if !self.tag.is_empty() && self.service.is_empty() {
            return Err(Failure::new("Cannot provide tag filter without service filter."));
        }
        Ok(())
    }

    /// Adds the node, service and tag filters to an event request as query parameters.
    pub(crate) fn apply<'a>(&self, request: Request<'a>) -> Request<'a> {
        request
            .query_if_set("node", &self.node)
            .query_if_set("service", &self.service)
            .query_if_set("tag", &self.tag)
    }
}
