//! The body of `PUT /v1/catalog/register`.

use std::collections::BTreeMap;

use model::{
    HealthCheck, Node, NodeName, NodeService, Nullable, PeerName, Scope, Str, Tenancy,
    catalog::{Locality, Registration},
    tenancy::default_name,
};
use syntax::decoder::Fields;

use super::{CatalogTarget, health_check, node_service};
use crate::{error::HttpError, request::tenancy::BodyTenancy};

#[derive(Debug)]
pub(crate) struct Body {
    target: CatalogTarget,
    id: Str,
    node: NodeName,
    address: Str,
    tagged_addresses: Nullable<BTreeMap<Str, Str>>,
    meta: Nullable<BTreeMap<Str, Str>>,
    locality: Option<Locality>,
    service: Option<NodeService>,
    checks: Vec<HealthCheck>,
    skip_node_update: bool,
}

pub(crate) fn read(fields: &mut Fields<'_, '_>) -> Body {
    let single = fields.nested("Check", health_check::read);
    Body {
        target: CatalogTarget::read(fields),
        id: fields.text("ID"),
        node: fields.text("Node").into(),
        address: fields.text("Address"),
        tagged_addresses: Nullable::read(fields, "TaggedAddresses", Fields::string_map),
        meta: Nullable::read(fields, "NodeMeta", Fields::string_map),
        locality: fields.nested("Locality", Locality::read),
        service: fields.nested("Service", node_service::read),
        checks: single.into_iter().chain(fields.objects("Checks", health_check::read)).collect(),
        skip_node_update: fields.flag("SkipNodeUpdate").unwrap_or_default(),
    }
}

