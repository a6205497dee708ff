//! The agent that makes a trace's connections, and the nodes whose network it cannot test.

use model::Node;

use super::trail::CallRequest;
use crate::{
    address::is_loopback,
    cluster::list_names,
    commands::Command,
    proxies::is_synthetic,
    report::{Code, Finding},
};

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

    /// Reports those of the source's `nodes` whose network this agent cannot test. `agentless`
    /// lists the nodes without an agent, on which the operator cannot repeat the trace.
    pub fn untested<'n>(
        self,
        request: &CallRequest,
        nodes: impl IntoIterator<Item = &'n Node>,
        agentless: &[&Node],
    ) -> Option<Finding> {
        let others: Vec<&Node> =
            nodes.into_iter().filter(|node| !self.shares_machine(node)).collect();
        if others.is_empty() {
            return None;
        }
        let mut names: Vec<&str> = others.iter().map(|node| &*node.node).collect();
        names.sort_unstable();
        names.dedup();
        let plural = if names.len() == 1 { "" } else { "s" };
        let summary =
            format!("the network from node{plural} {} was not tested", list_names(&names));
        let finding = Finding::new(Code::ReachOtherNode, summary).evidence(format!(
            "The connections were made from node {}, which a firewall may treat differently.",
            self.node
        ));
        let with_agent = others.iter().filter(|it| !is_synthetic(it) && !agentless.contains(it));
        let Some(first) = with_agent.map(|node| node.node.as_str()).min() else {
            return Some(finding.fix("No agent runs beside the source, so test with a real call."));
        };
        let source = request.source_target();
        Some(finding.on_host(first).command(Command::Trace {
            port: request.port.as_deref().unwrap_or_default(),
            source: source.full_name(),
            destination: request.destination.full_name(),
            dns: request.uses_dns,
            node: if request.uses_dns { "" } else { first },
        }))
    }
}
