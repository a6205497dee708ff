//! Decoding of proxy settings from agent definitions and catalog registrations, in any spelling
//! that Consul accepts.

use syntax::decoder::Fields;

use super::{
    AccessLogs, ConnectProxy, EnvoyExtension, Expose, ExposePath, MeshGatewayConfig,
    TransparentProxy, Upstream,
};

impl ConnectProxy {
    /// Reads `Proxy` without applying defaults.
    pub fn read(fields: &mut Fields<'_, '_>) -> Self {
        // Consul derives `MutualTLSMode` from config entries. Ignore the key, because clients may
        // send it back.
        fields.ignore(&["MutualTLSMode"]);
        let expose = fields.nested("Expose", |fields| {
            // Consul accepts `Expose.Port` in configuration files, but no release has used the
            // value.
            fields.ignore(&["Port"]);
            Expose::read(fields)
        });
        fields.reject_if_set("LocalServicePorts");
        Self {
            transparent_proxy: fields
                .nested("TransparentProxy", TransparentProxy::read)
                .unwrap_or_default(),
            access_logs: fields.nested("AccessLogs", AccessLogs::read).unwrap_or_default(),
            envoy_extensions: fields.objects("EnvoyExtensions", EnvoyExtension::read),
            destination_service_name: fields.text("DestinationServiceName").into(),
            destination_service_id: fields.text("DestinationServiceID"),
            local_service_address: fields.text("LocalServiceAddress"),
            local_service_port: fields.number("LocalServicePort"),
            local_service_socket_path: fields.text("LocalServiceSocketPath"),
            mode: fields.text("Mode").into(),
            config: fields.object("Config"),
            upstreams: fields.objects("Upstreams", Upstream::read),
            mesh_gateway: MeshGatewayConfig::read_from_parent(fields),
            expose: expose.unwrap_or_default(),
        }
    }
}

impl Upstream {
    fn read(fields: &mut Fields<'_, '_>) -> Self {
        // Consul sets `CentrallyConfigured` on upstreams derived from config entries.
        fields.ignore(&["CentrallyConfigured"]);
        fields.reject_if_set("DestinationPort");
        Self {
            destination_type: fields.text("DestinationType"),
            destination_namespace: fields.text("DestinationNamespace"),
            destination_partition: fields.text("DestinationPartition"),
            destination_peer: fields.text("DestinationPeer").into(),
            destination_name: fields.text("DestinationName").into(),
            datacenter: fields.text("Datacenter"),
            local_bind_address: fields.text("LocalBindAddress"),
            local_bind_port: fields.number("LocalBindPort"),
            local_bind_socket_path: fields.text("LocalBindSocketPath"),
            local_bind_socket_mode: fields.text("LocalBindSocketMode"),
            config: fields.object("Config"),
            mesh_gateway: MeshGatewayConfig::read_from_parent(fields),
            centrally_configured: false,
        }
    }
}

impl MeshGatewayConfig {
    /// Reads the `MeshGateway` key of the enclosing object.
    pub(crate) fn read_from_parent(fields: &mut Fields<'_, '_>) -> Self {
        let mode = fields.nested("MeshGateway", |fields| Self { mode: fields.text("Mode").into() });
        mode.unwrap_or_default()
    }
}

impl Expose {
    pub(crate) fn read(fields: &mut Fields<'_, '_>) -> Self {
        Self {
            checks: fields.flag("Checks").unwrap_or_default(),
            paths: fields.objects("Paths", |fields| {
                // Consul agents set `ParsedFromCheck` on paths derived from checks.
                fields.ignore(&["ParsedFromCheck"]);
                ExposePath {
                    listener_port: fields.number("ListenerPort"),
                    path: fields.text("Path"),
                    local_path_port: fields.number("LocalPathPort"),
                    protocol: fields.text("Protocol").into(),
                }
            }),
        }
    }
}
