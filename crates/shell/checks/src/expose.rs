//! The paths through which a sidecar can expose checks, and probes that go through them.

use model::{
    agent::{CheckDefinition, CheckKind},
    catalog::ExposePath,
};

use crate::{Probe, url};

const GRPC_HEALTH_PATH: &str = "/grpc.health.v1.Health/Check";

/// Returns the path that a sidecar must expose for a check, without a listener port. Exposed
/// listeners are plaintext, so a check with TLS has none.
pub fn exposable_path(definition: &CheckDefinition) -> Option<ExposePath> {
    let (path, local_path_port, protocol) = match definition.kind()? {
        CheckKind::Http => {
            let uri = url::parse(&definition.http).ok()?;
            (uri.scheme_str() == Some("http")).then_some(())?;
            (uri.path().into(), uri.port_u16().unwrap_or(80), "http")
        }
        CheckKind::Grpc if !definition.grpc_use_tls => {
            let (_, port) = definition.grpc.split('/').next()?.rsplit_once(':')?;
            (GRPC_HEALTH_PATH.into(), port.parse().ok()?, "http2")
        }
        _ => return None,
    };
    Some(ExposePath { listener_port: 0, path, local_path_port, protocol: protocol.into() })
}

impl Probe {
    /// Returns the same probe with `authority` (`host:port`) in place of its own.
    pub(crate) fn rerouted(&self, authority: &str) -> Self {
        let mut probe = self.clone();
        match &mut probe {
            Self::Http(http) => {
                let (scheme, rest) = http.url.split_once("://").unwrap_or_default();
                let (old, path) = rest.split_at(rest.find(['/', '?', '#']).unwrap_or(rest.len()));
                let user = &old[..old.rfind('@').map_or(0, |at| at + 1)];
                http.url = format!("{scheme}://{user}{authority}{path}").into();
            }
            Self::Grpc(grpc) => {
                let service = grpc.target.find('/').map_or("", |slash| &grpc.target[slash..]);
                grpc.target = format!("{authority}{service}").into();
            }
            _ => {}
        }
        probe
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::Plan;

    fn definition(mut check: Value) -> CheckDefinition {
        check["Interval"] = json!("1s");
        CheckDefinition::decode(&check).unwrap()
    }

    #[test]
    fn only_plaintext_http_and_grpc_checks_can_be_exposed() {
        let path = |check| {
            let path = exposable_path(&definition(check))?;
            Some(format!("{} {} {}", path.protocol, path.local_path_port, path.path))
        };
        assert_eq!(path(json!({"HTTP": "http://[::1]:81/up?x=1"})).unwrap(), "http 81 /up");
        assert_eq!(path(json!({"HTTP": "http://app"})).unwrap(), "http 80 /");
        let grpc = format!("http2 82 {GRPC_HEALTH_PATH}");
        assert_eq!(path(json!({"GRPC": "app:82/orders"})), Some(grpc));
        assert_eq!(path(json!({"HTTP": "https://app/up"})), None);
        assert_eq!(path(json!({"GRPC": "app:82", "GRPCUseTLS": true})), None);
        assert_eq!(path(json!({"TCP": "app:82"})), None);
    }

    #[test]
    fn rerouting_replaces_only_the_host_and_port() {
        let probe = |key: &str, target: &str| {
            Plan::from_definition(&definition(json!({key: target})), 100, None).unwrap().probe
        };
        for (key, direct, rerouted) in [
            ("HTTP", "http://u:p@app:81/a@b?c", "http://u:p@proxy:1/a@b?c"),
            ("HTTP", "http://app", "http://proxy:1"),
            ("GRPC", "app:82/orders", "proxy:1/orders"),
        ] {
            assert_eq!(probe(key, direct).rerouted("proxy:1"), probe(key, rerouted));
        }
    }
}
