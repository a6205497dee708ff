//! Export source backed by a snapshot of the state store.

use std::{
    cell::Cell,
    collections::BTreeSet,
    net::{IpAddr, Ipv4Addr},
    sync::Arc,
    task::{Poll, ready},
};

use model::{
    CheckServiceNode, QualifiedName, Scope, ServiceName, Str, config_entry::Subset,
    join::DeniedHost, tenancy::DEFAULT,
};
use state::{
    Key, Reader, Store,
    exports::{Affected, has_mesh_gateway, is_mesh_service, older_gateway},
    feed::InstanceGroup,
    query::PeeringGet,
};

use crate::export::{adapt_names, hidden, service_payload};
use crate::export_view::{Contents, Tally, View, ViewKind};
use crate::identity::is_unqualified;
use crate::outbound::exported_gateways;
use crate::store_route::{Export, Members};
use crate::{
    CacheLease, ClusterIdentity, EncodedService, ExportCache, ExportSource, ExportsChanged,
    Listing, MeshRoute, WireName,
};

/// Maximum number of sidecars whose synthetic proxy instances are numbered by position, for a peer
/// that accepts deltas.
///
/// More sidecars are numbered by key, so that adding one does not renumber the others.
const MAX_POSITIONAL_SIDECARS: usize = 16;

/// A view of the state store that provides the data exported to one peer. A [`crate::Link`] reads
/// it whenever the stream can send.
#[derive(Clone, Debug)]
pub struct StoreExports<'s> {
    /// Snapshot of the state store that exports are read from.
    pub store: Arc<Store>,
    pub cache: &'s ExportCache,
    pub datacenter: &'s Str,
    /// Partition of the peering.
    pub partition: &'s str,
    /// Local name of the peer.
    pub peer_name: &'s str,
    /// `true` if the service mesh is enabled. Otherwise there are no synthetic proxies.
    pub connect: bool,
    /// If `true`, no services are exported, regardless of the store.
    pub suspended: bool,
    /// Reads the `host:port` addresses of the local servers from the store.
    pub server_addresses: fn(&Store) -> Vec<String>,
    /// Addresses of deregistered mesh gateways, which are advertised ahead of the servers'.
    pub former_gateways: &'s [String],
}

impl StoreExports<'_> {
    /// Returns the address that `Open` reports for the leader at `actual`. A hidden one is not left
    /// out, because the acceptor would then ignore the cluster ID that protects the stream.
    pub fn leader_address(&self, actual: IpAddr) -> IpAddr {
        if self.is_hidden() { Ipv4Addr::UNSPECIFIED.into() } else { actual }
    }

    /// Returns `false` if the terms hide the servers, and the peer has no need to dial them.
    fn may_name_servers(&self) -> bool {
        let reader = Reader::new(&self.store);
        let query = PeeringGet { partition: self.partition.into(), name: self.peer_name.into() };
        let is_acceptor = || self.store.query(&query).is_some_and(|row| !row.is_dialer());
        let lacks_gateway =
            || reader.peers_through_gateways() && !has_mesh_gateway(&reader, DEFAULT);
        !self.is_hidden() || (is_acceptor() && !lacks_gateway())
    }

    /// Returns the placeholder of `service`, or no instance if it has none. It is built from the
    /// instances' health alone, and never from the encoding that other peers share.
    fn placeholder(
        &self,
        service: &str,
        flatten: bool,
        min_index: Option<u64>,
    ) -> Poll<EncodedService> {
        let name = self.store_name(service);
        let kind = ViewKind::Target { members: Members::Typical, subset: Subset::default() };
        let view = ready!(self.view(service, &name, Members::Typical, kind, min_index));
        let health = view.tally.summary().health;
        let row = (view.count() > 0)
            .then(|| hidden::placeholder(&name, health, self.partition, self.datacenter));
        let mut payload = service_payload(row.as_slice());
        adapt_names(&mut payload, service, flatten);
        Poll::Ready(EncodedService::new(service, payload))
    }

    /// Reads a view of the instances of `name`, which is cached under the exported name `export`.
    fn view(
        &self,
        export: &str,
        name: &QualifiedName,
        members: Members,
        kind: ViewKind,
        min_index: Option<u64>,
    ) -> Poll<Contents> {
        let scope = Scope::local(self.partition);
        let group = match members {
            Members::Sidecars => InstanceGroup::mesh(&scope, &name.namespace, &name.name),
            Members::Typical => InstanceGroup::named(&scope, &name.namespace, &name.name),
        };
        self.cache.read(
            &self.store,
            Key::of(&[self.partition, export]),
            View { group, kind },
            min_index,
        )
    }

    fn export<'a>(&'a self, reader: &'a Reader<'a>, service: &'a QualifiedName) -> Export<'a> {
        Export { reader, datacenter: self.datacenter, partition: self.partition, service }
    }

    /// Converts a wire name to a store name.
    fn store_name(&self, name: &str) -> QualifiedName {
        let WireName { namespace, name, .. } = WireName::parse(name, self.partition);
        QualifiedName { namespace, name }
    }

    /// Returns the services whose wire name may be `text`, including the ambiguous ones.
    fn candidates(text: &str) -> impl Iterator<Item = QualifiedName> {
        let qualified = text.split_once('/').and_then(|(_, rest)| rest.split_once('/'));
        let qualified = qualified.map(|(namespace, name)| QualifiedName {
            namespace: namespace.into(),
            name: name.into(),
        });
        qualified.into_iter().chain([QualifiedName::in_default_namespace(text)])
    }

    /// Converts exported names to their wire form. Returns no names while exports are suspended or
    /// withheld.
    fn wire_names(&self, names: Vec<QualifiedName>) -> Listing {
        let reader = Reader::new(&self.store);
        let mut listing = Listing::default();
        if self.suspended || hidden::is_withheld(&reader, self.partition, self.peer_name) {
            return listing;
        }
        for name in names {
            let text = wire_name(self.partition, name.clone());
            // A name that looks like `<partition>/<namespace>/<name>` would resolve to a different
            // service, which may not be exported.
            if !text.contains('/') || self.store_name(&text) == name {
                listing.names.push(text);
            } else {
                listing.ambiguous.push(text);
            }
        }
        listing
    }
}

