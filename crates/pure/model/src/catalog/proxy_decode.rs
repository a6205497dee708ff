//! Decoding of proxy settings from agent definitions and catalog registrations, in any spelling
//! that Consul accepts.

use syntax::decoder::Fields;

use super::{
    AccessLogs, ConnectProxy, EnvoyExtension, Expose, ExposePath, MeshGatewayConfig, ServicePort,
    TransparentProxy, Upstream, ports::port_or_default,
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
        let local_service_ports = fields.objects("LocalServicePorts", ServicePort::read);
        Self {
            transparent_proxy: fields
                .nested("TransparentProxy", TransparentProxy::read)
                .unwrap_or_default(),
            access_logs: fields.nested("AccessLogs", AccessLogs::read).unwrap_or_default(),
            envoy_extensions: fields.objects("EnvoyExtensions", EnvoyExtension::read),
            destination_service_name: fields.text("DestinationServiceName").into(),
            destination_service_id: fields.text("DestinationServiceID"),
            local_service_address: fields.text("LocalServiceAddress"),
            local_service_port: port_or_default(
                fields.number("LocalServicePort"),
                &local_service_ports,
            ),
            local_service_ports,
            local_service_socket_path: fields.text("LocalServiceSocketPath"),
            mode: fields.text("Mode").into(),
            config: fields.object("Config"),
            upstreams: fields.objects("Upstreams", Upstream::read),
            mesh_gateway: MeshGatewayConfig::read_from_parent(fields),
            expose: expose.unwrap_or_default(),
        }
    }

    /// Reads `Port` and `Ports` of the instance that has these settings. A missing `Port` is taken
    /// from the default entry, so that single-port clients can still reach the instance. A
    /// sidecar's `Ports` are [its application's](Self::take_application_ports).
    pub fn read_instance_ports(
        &mut self,
        fields: &mut Fields<'_, '_>,
        is_sidecar: bool,
    ) -> (u16, Vec<ServicePort>) {
        let port = fields.number("Port");
        let mut ports = fields.objects("Ports", ServicePort::read);
        if is_sidecar {
            self.take_application_ports(&mut ports);
        }
        (port_or_default(port, &ports), ports)
    }

    /// Moves a sidecar's `Ports`, where consul-k8s lists the application's, to
    /// `LocalServicePorts`. If the two lists differ, both stay, and validation rejects them.
    pub fn take_application_ports(&mut self, ports: &mut Vec<ServicePort>) {
        if self.local_service_ports.is_empty() || self.local_service_ports == *ports {
            self.local_service_ports = std::mem::take(ports);
            self.fill_default_port();
        }
    }

    pub(super) fn fill_default_port(&mut self) {
        self.local_service_port =
            port_or_default(self.local_service_port, &self.local_service_ports);
    }
}

impl Upstream {
    fn read(fields: &mut Fields<'_, '_>) -> Self {
        // Consul sets `CentrallyConfigured` on upstreams derived from config entries.
        fields.ignore(&["CentrallyConfigured"]);
        Self {
            destination_type: fields.text("DestinationType"),
            destination_namespace: fields.text("DestinationNamespace"),
            destination_partition: fields.text("DestinationPartition"),
            destination_peer: fields.text("DestinationPeer").into(),
            destination_name: fields.text("DestinationName").into(),
            destination_port: fields.text("DestinationPort"),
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
