//! The table of credentials, paths and withdrawals. Its cells are read from the threat model, so
//! that the page states exactly what the tests probe.

use product_tests::project;

const PAGE: &str = "docs/reference/threat-model.md";
const HEADING: &str = "## Withdrawing access\n";

/// A way to take access back: one column.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Withdrawal {
    RemoveClient,
    RemoveGateway,
    RemoveServer,
    Leave,
    Uninstall,
    Rotate,
    DeleteToken,
    RevokeJoinToken,
    EndPeering,
    EndSharedPeering,
}

const COLUMNS: [(Withdrawal, &str); 10] = [
    (Withdrawal::RemoveClient, "Remove client"),
    (Withdrawal::RemoveGateway, "Remove gateway"),
    (Withdrawal::RemoveServer, "Remove server"),
    (Withdrawal::Leave, "Leave"),
    (Withdrawal::Uninstall, "Uninstall"),
    (Withdrawal::Rotate, "Rotate"),
    (Withdrawal::DeleteToken, "Delete token"),
    (Withdrawal::RevokeJoinToken, "Revoke"),
    (Withdrawal::EndPeering, "End peering"),
    (Withdrawal::EndSharedPeering, "End peering, same CA"),
];

/// A credential on the paths that accept it: one row.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Access {
    AgentToken,
    DnsToken,
    ServiceToken,
    GatewayToken,
    ManualToken,
    ManualCertificate,
    NewCall,
    OpenHttp,
    OpenTcp,
    NewPeerCall,
    OpenPeerHttp,
    OpenPeerTcp,
    GatewayCertificate,
    NewRpc,
    OpenRpc,
    ServerCertificate,
    ServerData,
    GossipKey,
    JoinToken,
    Discovery,
    PeerDiscovery,
    OpenCallee,
    SharedCaCertificate,
    SharedCaKey,
}

const ROWS: [(Access, &str, &str); 24] = [
    (Access::AgentToken, "Agent token", "HTTP, RPC, certificate requests"),
    (Access::DnsToken, "DNS token", "HTTP, RPC, DNS"),
    (Access::ServiceToken, "Service token", "HTTP, RPC, xDS, certificate requests"),
    (Access::GatewayToken, "Gateway token", "HTTP, RPC, certificate requests"),
    (Access::ManualToken, "Token created by hand", "HTTP, RPC"),
    (Access::ManualCertificate, "Its certificate", "New calls"),
    (Access::NewCall, "Service certificate", "New calls"),
    (Access::OpenHttp, "Service certificate", "Requests on open HTTP connections"),
    (Access::OpenTcp, "Service certificate", "Open TCP connections"),
    (Access::NewPeerCall, "Service certificate", "New calls to a peer"),
    (Access::OpenPeerHttp, "Service certificate", "Requests on open HTTP connections to a peer"),
    (Access::OpenPeerTcp, "Service certificate", "Open TCP connections to a peer"),
    (Access::GatewayCertificate, "Gateway certificate", "Calls in the name of a peer's service"),
    (Access::NewRpc, "Agent certificate", "New RPC connections"),
    (Access::OpenRpc, "Agent certificate", "Open RPC connections"),
    (Access::ServerCertificate, "Server certificate", "Raft"),
    (Access::ServerData, "Management token in a server's data", "HTTP, RPC"),
    (Access::GossipKey, "Gossip key", "Gossip"),
    (Access::JoinToken, "Join token with uses left", "Joins"),
    (Access::Discovery, "Instances", "DNS and the catalog"),
    (Access::PeerDiscovery, "Instances", "A peer's catalog"),
    (Access::OpenCallee, "Instances", "Callers' open connections"),
    (Access::SharedCaCertificate, "Certificate of a peer with the same CA", "New calls"),
    (Access::SharedCaKey, "That CA's key", "Calls under this datacenter's name"),
];

impl Withdrawal {
    pub(super) const fn is_removal(self) -> bool {
        matches!(self, Self::RemoveClient | Self::RemoveGateway | Self::RemoveServer)
    }

    pub(super) const fn ends_peering(self) -> bool {
        matches!(self, Self::EndPeering | Self::EndSharedPeering)
    }

    /// Returns the text, in lowercase, with which the command reports that `access` survives.
    const fn warning(self, access: Access) -> Option<&'static str> {
        use Access::*;
        Some(match (self, access) {
            (Self::RemoveServer, ServerData) => "every secret",
            (_, ManualToken | ManualCertificate) if self.is_removal() => "by hand",
            (_, JoinToken) if self.is_removal() => "cluster token revoke",
            (Self::Leave, OpenTcp | OpenPeerTcp) => "connections",
            (Self::Leave, GossipKey) => "gossip key",
            (
                Self::Uninstall | Self::Rotate | Self::DeleteToken,
                NewCall | OpenHttp | OpenTcp | NewPeerCall | OpenPeerHttp | OpenPeerTcp,
            )
            | (Self::Rotate | Self::DeleteToken, NewRpc | OpenRpc)
            | (Self::Rotate, GatewayCertificate)
            | (Self::DeleteToken, ManualCertificate) => "certificates",
            (Self::RevokeJoinToken, AgentToken | DnsToken | ServiceToken) => "withdrawn",
            (Self::EndSharedPeering, SharedCaKey) => "has the key of",
            _ => return None,
        })
    }
}

/// A cell other than "not applicable".
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Cell {
    Ends,
    /// The access remains, and the command's output contains this text.
    Survives(&'static str),
}

/// Returns the applicable cells of a column. Fails if any of its cells is missing.
pub(super) fn column(withdrawal: Withdrawal) -> Vec<(Access, Cell)> {
    let page = std::fs::read_to_string(project::path(PAGE)).unwrap();
    let (_, section) = page.split_once(HEADING).unwrap();
    let (_, table) = section.split_once("| Credential | Paths |").unwrap();
    let mut lines = table.lines().take_while(|line| !line.is_empty()).map(split_cells);
    assert_eq!(lines.next().unwrap(), COLUMNS.map(|(_, heading)| heading));
    let lines: Vec<Vec<&str>> = lines.skip(1).collect();
    assert_eq!(lines.len(), ROWS.len(), "{PAGE} must have one line for each row");

    let position = COLUMNS.iter().position(|(it, _)| *it == withdrawal).unwrap();
    let mut cells = Vec::new();
    for (line, (access, credential, paths)) in lines.iter().zip(ROWS) {
        assert_eq!(line[..2], [credential, paths]);
        assert_eq!(line.len(), 2 + COLUMNS.len(), "a cell of {access:?} is missing");
        match (line[2 + position], withdrawal.warning(access)) {
            ("ends", None) => cells.push((access, Cell::Ends)),
            ("**stays**", Some(text)) => cells.push((access, Cell::Survives(text))),
            ("–", None) => {}
            (cell, warning) => {
                panic!("{withdrawal:?} and {access:?}: {cell:?} with the warning {warning:?}")
            }
        }
    }
    cells
}

fn split_cells(line: &str) -> Vec<&str> {
    line.trim_matches('|').split('|').map(str::trim).collect()
}

#[test]
fn threat_model_has_every_cell_and_each_withdrawal_ends_something() {
    let columns = COLUMNS.map(|(withdrawal, _)| column(withdrawal));
    assert!(columns.iter().all(|cells| cells.iter().any(|(_, cell)| *cell == Cell::Ends)));
    for (access, ..) in ROWS {
        assert!(columns.iter().flatten().any(|(it, _)| *it == access), "nothing probes {access:?}");
    }
}