impl ExportSource for StoreExports<'_> {
    fn services(&self) -> Vec<Str> {
        self.listing(None).names
    }

    fn services_among(&self, requested: &BTreeSet<Str>) -> Vec<Str> {
        self.listing(Some(requested)).names
    }

    fn listing(&self, among: Option<&BTreeSet<Str>>) -> Listing {
        let reader = Reader::new(&self.store);
        let exports = reader.exports(self.partition);
        let Some(requested) = among else {
            return self.wire_names(exports.to_peer(self.peer_name));
        };
        let stored = requested.iter().flat_map(|name| Self::candidates(name)).collect();
        let mut listing = self.wire_names(exports.to_peer_among(self.peer_name, &stored));
        // A requested name with slashes may have resolved to a different service.
        for names in [&mut listing.names, &mut listing.ambiguous] {
            names.retain(|name| requested.contains(&*ServiceName::of(name).key()));
        }
        listing
    }

    fn is_proxied(&self, service: &str) -> bool {
        self.connect
            && is_mesh_service(&Reader::new(&self.store), self.partition, &self.store_name(service))
    }

    fn is_hidden(&self) -> bool {
        hidden::hides_instances(&Reader::new(&self.store), self.partition, self.peer_name)
    }

    fn lease(&self, service: &str) -> Option<CacheLease> {
        Some(self.cache.lease(Key::of(&[self.partition, service])))
    }

    fn instances(
        &self,
        service: &str,
        flatten: bool,
        min_index: Option<u64>,
    ) -> Poll<EncodedService> {
        if self.is_hidden() {
            return self.placeholder(service, flatten, min_index);
        }
        // Flattening changes nothing in the default namespace, so turn it off there. Peers with and
        // without namespaces then share one cached encoding.
        let flatten = flatten && !is_unqualified(service);
        let kind = ViewKind::Service { name: service.into(), flatten };
        self.view(service, &self.store_name(service), Members::Typical, kind, min_index)
            .map(|view| view.encoded)
    }

    fn direct_proxy(&self, service: &str, min_index: Option<u64>) -> Poll<Option<EncodedService>> {
        if self.is_hidden() {
            return Poll::Ready(None);
        }
        let name = self.store_name(service);
        let members = Members::Sidecars;
        let all = ViewKind::Target { members, subset: Subset::default() };
        if ready!(self.view(service, &name, members, all, min_index)).count()
            <= MAX_POSITIONAL_SIDECARS
        {
            return Poll::Ready(None);
        }
        let identity = self.identity();
        let sni = identity.sni(&WireName::parse(service, self.partition), self.peer_name);
        let protocol = self.export(&Reader::new(&self.store), &name).protocol();
        let kind = ViewKind::DirectProxy { name: service.into(), identity, protocol };
        self.view(service, &name, members, kind, min_index)
            .map(|view| Some(view.encoded.with_sni(sni)))
    }

    fn gateways(&self) -> Option<Vec<CheckServiceNode>> {
        let reader = Reader::new(&self.store);
        let gateways = reader.mesh_gateways(self.partition);
        let gateways = exported_gateways(&reader, self.partition, self.peer_name, gateways);
        Some(if self.is_hidden() { hidden::gateways(gateways, self.datacenter) } else { gateways })
    }

    fn has_older_gateway(&self) -> bool {
        older_gateway(&Reader::new(&self.store), self.partition).is_some()
    }

    fn mesh_route(
        &self,
        service: &str,
        has_gateways: bool,
        min_index: Option<u64>,
    ) -> Poll<MeshRoute> {
        // A route without gateways would list the sidecars.
        let has_gateways = has_gateways || self.is_hidden();
        let is_pending = Cell::new(false);
        let summarize = |target: &QualifiedName, members: Members, subset: &Subset| {
            let kind = ViewKind::Target { members, subset: subset.clone() };
            let Poll::Ready(view) = self.view(service, target, members, kind, min_index) else {
                is_pending.set(true);
                return Tally::default().summary();
            };
            view.tally.summary()
        };
        let reader = Reader::new(&self.store);
        let route =
            self.export(&reader, &self.store_name(service)).route_with(has_gateways, &summarize);
        if is_pending.get() { Poll::Pending } else { Poll::Ready(route) }
    }

    fn identity(&self) -> ClusterIdentity {
        let trust_domain = self.store.ca_state().map(|ca| ca.trust_domain()).unwrap_or_default();
        ClusterIdentity {
            trust_domain: trust_domain.into(),
            datacenter: self.datacenter.clone(),
            partition: self.partition.into(),
        }
    }

    fn roots(&self) -> Vec<String> {
        let ca = self.store.ca_state();
        ca.map(|ca| ca.roots.iter().map(|root| root.root_cert.clone()).collect())
            .unwrap_or_default()
    }

    fn denied_hosts(&self) -> Vec<DeniedHost> {
        state::query::denials_for_peers(&self.store, self.partition)
    }

    fn server_addresses(&self) -> Vec<String> {
        if !self.may_name_servers() {
            return self.former_gateways.to_vec();
        }
        [self.former_gateways, &(self.server_addresses)(&self.store)].concat()
    }
}

