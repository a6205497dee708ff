//! Proxy settings shared by `proxy-defaults` and `service-defaults`.

use serde::{Deserialize, Serialize};
use syntax::decoder::Fields;

use super::validation::{InvalidEntry, reject};
use crate::{
    ProxyMode, Str,
    catalog::{AccessLogs, Expose, MeshGatewayConfig, TransparentProxy},
};

const PERMISSIVE: &str = "permissive";

/// Proxy settings that can be set globally or per service.
#[derive(Clone, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct ProxySettings {
    #[serde(skip_serializing_if = "ProxyMode::is_empty")]
    pub mode: ProxyMode,
    pub transparent_proxy: TransparentProxy,
    /// Inbound mTLS mode: `strict`, `permissive`, or empty if unset. In `permissive` mode the proxy
    /// also accepts connections without mTLS.
    #[serde(rename = "MutualTLSMode", skip_serializing_if = "str::is_empty")]
    pub mutual_tls_mode: Str,
    pub mesh_gateway: MeshGatewayConfig,
    /// Paths that are served without mTLS.
    pub expose: Expose,
}

impl ProxySettings {
    /// Returns `true` if connections without mTLS are accepted.
    pub fn is_permissive(&self) -> bool {
        &*self.mutual_tls_mode == PERMISSIVE
    }

    /// Returns these settings with unset values taken from `fallback`.
    pub(crate) fn with_fallback(&self, fallback: &Self) -> Self {
        fn or<T: Clone + Default + PartialEq>(value: &T, fallback: &T) -> T {
            if *value == T::default() { fallback } else { value }.clone()
        }
        let transparent = &self.transparent_proxy;
        let paths = &self.expose.paths;
        Self {
            mode: or(&self.mode, &fallback.mode),
            transparent_proxy: TransparentProxy {
                outbound_listener_port: match transparent.outbound_listener_port {
                    0 => fallback.transparent_proxy.outbound_listener_port,
                    port => port,
                },
                dialed_directly: transparent.dialed_directly
                    || fallback.transparent_proxy.dialed_directly,
            },
            mutual_tls_mode: or(&self.mutual_tls_mode, &fallback.mutual_tls_mode),
            mesh_gateway: MeshGatewayConfig {
                mode: or(&self.mesh_gateway.mode, &fallback.mesh_gateway.mode),
            },
            expose: Expose {
                checks: self.expose.checks || fallback.expose.checks,
                paths: if paths.is_empty() { &fallback.expose.paths } else { paths }.clone(),
            },
        }
    }

    pub(super) fn read(fields: &mut Fields<'_, '_>) -> Self {
        Self {
            mode: fields.text("Mode").into(),
            transparent_proxy: fields
                .nested("TransparentProxy", TransparentProxy::read)
                .unwrap_or_default(),
            mutual_tls_mode: fields.text("MutualTLSMode"),
            mesh_gateway: MeshGatewayConfig::read_from_parent(fields),
            expose: fields.nested("Expose", Expose::read).unwrap_or_default(),
        }
    }

    pub(super) fn validate(&self) -> Result<(), InvalidEntry> {
        match &*self.mutual_tls_mode {
            "" | "strict" | PERMISSIVE => Ok(()),
            other => reject(format!(
                "Invalid MutualTLSMode {other:?}. Must be one of \"\", \"strict\", or \"permissive\"."
            )),
        }
    }
}

pub(super) fn validate_access_logs(logs: &AccessLogs) -> Result<(), InvalidEntry> {
    match &*logs.sink {
        "" | "stderr" | "stdout" => {}
        "file" if logs.path.is_empty() => {
            return reject("path must be specified when using file type access logs");
        }
        "file" => {}
        other => return reject(format!("invalid access log type: {other}")),
    }
    if !logs.json_format.is_empty() && !logs.text_format.is_empty() {
        return reject("cannot specify both access log JSONFormat and TextFormat");
    }
    if &*logs.sink != "file" && !logs.path.is_empty() {
        return reject("path is only valid for file type access logs");
    }
    if logs.json_format.is_empty() {
        return Ok(());
    }
    serde_json::from_str::<serde::de::IgnoredAny>(&logs.json_format)
        .map(drop)
        .or_else(|error| reject(format!("invalid access log json for JSON format: {error}")))
}
