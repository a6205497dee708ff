//! The named ports of a service, and the finding about a call to a port that it does not offer.
//!
//! A call names a port, or `None` for the default one. Each port of a pair is evaluated by itself,
//! because the calls to a working port say nothing about another.

use std::{collections::BTreeSet, fmt::Display};

use model::{
    CheckServiceNode, QualifiedName, Str,
    mesh::{
        port::{MAX_NAME_LENGTH, MAX_PORTS, folded, is_listed, is_valid_name, listed},
        traffic::FlowKey,
    },
};
use serde::{Deserialize, Serialize};
use state::{Reader, exports::announced_ports};

use crate::{
    name_list::list_names,
    report::{Code, Finding},
};

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "port must be a port's name, such as grpc: at most {MAX_NAME_LENGTH} letters, digits and \
     inner hyphens"
)]
pub struct InvalidPort;

/// Parses the port that an operator asks about. An empty text names none.
///
/// # Errors
/// Fails for a name that no port can have.
pub fn parse(text: &str) -> Result<Option<Str>, InvalidPort> {
    if text.is_empty() || is_valid_name(text) { Ok(folded(text)) } else { Err(InvalidPort) }
}

/// Formats `api`, or `api port grpc`.
pub fn label(service: impl Display, port: Option<&str>) -> String {
    port.map_or_else(|| service.to_string(), |port| format!("{service} port {port}"))
}

/// Returns `true` if the flow with `key` may hold calls to `port`. A mesh gateway that forwards
/// TLS learns neither the caller nor the port, nor does a proxy that matches no service.
pub(crate) fn may_include(key: &FlowKey, is_at_gateway: bool, port: Option<&str>) -> bool {
    let is_unknown =
        key.port.is_none() && key.source.is_none() && (is_at_gateway || key.destination.is_none());
    is_unknown || key.port.as_deref() == port
}

/// Returns `true` if callers can select `port` at `proxy`.
pub fn is_offered_by(proxy: &CheckServiceNode, port: &str) -> bool {
    is_listed(&proxy.service, !proxy.service.peer_name.is_local(), port)
}

/// The ports that a service offers, as the facts about a call to one of them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct Offered {
    names: BTreeSet<Str>,
    /// The reasons why the call's port is missing. Never sent to a peer.
    hints: Vec<String>,
}

impl Offered {
    /// Lists the ports of any of a service's `proxies`, and the local ones that lack `port`.
    pub fn by_proxies(proxies: &[CheckServiceNode], port: &str) -> Self {
        let names = proxies.iter().flat_map(|it| {
            listed(&it.service, !it.service.peer_name.is_local()).filter_map(folded)
        });
        let local = proxies.iter().filter(|it| it.service.peer_name.is_local());
        let lacking: Vec<String> = local
            .filter(|it| !is_offered_by(it, port))
            .map(|it| format!("{} on node {}", it.service.id, it.node.node))
            .collect();
        let hint =
            (!lacking.is_empty()).then(|| format!("Not listed by {}.", list_names(&lacking)));
        Self { names: names.collect(), hints: Vec::from_iter(hint) }
    }

    /// Lists the ports that peers may call, with the reason if the sidecars' `port` is withheld.
    pub(crate) fn to_peers(
        reader: &Reader<'_>,
        partition: &Str,
        service: &QualifiedName,
        port: &str,
    ) -> Self {
        let mut this = Self::by_proxies(&reader.sidecars(partition, service), port);
        let announced = announced_ports(reader, partition, service);
        this.names = announced.names;
        let withheld = announced.withheld.filter(|it| it.names.contains(port));
        this.hints.extend(withheld.map(|it| format!("It is withheld from peers: {}.", it.reason)));
        this
    }

    pub fn contains(&self, port: &str) -> bool {
        self.names.contains(port)
    }

    /// Returns the part that a peer may see, and that may be shown of a peer's reply.
    pub(crate) fn restricted(&self) -> Self {
        let names = self.names.iter().filter(|it| is_valid_name(it)).take(MAX_PORTS);
        Self { names: names.cloned().collect(), hints: Vec::new() }
    }

    /// Reports that `service` does not take calls to `port`.
    pub fn finding(&self, service: impl Display, port: &str, is_imported: bool) -> Finding {
        let names = Vec::from_iter(self.names.iter().map(|it| &**it)).join(", ");
        let summary = if self.contains(port) {
            format!("only some instances of {service} offer port {port}")
        } else if names.is_empty() {
            format!("{service} offers no port {port}; it offers no named ports")
        } else {
            format!("{service} offers no port {port}; its ports are: {names}")
        };
        let finding = Finding::new(Code::EndpointsUnknownPort, summary);
        if !is_imported {
            return finding.evidence_lines(self.hints.clone());
        }
        finding.fix(format!(
            "Correct the upstream's `destination_port`, or have the peer list the port at all of \
             the service's sidecars. There, `consul troubleshoot call -port {port}` from this \
             source says why a port is withheld. Release 0.6.0 and Consul offer none."
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_only_names_that_a_port_can_have() {
        assert_eq!(["", "gRPC"].map(parse), [Ok(None), Ok(Some("grpc".into()))]);
        for text in ["a b", "-a", "a/b", "a\n", &"a".repeat(MAX_NAME_LENGTH + 1)] {
            assert_eq!(parse(text), Err(InvalidPort), "{text}");
        }
    }

    #[test]
    fn reply_of_a_peer_supplies_no_text() {
        let names = ["grpc", "run `rm`"].map(Str::from).into();
        let offered = Offered { names, hints: vec!["text".into()] }.restricted();
        let finding = offered.finding("api", "admin", false);
        assert_eq!(finding.summary, "api offers no port admin; its ports are: grpc");
        assert!(finding.evidence.is_empty());
    }
}
