//! The hops of a call that finds its destination by DNS.

use mesh::HostPort;
use model::CheckServiceNode;

use super::{
    endpoints::with_failing_checks,
    target::{Nearby, Target},
    trail::Verdict,
};
use crate::{
    commands::{Command, Scope},
    health::is_critical,
    report::{Code, Finding, Status},
};

/// The access of an agent's DNS token to the destination.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DnsAccess {
    Allowed,
    /// The agent has no DNS token, and its default or the anonymous token does not suffice.
    Unset,
    Denied,
    /// The token was deleted or has expired.
    UnknownToken,
}

/// Evaluates the DNS token of the agent on `node`. A fault is only a warning unless DNS
/// `is_required`, because an application behind a transparent proxy may call without using DNS.
pub fn token(
    target: &Target,
    node: &str,
    partition: &str,
    access: DnsAccess,
    is_required: bool,
) -> Finding {
    let subject = format!("the DNS token of node {node}");
    let summary = match access {
        DnsAccess::Allowed => {
            return Finding::new(Code::Dns, format!("{subject} may read {target}"));
        }
        DnsAccess::Unset | DnsAccess::Denied => {
            format!("{subject} may not read {target}, so DNS answers NXDOMAIN")
        }
        DnsAccess::UnknownToken => format!("{subject} was deleted or has expired"),
    };
    let status = if is_required { Status::Broken } else { Status::Warning };
    let finding = Finding::new(Code::DnsToken, summary).with_status(status);
    // A token that exists may be restricted on purpose, so no command replaces it.
    if access == DnsAccess::Denied {
        return finding.fix(format!(
            "Give the token in acl.tokens.dns service:read on {}, and node:read on its nodes.",
            target.service.name
        ));
    }

    finding
        .evidence("DNS uses acl.tokens.dns, or else the default or the anonymous token.")
        .fix(
            "Let DNS clients look up every service and node with the command, whose token survives \
             a restart only with acl.enable_token_persistence.",
        )
        .on_host(node)
        .command(Command::SetDnsToken(Scope::partition(partition)))
}

/// Returns `true` if the real `answer` disproves the finding about the DNS token. The servers
/// authorize a lookup, whereas that finding rests on the agent's cached copy of the token.
pub fn is_disproved(token: &Finding, answer: &Finding) -> bool {
    token.code == Code::DnsToken && matches!(answer.code, Code::Dns | Code::DnsAlias)
}

/// Returns the addresses that DNS answers with, for the instances that have a port.
pub fn addresses(instances: &[CheckServiceNode]) -> Vec<HostPort> {
    let address = |instance: &CheckServiceNode| {
        let (address, port) = instance.dial_address(false);
        HostPort { address: address.clone(), port }
    };
    let healthy = instances.iter().filter(|instance| !is_critical(instance));
    healthy.map(address).filter(|address| address.port != 0).collect()
}

/// Evaluates the instances of the destination. `nearby.is_complete` must be set only if ACLs hide
/// none of them.
pub fn instances(target: &Target, instances: &[CheckServiceNode], nearby: &Nearby) -> Verdict {
    let healthy = instances.iter().filter(|it| !is_critical(it)).count();
    let total = instances.len();
    if healthy > 0 {
        let summary = format!("{target} has instances ({healthy} of {total} healthy)");
        return Verdict::Final(Finding::new(Code::Instances, summary));
    }
    if !nearby.is_complete {
        let subject = format!("the health of {target}");
        let permission = "service:read on the service, and node:read on all nodes";
        return Verdict::Final(Finding::needs(Code::InstancesHidden, &subject, permission));
    }
    if total > 0 {
        let summary = format!("{target} has no healthy instance");
        let finding = Finding::new(Code::InstancesUnhealthy, summary).in_peer(&*target.peer);
        return Verdict::Final(with_failing_checks(finding, instances));
    }
    if !target.is_local() {
        let finding = Finding::new(Code::ImportMissing, format!("{target} is not imported"))
            .fix("The peer must register the service, and export it to this cluster.");
        return Verdict::symptom(finding.in_peer(&*target.peer));
    }
    let name = &target.service.name;
    let finding = nearby.unregistered(Code::DestinationMissing, target);
    Verdict::Final(match nearby.exporters.first() {
        Some(peer) => finding
            .evidence(format!("It is imported from {}.", nearby.exporters.join(", ")))
            .fix(format!("Look up {name}.service.{peer}.peer in the DNS domain.")),
        None => finding,
    })
}
