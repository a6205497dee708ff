//! Proxy settings shared by service instances and config entries.

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use syntax::decoder::Fields;

use crate::{Str, shape};

/// Transparent proxy settings.
#[derive(Clone, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct TransparentProxy {
    /// Port that outbound traffic is redirected to.
    #[serde(skip_serializing_if = "shape::is_zero")]
    pub outbound_listener_port: u16,
    /// Allows the instance to be dialed by its own IP address.
    #[serde(skip_serializing_if = "shape::is_zero")]
    pub dialed_directly: bool,
}

/// Envoy access log settings.
#[derive(Clone, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct AccessLogs {
    #[serde(skip_serializing_if = "shape::is_zero")]
    pub enabled: bool,
    /// Disables logging of connections that match no filter chain.
    #[serde(skip_serializing_if = "shape::is_zero")]
    pub disable_listener_logs: bool,
    /// Log destination: `stdout`, `stderr`, `file`, or empty if unset.
    #[serde(rename = "Type", skip_serializing_if = "str::is_empty")]
    pub sink: Str,
    /// Log file path, for the `file` sink.
    #[serde(skip_serializing_if = "str::is_empty")]
    pub path: Str,
    /// Format string for JSON access logs.
    #[serde(rename = "JSONFormat", skip_serializing_if = "str::is_empty")]
    pub json_format: Str,
    /// Format string for plain-text access logs.
    #[serde(skip_serializing_if = "str::is_empty")]
    pub text_format: Str,
}

/// An extension that patches the generated Envoy configuration.
#[derive(Clone, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct EnvoyExtension {
    /// Name of a built-in Consul extension, such as `builtin/lua`.
    pub name: Str,
    /// If `true` and the extension cannot be applied, the listeners that it would change are
    /// closed.
    pub required: bool,
    /// Opaque extension settings. Serialized as `null` when absent.
    pub arguments: Option<Map<String, Value>>,
    /// Consul version constraint, such as `>= 1.15.0, < 2`. Empty matches all versions.
    pub consul_version: Str,
    /// Envoy version constraint.
    pub envoy_version: Str,
}

impl TransparentProxy {
    /// Reads `TransparentProxy` in any spelling that Consul accepts.
    pub fn read(fields: &mut Fields<'_, '_>) -> Self {
        Self {
            outbound_listener_port: fields.number("OutboundListenerPort"),
            dialed_directly: fields.flag("DialedDirectly").unwrap_or_default(),
        }
    }
}

impl AccessLogs {
    /// Reads `AccessLogs` in any spelling that Consul accepts.
    pub fn read(fields: &mut Fields<'_, '_>) -> Self {
        Self {
            enabled: fields.flag("Enabled").unwrap_or_default(),
            disable_listener_logs: fields.flag("DisableListenerLogs").unwrap_or_default(),
            sink: fields.text("Type"),
            path: fields.text("Path"),
            json_format: fields.text("JSONFormat"),
            text_format: fields.text("TextFormat"),
        }
    }
}

impl EnvoyExtension {
    /// Returns `true` if a proxy must not admit callers without the extension.
    pub fn is_protective(&self) -> bool {
        self.required || &*self.name == "builtin/ext-authz"
    }

    /// Reads an entry of `EnvoyExtensions` in any spelling that Consul accepts. Empty arguments are
    /// treated as absent.
    pub fn read(fields: &mut Fields<'_, '_>) -> Self {
        let arguments = fields.object("Arguments");
        Self {
            name: fields.text("Name"),
            required: fields.flag("Required").unwrap_or_default(),
            arguments: (!arguments.is_empty()).then_some(arguments),
            consul_version: fields.text("ConsulVersion"),
            envoy_version: fields.text("EnvoyVersion"),
        }
    }
}
