//! Converts the entries that decide who may call or import a service.

use model::{
    ServiceName, Str,
    config_entry::{
        Action, Consumer, Entries, ExportedServices, GroupMember, ServiceIntentions, Source,
    },
    intention::expand_groups,
    tenancy::{ALL_NAMESPACES, DEFAULT, default_name},
};
use state::{Reader, peer_groups};

use super::writer::{Writer, is_default, named};

/// Returns the entry with only the sources that Consul can express.
pub(super) fn convert_intentions(
    writer: &mut Writer<'_>,
    entry: &ServiceIntentions,
    groups: &impl Entries,
) -> ServiceIntentions {
    let name = named("service-intentions", &entry.name);
    let possible_members = || {
        let peers = writer.tables.peerings.rows().map(|row| GroupMember::peer(&row.peering.name));
        peers.chain([GroupMember::partition(&default_name())]).collect()
    };
    let members = |group: &str| peer_groups::members(&Reader::new(writer.store), DEFAULT, group);
    let mut entry =
        expand_groups(entry, groups, members, possible_members).unwrap_or_else(|| entry.clone());
    let mut sources = std::mem::take(&mut entry.sources);
    // Convert the sources for all namespaces last, because one is kept for the default namespace
    // only if no other source has the same name there.
    sources.sort_by_key(|source| &*source.namespace == ALL_NAMESPACES);
    for mut source in sources {
        if is_default(&source.partition) && is_default(&source.namespace) {
            entry.sources.push(Source {
                partition: Str::default(),
                namespace: Str::default(),
                ..source
            });
            continue;
        }
        let path =
            [source.peer.as_str(), &source.partition, &source.namespace, source.name.as_str()];
        let path: Vec<&str> = path.into_iter().filter(|part| !part.is_empty()).collect();
        let described = format!("{} of {name}", named("source", &path.join("/")));
        // A restrictive source cannot be omitted: its callers keep their certificates, and the
        // default policy might then allow them.
        if source.action != Some(Action::Allow) || entry.jwt.is_some() {
            writer.refuse(described);
        } else if is_default(&source.partition) && &*source.namespace == ALL_NAMESPACES {
            writer.omit(format!("{described} (it remains for \"default\")"));
            if !entry
                .sources
                .iter()
                .any(|other| other.name == source.name && other.peer.matches(&source.peer))
            {
                source.namespace = Str::default();
                source.precedence += 1;
                entry.sources.push(source);
            }
        } else {
            writer.omit(described);
        }
    }
    entry
}

/// Returns the entry with only the services of the default namespace, exported to peers by name.
pub(super) fn convert_exports(
    writer: &mut Writer<'_>,
    entry: &ExportedServices,
    groups: &impl Entries,
) -> ExportedServices {
    let mut entry = entry.clone();
    entry.services.retain_mut(|service| {
        if &*service.namespace != ALL_NAMESPACES
            && !writer.keeps("exports", DEFAULT, &service.namespace)
        {
            return false;
        }
        service.namespace = default_name();
        let mut peers = Vec::new();
        for consumer in std::mem::take(&mut service.consumers) {
            let members: Vec<GroupMember> = if consumer.sameness_group.is_empty() {
                let names =
                    peer_groups::expand(&Reader::new(writer.store), DEFAULT, &consumer.peer);
                let member = |peer| GroupMember { partition: consumer.partition.clone(), peer };
                names.into_iter().map(member).collect()
            } else {
                let group = groups.sameness_group(DEFAULT, &consumer.sameness_group);
                group.map(|group| group.all_members()).unwrap_or_default()
            };
            for GroupMember { partition, peer } in members {
                if peer.is_local() {
                    note_partition_export(writer, &service.name, &partition);
                } else if !peers.contains(&peer) {
                    peers.push(peer);
                }
            }
        }
        let consumer =
            |peer| Consumer { peer, partition: Str::default(), sameness_group: Str::default() };
        service.consumers = peers.into_iter().map(consumer).collect();
        !service.consumers.is_empty()
    });
    entry
}

fn note_partition_export(writer: &mut Writer<'_>, service: &ServiceName, partition: &str) {
    if !is_default(partition) {
        writer.omit(format!(
            "{} to {}",
            named("export of", service),
            named("partition", partition)
        ));
    }
}
