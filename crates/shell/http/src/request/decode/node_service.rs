//! Decodes the `Service` field of a catalog registration.

use model::{
    NodeService, Nullable, ServiceKind,
    catalog::{Connect, ConnectProxy, Locality, PeerMeta, ServiceAddress, Weights},
};
use syntax::decoder::Fields;

/// Reads one service. An empty partition or namespace defaults to that of the request.
pub(crate) fn read(fields: &mut Fields<'_, '_>) -> NodeService {
    fields.ignore(&["PeerName", "CreateIndex", "ModifyIndex"]);
    let mut service = NodeService::new(fields.text("ID"), fields.text("Service").into());
    service.kind = fields.text("Kind").into();
    service.tags = fields.strings("Tags").into();
    service.address = fields.text("Address");
    service.tagged_addresses = fields.object_map("TaggedAddresses", ServiceAddress::read);
    service.meta = Nullable::read(fields, "Meta", Fields::string_map);
    service.socket_path = fields.text("SocketPath");
    service.weights = fields
        .nested("Weights", |weights| Weights {
            passing: weights.number("Passing"),
            warning: weights.number("Warning"),
        })
        .unwrap_or_default();
    service.enable_tag_override = fields.flag("EnableTagOverride").unwrap_or_default();
    service.locality = fields.nested("Locality", Locality::read);
    service.proxy = fields.nested("Proxy", ConnectProxy::read).unwrap_or_default();
    let is_sidecar = service.kind == ServiceKind::ConnectProxy;
    (service.port, service.ports) = service.proxy.read_instance_ports(fields, is_sidecar);
    service.connect = fields.nested("Connect", read_connect).unwrap_or_default();
    fields.reject_if_set("AI");
    service.partition = fields.text("Partition");
    service.namespace = fields.text("Namespace");
    service
}

fn read_connect(fields: &mut Fields<'_, '_>) -> Connect {
    // An agent turns `SidecarService` into a second registration; the catalog never stores it.
    fields.ignore(&["SidecarService", "Proxy"]);
    Connect {
        native: fields.flag("Native").unwrap_or_default(),
        peer_meta: fields.nested("PeerMeta", |meta| PeerMeta {
            sni: meta.strings("SNI"),
            spiffe_id: meta.strings("SpiffeID"),
            protocol: meta.text("Protocol").into(),
        }),
    }
}
