//! A protected service, and the upstreams through which `web` calls it.

use product_tests::mesh::{self, GatewaySpec, MeshCluster, Proxy, RunningProxy, ServiceSpec};
use serde_json::{Value, json};

use crate::backend::{HttpBackend, ReceivedRequest};
use crate::call::{HttpCall, marker};

pub(super) struct Target {
    pub(super) name: String,
    pub(super) backend: HttpBackend,
    pub(super) proxy: RunningProxy,
    pub(super) callers: Vec<Caller>,
}

pub(super) struct Caller {
    pub(super) port: u16,
    /// The caller's cluster as the target's intentions name it. Empty for the local one.
    peer: String,
    pub(super) is_allowed_by_default: bool,
}

pub(super) fn bearer(path: &str, token: &str) -> HttpCall {
    HttpCall::get(path).header("authorization", &format!("Bearer {token}"))
}

/// Starts `web` in `cluster`, with the `targets` at `peer` as its upstreams.
pub(super) fn start_caller(
    cluster: &MeshCluster,
    peer: &str,
    proxy: Proxy,
    is_allowed_by_default: bool,
    targets: &mut [Target],
) -> RunningProxy {
    let spec = ServiceSpec::client("web");
    let web =
        cluster.register(targets.iter().fold(spec, |spec, it| spec.peer_upstream(&it.name, peer)));
    for target in targets {
        let port = web.upstream(&target.name);
        let peer = if peer.is_empty() { String::new() } else { cluster.name.clone() };
        target.callers.push(Caller { port, peer, is_allowed_by_default });
    }
    cluster.start_sidecar(&web, proxy)
}

impl Target {
    pub(super) fn with_sidecar(cluster: &MeshCluster, proxy: Proxy) -> Self {
        let name = format!("api-{proxy:?}").to_lowercase();
        let backend = HttpBackend::start(&name);
        cluster.set_protocol(&name, "http");
        let service = cluster.register(ServiceSpec::new(&name, backend.port));
        Self { name, backend, proxy: cluster.start_sidecar(&service, proxy), callers: Vec::new() }
    }

    pub(super) fn behind_gateway(cluster: &MeshCluster, proxy: Proxy) -> Self {
        let name = format!("legacy-{proxy:?}").to_lowercase();
        let gateway = format!("{name}-gateway");
        let backend = HttpBackend::start(&name);
        cluster.set_protocol(&name, "http");
        cluster.register(ServiceSpec::new(&name, backend.port).without_sidecar());
        cluster.write_config(
            &json!({"Kind": "terminating-gateway", "Name": gateway, "Services": [{"Name": name}]}),
        );
        let proxy = cluster.start_gateway(&GatewaySpec::terminating(&gateway, &[]), proxy);
        Self { name, backend, proxy, callers: Vec::new() }
    }

    /// Gives each caller `permissions`, or the action `allow` if there are none.
    pub(super) fn set_rules(&self, cluster: &MeshCluster, jwt: &Value, permissions: &[Value]) {
        let source = |Caller { peer, .. }: &Caller| match permissions {
            [] => json!({"Name": "web", "Peer": peer, "Action": "allow"}),
            _ => json!({"Name": "web", "Peer": peer, "Permissions": permissions}),
        };
        let sources: Vec<Value> = self.callers.iter().map(source).collect();
        cluster.write_config(
            &json!({"Kind": "service-intentions", "Name": self.name, "JWT": jwt, "Sources": sources}),
        );
    }

    /// Returns the request as it arrived, or `None` if intentions refused it.
    pub(super) fn send(
        &self,
        caller: &Caller,
        call: &HttpCall,
    ) -> Result<Option<ReceivedRequest>, String> {
        let marker = marker();
        let response = call.clone().header("x-marker", &marker).send(caller.port)?;
        let received = self.backend.find(&marker);
        match (response.status, &*response.body) {
            (200, _) => assert!(received.is_some(), "{call:?}"),
            (403, "RBAC: access denied") => assert!(received.is_none(), "{call:?}"),
            (status, body) => return Err(format!("{status} {body}")),
        }
        Ok(received)
    }

    pub(super) fn wait_for_caller(&self, caller: &Caller, call: &HttpCall, is_admitted: bool) {
        let description = format!("{} decides {call:?} from peer {:?}", self.name, caller.peer);
        mesh::wait_eq(&description, is_admitted, || Ok(self.send(caller, call)?.is_some()));
    }
}

/// Waits until every target gives every caller the verdict.
pub(super) fn wait_for_verdict(targets: &[Target], call: &HttpCall, is_admitted: bool) {
    for target in targets {
        target.callers.iter().for_each(|it| target.wait_for_caller(it, call, is_admitted));
    }
}