impl ExportsChanged {
    /// Translates the exports affected by a batch of store changes, ending at `index`, into wire
    /// names.
    pub fn from_affected(partition: &str, index: u64, affected: Affected) -> Self {
        let to_wire =
            |names: BTreeSet<_>| names.into_iter().map(|name| wire_name(partition, name)).collect();
        Self {
            index,
            list: affected.export_list,
            list_names: to_wire(affected.listing_changed),
            names: to_wire(affected.services),
            membership_changed: to_wire(affected.membership_changed),
            gateways: affected.gateways,
            proxies: affected.proxies,
            bundle: affected.roots || affected.removals,
            addresses: affected.addresses,
        }
    }

    /// Builds a notification that marks all exports as changed. Used to resynchronize a stream that
    /// has missed change notifications.
    pub fn everything(store: &Store, partition: &str, peer_name: &str) -> Self {
        let names = Reader::new(store).exports(partition).to_peer(peer_name);
        let folded = names.iter().map(QualifiedName::case_folded).collect();
        Self::from_affected(partition, store.index(), Affected::everything(folded))
    }
}

/// Converts a store name to its wire form.
fn wire_name(partition: &str, QualifiedName { namespace, name }: QualifiedName) -> Str {
    if &*namespace == DEFAULT {
        return name.into();
    }
    WireName { partition: partition.into(), namespace, name }.to_string().into()
}

#[cfg(test)]
mod tests {
    use model::{
        ConfigEntry, Namespace, Node, NodeService, Tenancy, catalog::Registration,
        tenancy::default_name,
    };
    use state::{Command, Envelope, FORMAT, RequestId};

    use super::*;

    fn register(namespace: &str, service: &str) -> Command {
        let mut service = NodeService::new(service.into(), service.into());
        service.namespace = namespace.into();
        Command::Register(Registration {
            scope: Scope::default(),
            node: Node {
                id: "".into(),
                node: "n".into(),
                address: "10.0.0.1".into(),
                datacenter: "dc1".into(),
                partition: default_name(),
                peer_name: "".into(),
                tagged_addresses: Default::default(),
                meta: Default::default(),
                locality: None,
                create_index: 0,
                modify_index: 0,
            },
            skip_node_update: false,
            service: Some(service),
            checks: Vec::new(),
        })
    }

    #[test]
    fn name_with_slashes_cannot_reach_another_namespace() {
        let team = Namespace { name: "team".into(), ..Namespace::builtin("default") };
        let mut entry = ConfigEntry::decode(&serde_json::json!({
            "Kind": "exported-services", "Name": "default",
            "Services": [{"Name": "*", "Consumers": [{"Peer": "east"}]}],
        }))
        .unwrap();
        let tenancy = Tenancy::default();
        entry.set_tenancy(&tenancy);
        entry.normalize().unwrap();
        let commands = [
            Command::NamespacePut { namespace: team, create: true },
            register("team", "secret"),
            register("default", "web"),
            register("default", "default/team/secret"),
            Command::ConfigPut { tenancy, entry, cas: None },
        ];
        let mut store = Store::default();
        for (index, command) in (1..).zip(commands) {
            let request_id = RequestId(index, 1);
            let envelope = Envelope { format: FORMAT, now: index, request_id, command };
            let applied = store.apply(index, &envelope);
            assert!(!matches!(applied.reply, state::Reply::Rejected(_)), "{applied:?}");
        }
        let exports = StoreExports {
            store: Arc::new(store),
            cache: &ExportCache::default(),
            datacenter: &"dc1".into(),
            partition: "default",
            peer_name: "east",
            connect: true,
            suspended: false,
            server_addresses: |_| Vec::new(),
            former_gateways: &[],
        };
        assert_eq!(exports.services(), ["web".into()]);
        let requested = ["web", "default/team/secret"].map(Str::from).into();
        assert_eq!(exports.services_among(&requested), ["web".into()]);
        assert_eq!(exports.services_among(&["x/default/web".into()].into()), []);
    }
}
