//! Encoding of services in non-default namespaces for peers without namespace support.

use wire::peerstream::ExportedService;

use crate::identity::{WireName, is_unqualified};

/// Prefixes service names and IDs with their partition and namespace.
///
/// An importer without namespaces treats the whole resource ID, `<partition>/<namespace>/<name>`,
/// as the service name and removes instances with any other name. It also identifies instances by
/// node and ID alone. `name` is the exported name; the payload of an unqualified name is left
/// unchanged.
pub fn flatten_namespace(payload: &mut ExportedService, name: &str) {
    if is_unqualified(name) {
        return;
    }
    let WireName { partition, namespace, name: bare } = WireName::parse(name, "");
    let prefix = format!("{partition}/{namespace}/");
    for instance in &mut payload.nodes {
        if let Some(service) = &mut instance.service {
            service.service.insert_str(0, &prefix);
            service.id.insert_str(0, &prefix);
            if let Some(proxy) = &mut service.proxy
                && proxy.destination_service_name == *bare
            {
                proxy.destination_service_name.insert_str(0, &prefix);
                proxy.destination_service_id.insert_str(0, &prefix);
            }
        }
        for check in instance.checks.iter_mut().filter(|check| !check.service_id.is_empty()) {
            check.check_id.insert_str(0, &prefix);
            check.service_id.insert_str(0, &prefix);
            check.service_name.insert_str(0, &prefix);
        }
    }
}

#[cfg(test)]
mod tests {
    use wire::service::{CheckServiceNode, HealthCheck, NodeService};

    use super::*;

    fn payload() -> ExportedService {
        let service =
            NodeService { id: "w1".into(), service: "web".into(), ..NodeService::default() };
        let check = HealthCheck {
            check_id: "c".into(),
            service_id: "w1".into(),
            service_name: "web".into(),
            ..HealthCheck::default()
        };
        let node = CheckServiceNode { node: None, service: Some(service), checks: vec![check] };
        ExportedService { nodes: vec![node] }
    }

    #[test]
    fn prefixes_names_and_ids_with_tenancy() {
        let mut flat = payload();
        flatten_namespace(&mut flat, "default/team/web");
        let service = flat.nodes[0].service.as_ref().unwrap();
        assert_eq!(service.service, "default/team/web");
        assert_eq!(service.id, "default/team/w1");
        let check = &flat.nodes[0].checks[0];
        assert_eq!((&*check.service_id, &*check.check_id), ("default/team/w1", "default/team/c"));
    }

    #[test]
    fn leaves_unqualified_names_unchanged() {
        let mut flat = payload();
        flatten_namespace(&mut flat, "web");
        assert_eq!(flat, payload());
    }
}
