//! The DNS query that a trace sends to its own agent, and the explanation of the answer.

use std::net::SocketAddr;

use model::{CheckServiceNode, CheckStatus, tenancy::DEFAULT};

use super::{endpoints::failing_checks, target::Target};
use crate::report::{Code, Finding};

const MAX_LABEL_BYTES: usize = 63;
const NO_ERROR: u8 = 0;
const SERVER_FAILURE: u8 = 2;
const NAME_ERROR: u8 = 3;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Answer {
    /// The agent has no DNS listener.
    Disabled,
    /// The name cannot be encoded.
    InvalidName,
    Failed {
        server: SocketAddr,
        reason: String,
    },
    Received {
        server: SocketAddr,
        code: u8,
        addresses: Vec<String>,
        aliases: Vec<String>,
    },
}

/// Returns the name of a `service` or `virtual` lookup at an agent of `partition`.
pub fn name(target: &Target, kind: &str, partition: &str, domain: &str) -> String {
    let tenancy = &target.service.tenancy;
    let mut labels = vec![&*target.service.name, kind];
    if &*tenancy.namespace != DEFAULT {
        labels.extend([&*tenancy.namespace, "ns"]);
    }
    if &*tenancy.partition != partition {
        labels.extend([&*tenancy.partition, "ap"]);
    }
    if !target.is_local() {
        labels.extend([&*target.peer, "peer"]);
    }
    labels.push(domain.trim_end_matches('.'));
    labels.join(".")
}

#[derive(Clone, Copy, Debug)]
pub struct Lookup<'l> {
    pub target: &'l Target,
    pub name: &'l str,
    pub node: &'l str,
    /// `dns_config.only_passing`.
    pub only_passing: bool,
    pub instances: &'l [CheckServiceNode],
    /// `false` if the answer's addresses must be withheld, because the DNS token may see addresses
    /// that the trace's token may not.
    pub shows_addresses: bool,
}

impl Lookup<'_> {
    pub fn evaluate(&self, answer: &Answer) -> Finding {
        let Self { name, node, .. } = self;
        let (server, code, addresses, aliases) = match answer {
            Answer::Disabled => {
                let summary = format!("node {node} serves no DNS, so {name} is not resolved");
                return Finding::new(Code::DnsDisabled, summary).on_host(self.node);
            }
            Answer::InvalidName => return self.misnamed(format!("{name} is not a valid DNS name")),
            Answer::Failed { server, reason } => {
                let summary = format!("the query for {name} to {server} failed: {reason}");
                return Finding::new(Code::DnsNoAnswer, summary)
                    .evidence("The agent listens there.")
                    .fix(format!("Allow UDP to {server}."))
                    .on_host(self.node);
            }
            Answer::Received { server, code, addresses, aliases } => {
                (server, *code, addresses, aliases)
            }
        };
        let records = [&aliases[..], &addresses[..]].concat();
        // DNS splits a name at its dots, so the records for such a name belong to another service.
        let has_dot = self.target.service.name.contains('.');
        let result = match code {
            NO_ERROR if records.is_empty() => "no address".to_owned(),
            NO_ERROR if self.shows_addresses && !has_dot => records.join(", "),
            NO_ERROR => "records".to_owned(),
            SERVER_FAILURE => "SERVFAIL".to_owned(),
            NAME_ERROR => "NXDOMAIN".to_owned(),
            code => format!("response code {code}"),
        };
        let summary = format!("DNS at {server} answers {name} with {result}");
        if has_dot {
            self.misnamed(summary)
        } else if !addresses.is_empty() {
            Finding::new(Code::Dns, summary)
        } else if aliases.is_empty() {
            self.without_records(code, summary)
        } else {
            Finding::new(Code::DnsAlias, summary)
        }
    }

    fn misnamed(&self, summary: String) -> Finding {
        let mut finding = Finding::new(Code::DnsName, summary).in_peer(&*self.target.peer);
        if let Some((tag, service)) = self.target.service.name.rsplit_once('.') {
            finding = finding.evidence(format!(
                "Because of the dot, DNS looks up service {service} with tag {tag}."
            ));
        }
        finding.fix(format!(
            "Register the service under a name of at most {MAX_LABEL_BYTES} letters, digits and \
             dashes."
        ))
    }

    fn without_records(&self, code: u8, summary: String) -> Finding {
        if !matches!(code, NO_ERROR | NAME_ERROR) {
            return Finding::new(Code::DnsFailed, summary).on_host(self.node);
        }
        if self.only_passing && self.instances.iter().all(|it| it.status() != CheckStatus::Passing)
        {
            let details = failing_checks(self.instances, CheckStatus::Warning);
            return Finding::new(Code::DnsOnlyPassing, summary).evidence_lines(details);
        }
        Finding::new(Code::DnsEmpty, summary)
    }
}
