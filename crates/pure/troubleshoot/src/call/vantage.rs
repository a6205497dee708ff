//! The agent that makes a trace's connections, and the nodes whose network it cannot test.

use model::Node;
use syntax::shell::quoted;

use super::trail::CallRequest;
use crate::{address::is_loopback, report::Finding};

/// Maximum number of nodes that a finding lists.
const MAX_LISTED: usize = 5;

#[derive(Clone, Copy, Debug)]
pub struct Vantage<'v> {
    pub node: &'v str,
    pub address: &'v str,
}

impl Vantage<'_> {
    pub fn shares_machine(self, node: &Node) -> bool {
        node.node.matches_ascii(self.node)
            || *node.address == *self.address
            || (self.is_loopback() && is_loopback(&node.address))
    }

    /// Returns `true` if this agent reaches its own machine at `host`.
    pub fn is_own_address(self, host: &str) -> bool {
        host == self.address || is_loopback(host)
    }

    /// Returns `true` if the node has a loopback address, as in a cluster on one machine.
    pub(super) fn is_loopback(self) -> bool {
        is_loopback(self.address)
    }

    /// Reports those of the source's `nodes` whose network this agent cannot test.
    pub fn untested<'n>(
        self,
        request: &CallRequest,
        nodes: impl IntoIterator<Item = &'n Node>,
    ) -> Option<Finding> {
        let others = nodes.into_iter().filter(|node| !self.shares_machine(node));
        let mut names: Vec<&str> = others.map(|node| &*node.node).collect();
        names.sort_unstable();
        names.dedup();
        let first = *names.first()?;
        let plural = if names.len() == 1 { "" } else { "s" };
        let more = if names.len() > MAX_LISTED { ", and more" } else { "" };
        names.truncate(MAX_LISTED);
        let summary =
            format!("the network from node{plural} {}{more} was not tested", names.join(", "));
        let flag =
            if request.uses_dns { "-dns".to_owned() } else { format!("-node={}", quoted(first)) };
        let finding = Finding::unknown("reach.other-node", summary).detail(format!(
            "The connections were made from node {}, which a firewall may treat differently. Run \
             the command on node {first} to test from there.",
            self.node
        ));
        Some(finding.command(request.command(&flag)))
    }
}
