//! Converts a store to a snapshot that Consul Community Edition restores.
//!
//! Data that the target release cannot hold is either *unsupported*, and may be omitted on
//! request, or *protective*: without it, Consul would allow something that is denied here. The
//! export then always fails. Nothing is ever moved into the default namespace.
//!
//! Consul exits, and does not start again, if it cannot insert a record. Records are therefore
//! written in the order of their references, and only in forms that its indexes accept.

mod acl;
mod catalog;
mod config;
mod intentions;
mod mesh;
mod regexp;
#[cfg(test)]
mod tests;
mod version;
mod writer;

use std::{fmt, io};

use base64::{Engine, engine::general_purpose::STANDARD};
use model::{Str, Timestamp};
use serde_json::json;
use state::{Store, TableId, table_view::STORED_TABLES};

pub use version::ConsulVersion;
use writer::Writer;

#[derive(Clone, Debug)]
pub struct ExportOptions {
    /// Oldest release that will restore the snapshot.
    pub version: ConsulVersion,
    pub omit_unsupported: bool,
    pub datacenter: Str,
    pub now: Timestamp,
}

/// A store in Consul's format. Each note is one line of ASCII without secrets.
pub struct Export {
    /// Content of `state.bin`.
    pub state: Vec<u8>,
    pub index: u64,
    /// Names of the data that was left out.
    pub omitted: Vec<String>,
    /// Ways in which Consul will behave differently.
    pub warnings: Vec<String>,
    id: String,
}

/// The name and the `meta.json` of a directory in a Consul server's `raft/snapshots`.
#[derive(Clone, Debug)]
pub struct RaftSnapshot {
    pub id: String,
    pub meta: Vec<u8>,
}

/// The data that prevents an export.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ExportError {
    pub version: ConsulVersion,
    /// Data that `omit_unsupported` would leave out.
    pub unsupported: Vec<String>,
    /// Data whose omission could grant access.
    pub protective: Vec<String>,
}

impl Export {
    /// Encodes the whole store in memory.
    ///
    /// # Errors
    /// Fails with the names of the data that the target release cannot hold.
    pub fn new(store: &Store, options: &ExportOptions) -> Result<Self, ExportError> {
        let version = options.version;
        let mut writer = Writer::new(store, version, &options.datacenter);
        for table in STORED_TABLES {
            write_table(&mut writer, *table);
        }
        let index = writer.index;
        let (state, notes) = writer.finish();
        let omitted = notes.unsupported();
        let unsupported = if options.omit_unsupported { Vec::new() } else { omitted.clone() };
        if !unsupported.is_empty() || !notes.protective.is_empty() {
            return Err(ExportError {
                version,
                unsupported,
                protective: Vec::from_iter(notes.protective),
            });
        }
        let id = format!("1-{index}-{}", options.now.0 / 1_000_000);
        Ok(Self { state, index, omitted, warnings: Vec::from_iter(notes.warnings), id })
    }

    /// Describes [`Self::state`] as a Raft snapshot, from which `voters`, given by node ID and
    /// address, elect a leader.
    pub fn raft_snapshot(&self, voters: &[(String, String)]) -> RaftSnapshot {
        let server =
            |(id, address): &(String, String)| json!({"Suffrage": 0, "ID": id, "Address": address});
        let checksum = crc::Crc::<u64>::new(&crc::CRC_64_XZ).checksum(&self.state);
        let meta = json!({
            "Version": 1,
            "ID": self.id,
            "Index": self.index,
            "Term": 1,
            "Configuration": {"Servers": voters.iter().map(server).collect::<Vec<_>>()},
            "ConfigurationIndex": 1,
            "Size": self.state.len(),
            "CRC": STANDARD.encode(checksum.to_be_bytes()),
        });
        RaftSnapshot { id: self.id.clone(), meta: format!("{meta}\n").into_bytes() }
    }

    /// Writes the archive that `consul snapshot restore` reads.
    pub fn write_archive(&self, to: &mut dyn io::Write) -> io::Result<()> {
        state::write_consul_archive(self.id.clone(), self.index, &self.state, to)
    }
}

