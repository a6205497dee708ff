//! Reading a proxy's settings in any official spelling, of an agent's definition or of a catalog
//! registration.

use syntax::decoder::Fields;

use super::{
    AccessLogs, ConnectProxy, EnvoyExtension, Expose, ExposePath, MeshGatewayMode,
    TransparentProxy, Upstream,
};

impl ConnectProxy {
    /// Reads `Proxy`. Nothing is filled in.
    pub fn read(fields: &mut Fields<'_, '_>) -> Self {
        // The official build makes it of config entries, and readers send back what they got.
        fields.ignore(&["MutualTLSMode"]);
        let expose = fields.nested("Expose", |fields| {
            // Official builds accept it in configuration files, but no release gave it a meaning.
            fields.ignore(&["Port"]);
            Expose::read(fields)
        });
        fields.unsupported("LocalServicePorts");
        Self {
            transparent_proxy: fields
                .nested("TransparentProxy", TransparentProxy::read)
                .unwrap_or_default(),
            access_logs: fields.nested("AccessLogs", AccessLogs::read).unwrap_or_default(),
            envoy_extensions: fields.objects("EnvoyExtensions", EnvoyExtension::read),
            destination_service_name: fields.text("DestinationServiceName"),
            destination_service_id: fields.text("DestinationServiceID"),
            local_service_address: fields.text("LocalServiceAddress"),
            local_service_port: fields.number("LocalServicePort"),
            local_service_socket_path: fields.text("LocalServiceSocketPath"),
            mode: fields.text("Mode"),
            config: fields.object("Config"),
            upstreams: fields.objects("Upstreams", Upstream::read),
            mesh_gateway: MeshGatewayMode::read_in(fields),
            expose: expose.unwrap_or_default(),
        }
    }
}

impl Upstream {
    fn read(fields: &mut Fields<'_, '_>) -> Self {
        // Set by the official build on upstreams that it made from config entries.
        fields.ignore(&["CentrallyConfigured"]);
        fields.unsupported("DestinationPort");
        Self {
            destination_type: fields.text("DestinationType"),
            destination_namespace: fields.text("DestinationNamespace"),
            destination_partition: fields.text("DestinationPartition"),
            destination_peer: fields.text("DestinationPeer"),
            destination_name: fields.text("DestinationName"),
            datacenter: fields.text("Datacenter"),
            local_bind_address: fields.text("LocalBindAddress"),
            local_bind_port: fields.number("LocalBindPort"),
            local_bind_socket_path: fields.text("LocalBindSocketPath"),
            local_bind_socket_mode: fields.text("LocalBindSocketMode"),
            config: fields.object("Config"),
            mesh_gateway: MeshGatewayMode::read_in(fields),
            centrally_configured: false,
        }
    }
}

impl MeshGatewayMode {
    /// Reads the `MeshGateway` of the object that holds it.
    pub(crate) fn read_in(fields: &mut Fields<'_, '_>) -> Self {
        let mode = fields.nested("MeshGateway", |fields| Self { mode: fields.text("Mode") });
        mode.unwrap_or_default()
    }
}

impl Expose {
    /// Reads `Expose`.
    pub(crate) fn read(fields: &mut Fields<'_, '_>) -> Self {
        Self {
            checks: fields.flag("Checks").unwrap_or_default(),
            paths: fields.objects("Paths", |fields| {
                // Agents set it on paths that they made from checks.
                fields.ignore(&["ParsedFromCheck"]);
                ExposePath {
                    listener_port: fields.number("ListenerPort"),
                    path: fields.text("Path"),
                    local_path_port: fields.number("LocalPathPort"),
                    protocol: fields.text("Protocol"),
                }
            }),
        }
    }
}