impl Body {
    /// Builds the registration. Imported data cannot be written. `tenancy` resolves the partition
    /// and namespace from the parts of the body and the rest of the request.
    pub(crate) fn resolve(
        mut self,
        datacenter: &Str,
        tenancy: impl Fn(&[BodyTenancy<'_>]) -> Result<Tenancy, HttpError>,
    ) -> Result<Registration, HttpError> {
        self.target.require_local("register", datacenter)?;
        let top_level = self.target.tenancy();
        let Tenancy { partition, namespace } = match &self.service {
            Some(service) => {
                tenancy(&[top_level, BodyTenancy::new(&service.partition, &service.namespace)])?
            }
            None => tenancy(&[top_level])?,
        };
        for check in &mut self.checks {
            // Node checks are not namespaced.
            let is_node_check = check.service_id.is_empty();
            let check_namespace = if is_node_check { "" } else { &*check.namespace };
            let node_partition = BodyTenancy::new(&partition, "");
            let found = tenancy(&[
                top_level,
                node_partition,
                BodyTenancy::new(&check.partition, check_namespace),
            ])?;
            let inherits_namespace = check_namespace.is_empty();
            check.partition = partition.clone();
            check.namespace = match (is_node_check, inherits_namespace) {
                (true, _) => default_name(),
                (false, true) => namespace.clone(),
                (false, false) => found.namespace,
            };
        }
        if let Some(service) = &mut self.service {
            (service.partition, service.namespace) = (partition.clone(), namespace);
        }
        let node = Node {
            id: self.id,
            node: self.node,
            address: self.address,
            datacenter: datacenter.clone(),
            partition: partition.clone(),
            peer_name: PeerName::local(),
            tagged_addresses: self.tagged_addresses,
            meta: self.meta,
            locality: self.locality,
            create_index: 0,
            modify_index: 0,
        };
        Ok(Registration {
            scope: Scope::local(&partition),
            node,
            skip_node_update: self.skip_node_update,
            service: self.service,
            checks: self.checks,
        })
    }
}

#[cfg(test)]
mod tests {
    use state::Command;

    use super::*;
    use crate::request::{body::decode, tenancy::RequestedTenancy};

    fn parse(json: &str) -> Result<Registration, (u16, String)> {
        let body = decode(json.as_bytes(), read).map_err(|error| (400, error.to_string()))?;
        let default_tenancy = |_: &[BodyTenancy<'_>]| Ok(Tenancy::default());
        let validated = body.resolve(&"dc1".into(), default_tenancy).and_then(|registration| {
            Command::Register(registration.clone()).validate(None)?;
            Ok(registration)
        });
        validated.map_err(|failure| (failure.status.as_u16(), failure.text))
    }

    #[test]
    fn decodes_go_client_registration() {
        let json = r#"{"ID":"","Node":"foobar","Address":"192.168.10.10","TaggedAddresses":{"lan":"127.0.0.1"},
            "NodeMeta":{"somekey":"somevalue"},"Datacenter":"dc1","SkipNodeUpdate":false,"Partition":"",
            "Locality":{"Region":"r1","Zone":"z1"},
            "Service":{"ID":"redis1","Service":"redis","Tags":["master","v1"],"Meta":null,"Port":8000,
              "Address":"127.0.0.1","TaggedAddresses":{"lan":{"Address":"10.0.0.1","Port":80}},
              "Weights":{"Passing":1,"Warning":1},"EnableTagOverride":false,
              "Locality":{"Region":"r2"},
              "Proxy":{"TransparentProxy":{"OutboundListenerPort":808},"AccessLogs":null,"Upstreams":[{"DestinationName":"db","Datacenter":"","MeshGateway":{}}],"MeshGateway":{},"Expose":{}},
              "Connect":{"Native":true},"CreateIndex":0,"ModifyIndex":0},
            "Check":{"Node":"foobar","CheckID":"service:redis1","Name":"Redis health check","Notes":"Script",
              "Status":"passing","ServiceID":"redis1","Definition":{"HTTP":"","Interval":"5s","TimeoutDuration":1000000000}},
            "Checks":null}"#;
        let registration = parse(json).unwrap();
        assert_eq!(&*registration.node.meta["somekey"], "somevalue");
        assert_eq!(registration.node.locality.map(|locality| locality.zone), Some("z1".into()));
        let service = registration.service.unwrap();
        assert_eq!(service.locality.map(|locality| locality.region), Some("r2".into()));
        assert_eq!(service.proxy.transparent_proxy.outbound_listener_port, 808);
        assert_eq!((&*service.id, service.port, service.connect.native), ("redis1", 8000, true));
        assert_eq!(service.tagged_addresses["lan"].port, 80);
        assert_eq!(&*service.proxy.upstreams[0].destination_type, "");
        let definition = serde_json::to_string(&registration.checks[0].definition).unwrap();
        assert_eq!(definition, r#"{"Interval":"5s","Timeout":"1s"}"#);
    }

    #[test]
    fn check_inherits_partition_of_its_node() {
        let resolve = |names: &[BodyTenancy<'_>]| {
            let requested =
                names.iter().try_fold(RequestedTenancy::default(), |requested, name| {
                    requested.merge_body(*name)
                })?;
            let partition = requested.partition.map_or_else(default_name, |named| named.name);
            Ok(Tenancy::of_partition(&partition))
        };
        let accept = |check: &str| {
            let json = format!(
                r#"{{"Node":"n","Service":{{"Service":"web","Partition":"a"}},"Check":{check}}}"#
            );
            decode(json.as_bytes(), read).unwrap().resolve(&"dc1".into(), resolve)
        };
        let registration = accept(r#"{"Name":"c","ServiceID":"web"}"#).unwrap();
        assert_eq!(&*registration.checks[0].partition, "a");
        let rejection = accept(r#"{"Name":"c","ServiceID":"web","Partition":"b"}"#).unwrap_err();
        assert!(rejection.text.contains(r#"partition "b" differs from partition "a""#));
    }

    #[test]
    fn validates_proxy_like_agent_registration() {
        let upstreams = r#"[{"DestinationName":"a","LocalBindPort":1},{"DestinationName":"b","LocalBindPort":1}]"#;
        let proxy = format!(r#"{{"DestinationServiceName":"web","Upstreams":{upstreams}}}"#);
        let service =
            format!(r#"{{"Kind":"connect-proxy","Service":"p","Port":1,"Proxy":{proxy}}}"#);
        let (status, text) = parse(&format!(r#"{{"Node":"n","Service":{service}}}"#)).unwrap_err();
        assert_eq!(status, 500);
        assert!(text.contains("\"127.0.0.1:1\" is specified twice"), "{text}");
        let distinct_ports = service.replacen(r#""LocalBindPort":1"#, r#""LocalBindPort":2"#, 1);
        assert!(parse(&format!(r#"{{"Node":"n","Service":{distinct_ports}}}"#)).is_ok());
    }

    #[test]
    fn rejects_remote_targets_and_invalid_fields() {
        let rejection =
            |extra_fields: &str| parse(&format!(r#"{{"Node":"n",{extra_fields}}}"#)).unwrap_err();
        let text = "cannot register requests with PeerName in them";
        assert_eq!(rejection(r#""PeerName":"east""#), (500, text.into()));
        assert_eq!(rejection(r#""Datacenter":"dc9""#), (500, "No path to datacenter".into()));
        let address = r#""Service":{"Service":"a","TaggedAddresses":{"lan":{"Port":"x"}}}"#;
        assert!(rejection(address).1.contains("Service.TaggedAddresses.lan.Port"));
        assert_eq!(rejection(r#""Bogus":1"#).1, r#"json: unknown field "Bogus""#);
    }
}