/// Writes the records of one table. A new table must state here what becomes of its rows.
fn write_table(writer: &mut Writer<'_>, table: TableId) {
    match table {
        TableId::Nodes => catalog::write_nodes(writer),
        TableId::Kv => catalog::write_kv(writer),
        TableId::Sessions => catalog::write_sessions(writer),
        TableId::LockDelays => catalog::note_lock_delays(writer),
        TableId::PreparedQueries => catalog::write_prepared_queries(writer),
        TableId::Autopilot => catalog::write_autopilot(writer),
        TableId::Partitions => catalog::note_partitions(writer),
        TableId::Namespaces => catalog::note_namespaces(writer),
        TableId::Config => config::write_entries(writer),
        TableId::Ca => mesh::write_ca(writer),
        TableId::Peerings => mesh::write_peerings(writer),
        TableId::PeeringTerms => mesh::note_peering_terms(writer),
        TableId::PeerGroups => mesh::note_peer_groups(writer),
        TableId::Removals => note_denials(writer),
        TableId::FormerPeers => note_former_peers(writer),
        TableId::Farewells => mesh::note_peering_tombstones(writer),
        TableId::VirtualAddresses => mesh::write_virtual_addresses(writer),
        TableId::ServiceExports => mesh::note_service_exports(writer),
        TableId::ImportQuota => mesh::note_import_quota(writer),
        TableId::AclPolicies => acl::write_grants(writer),
        TableId::AclAuthMethods => acl::write_auth_methods(writer),
        TableId::AclBootstrap => acl::write_bootstrap_index(writer),
        // These rows are written together with the table that they belong to: the nodes, peerings,
        // policies, auth methods or virtual IPs.
        TableId::Services
        | TableId::Checks
        | TableId::Coordinates
        | TableId::UnverifiedGateways
        | TableId::Secrets
        | TableId::TrustBundles
        | TableId::AclRoles
        | TableId::AclTokens
        | TableId::AclBindingRules
        | TableId::FreeVirtualAddresses
        | TableId::LastVirtualAddress => {}
        // Indexes, which Consul rebuilds.
        TableId::ServicesByName
        | TableId::ServicesByDestination
        | TableId::ServicesByKind
        | TableId::ServiceNames
        | TableId::ChecksByInstance
        | TableId::ChecksByStatus
        | TableId::NodesById
        | TableId::PeeringsById
        | TableId::PeerGroupMembers
        | TableId::AclPolicyNames
        | TableId::AclRoleNames
        | TableId::AclTokenIds
        | TableId::AclTokenEnds
        | TableId::SessionsByNode
        | TableId::SessionsByCheck
        | TableId::Locks
        | TableId::PreparedQueryNames
        | TableId::PreparedQueryTemplates
        | TableId::PreparedQueriesBySession
        | TableId::NamedGroups
        | TableId::MeshGroups
        | TableId::MeshRegistrations
        | TableId::KindGroups => {}
        // These tables are not exported, because they track only this cluster's own streams, joins
        // and operations.
        TableId::Imports
        | TableId::JoinTokens
        | TableId::JoinedHosts
        | TableId::ReservedNames
        | TableId::LeafHorizon
        | TableId::ImportBytes
        | TableId::PeerRemovals
        | TableId::StagedImports
        | TableId::PeeringOutages
        | TableId::GatewayTunnels
        | TableId::PeerTunnels
        | TableId::PeeringHistory
        | TableId::HistoryPartitions
        | TableId::FormerGroups
        | TableId::Changes
        | TableId::ConfigHistory
        | TableId::AgentCa
        | TableId::GossipKeyring
        | TableId::PendingRoutes
        | TableId::Restores
        | TableId::AwaitedNodes
        | TableId::Migration => {}
    }
}

fn note_denials(writer: &mut Writer<'_>) {
    let denials = writer.tables.removals.rows().filter(|removal| removal.is_denied);
    if let Some(until) = denials.map(|removal| removal.denied_until).max() {
        writer.warn(format!(
            "Consul admits the certificates of removed hosts, which are valid until {until}; wait \
             until then, or deny their services with intentions (see consul cluster hosts)"
        ));
    }
}

fn note_former_peers(writer: &mut Writer<'_>) {
    if writer.tables.former_peers.rows().next().is_some() {
        writer.warn(
            "a former peer shares a CA, and Consul does not tell such clusters apart; rotate that \
             CA (see consul doctor)",
        );
    }
}

impl fmt::Debug for Export {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Export").field("id", &self.id).finish_non_exhaustive()
    }
}

impl fmt::Display for ExportError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Consul {} cannot hold all of this cluster's data.", self.version)?;
        for (names, advice) in [
            (&self.protective, "Change or delete these, because omitting them could grant access"),
            (&self.unsupported, "Delete these, or leave them out with -omit-unsupported"),
        ] {
            if !names.is_empty() {
                write!(f, " {advice}: {}.", names.join("; "))?;
            }
        }
        Ok(())
    }
}

impl std::error::Error for ExportError {}
