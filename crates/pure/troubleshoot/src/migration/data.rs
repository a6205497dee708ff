//! Findings about the stored data: its import, its export, and what the restarts interrupt.

use std::collections::{BTreeMap, BTreeSet};

use consul_format::export::{Export, ExportOptions};
use model::{
    config_entry::{EntryKind, ServiceIntentions},
    tenancy::DEFAULT,
};
use state::{Key, Restored};

use super::facts::{Facts, listing};
use crate::report::{Code, Finding};

/// Start of the name that Consul gives to a sidecar's default alias check.
const SIDECAR_ALIAS_PREFIX: &str = "Connect Sidecar Aliasing ";

pub(super) fn findings(facts: &Facts, pause_secs: u64) -> Vec<Finding> {
    let Restored { store, warnings, losses, .. } = &facts.restored;
    let tables = facts.tables();
    let on_servers = facts.servers.iter().flat_map(|server| {
        let node = model::NodeName::of(&server.node).key().into_owned();
        let services = tables.services.below(&Key::of(&[DEFAULT, "", &node]));
        let services = services.into_iter().filter(|service| !service.service.is_consul());
        services.map(move |service| format!("{} on {}", service.service, server.node))
    });
    // Omit a session's ID, because it is a credential for the session's locks.
    let describe =
        |session: &model::Session| format!("session {:?} on {}", session.name, session.node);
    let expired_root = store.ca_state().and_then(|ca| ca.active_root().map(|root| root.not_after));
    let agents = facts.agent_nodes();
    // An agent registers its node's locality again.
    let located = facts.nodes.iter().filter(|node| {
        node.locality.as_ref().is_some_and(|it| !it.region.is_empty())
            && !agents.contains(&*node.node.key())
    });
    // The catalog does not show an alias's target. That of a sidecar's default alias is local.
    let aliases = tables
        .checks
        .rows()
        .filter(|check| &*check.kind == "alias" && !check.name.starts_with(SIDECAR_ALIAS_PREFIX));
    let sessions = || tables.sessions.rows();
    let on_server = sessions().filter(|it| facts.is_server(&it.node));
    let short = sessions().filter(|it| it.ttl().is_some_and(|ttl| ttl.as_secs() <= pause_secs));
    let found = [
        listing(Code::MigrationDataLost, losses),
        (!facts.is_ca_usable || expired_root.is_some_and(|end| end < facts.now))
            .then(|| Finding::from(Code::MigrationCaUnusable)),
        listing(Code::MigrationChainInvalid, state::chain_warnings(store)),
        listing(
            Code::MigrationDataChanged,
            warnings.iter().filter(|warning| !losses.contains(warning)),
        ),
        listing(Code::MigrationNodeLocality, located.map(|node| &node.node)),
        listing(
            Code::MigrationAliasCheck,
            aliases.map(|check| format!("{} on {}", check.check_id, check.node)),
        ),
        listing(Code::MigrationIntentionSpelling, source_spellings(facts)),
        rollback(facts),
        listing(Code::MigrationServerService, on_servers),
        listing(Code::MigrationServerSession, on_server.map(describe)),
        listing(Code::MigrationSessionTtl, short.map(describe)),
    ];
    found.into_iter().flatten().collect()
}

/// Lists each source of an intention that another source, or a service, spells differently.
fn source_spellings(facts: &Facts) -> Vec<String> {
    let tables = facts.tables();
    let mut callers: BTreeMap<_, BTreeSet<&str>> = BTreeMap::new();
    for entry in tables.config.rows().filter_map(ServiceIntentions::of) {
        for source in &entry.sources {
            let caller = (source.peer.key(), source.name.key());
            callers.entry(caller).or_default().insert(source.name.as_str());
        }
    }
    for service in tables.services.rows() {
        for name in [&service.service, &service.proxy.destination_service_name] {
            let caller = callers.entry((service.peer_name.key(), name.key()));
            caller.and_modify(|spellings| _ = spellings.insert(name.as_str()));
        }
    }
    let mixed = callers.into_values().filter(|spellings| spellings.len() > 1);
    mixed.map(|spellings| Vec::from_iter(spellings).join(", ")).collect()
}

/// Reports the data that a rollback would omit or reject, by exporting the imported state for the
/// release of the oldest server.
fn rollback(facts: &Facts) -> Option<Finding> {
    let options = ExportOptions {
        version: facts.oldest_server_version().unwrap_or_default(),
        omit_unsupported: false,
        datacenter: facts.datacenters.first().map_or("", String::as_str).into(),
        now: facts.now,
    };
    let error = Export::new(&facts.restored.store, &options).err()?;
    if error.protective.is_empty() {
        return listing(Code::MigrationRollbackPartial, error.unsupported);
    }
    listing(Code::MigrationRollbackRefused, error.protective)
}
