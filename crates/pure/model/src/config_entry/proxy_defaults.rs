//! The `proxy-defaults` config entry.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use syntax::decoder::{Fields, Problem};

use super::{
    EntryTenancy, InvalidEntry,
    envoy_extension::{extension_problems, read_extensions},
    proxy_settings::{ProxySettings, validate_access_logs},
    read_meta,
    reading::read_opaque_object,
    service_resolver::{FailoverPolicy, PrioritizeByLocality},
    settings::Part,
    validation::{reject, reject_all, validate_entry_meta},
};
use crate::{
    Protocol, Str,
    catalog::{AccessLogs, EnvoyExtension},
};

/// The only valid name of a `proxy-defaults` entry.
pub(super) const GLOBAL: &str = "global";
const SOCKET_DIR_KEY: &str = "envoy_hcp_metrics_bind_socket_dir";
/// Maximum length of the socket directory, in bytes. Leaves space for the file name within the
/// portable 104-byte limit on socket paths.
const MAX_SOCKET_DIR_LEN: usize = 70;

/// The `proxy-defaults` config entry, which sets defaults for all proxies in a partition. They can
/// be overridden per service.
#[derive(Clone, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct ProxyDefaults {
    /// Name of the entry, always `global`.
    pub name: Str,
    /// Opaque proxy settings, such as `protocol`. Serialized as `null` when absent.
    pub config: Option<Map<String, Value>>,
    #[serde(flatten)]
    pub proxy: ProxySettings,
    pub access_logs: AccessLogs,
    /// Extensions, in the order in which they are applied.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub envoy_extensions: Vec<EnvoyExtension>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failover_policy: Option<FailoverPolicy>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub prioritize_by_locality: Option<PrioritizeByLocality>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub meta: BTreeMap<Str, Str>,
    #[serde(flatten)]
    pub tenancy: EntryTenancy,
    /// Raft index at creation.
    pub create_index: u64,
    /// Raft index of the last modification.
    pub modify_index: u64,
}

impl ProxyDefaults {
    /// Returns the default protocol for services that have no protocol in `service-defaults`. The
    /// name is not converted to lowercase.
    pub fn protocol(&self) -> Protocol {
        let entry =
            self.config.iter().flatten().find(|(key, _)| key.eq_ignore_ascii_case("protocol"));
        entry.and_then(|(_, protocol)| protocol.as_str()).unwrap_or_default().into()
    }

    pub(super) fn read(fields: &mut Fields<'_, '_>, problems: &mut Vec<Problem>) -> Self {
        Self {
            name: fields.text("Name"),
            config: read_opaque_object(fields, "Config", problems),
            proxy: ProxySettings::read(fields),
            access_logs: fields.nested("AccessLogs", AccessLogs::read).unwrap_or_default(),
            envoy_extensions: read_extensions(fields, problems),
            failover_policy: fields.nested("FailoverPolicy", FailoverPolicy::parts),
            prioritize_by_locality: fields
                .nested("PrioritizeByLocality", PrioritizeByLocality::parts),
            meta: read_meta(fields),
            tenancy: EntryTenancy::read(fields),
            create_index: 0,
            modify_index: 0,
        }
    }

    pub(super) fn normalize(&mut self) -> Result<(), InvalidEntry> {
        if !matches!(&*self.name, "" | GLOBAL) {
            let name = &*self.name;
            return reject(format!("invalid name ({name:?}), only {GLOBAL:?} is supported"));
        }
        self.name = GLOBAL.into();
        validate_access_logs(&self.access_logs)?;
        validate_entry_meta(&self.meta)?;
        let socket_dir =
            self.config.as_ref().and_then(|config| config.get(SOCKET_DIR_KEY)?.as_str());
        if let Some(length) = socket_dir.map(str::len).filter(|length| *length > MAX_SOCKET_DIR_LEN)
        {
            return reject(format!(
                "Config: {SOCKET_DIR_KEY} length {length} exceeds max {MAX_SOCKET_DIR_LEN}"
            ));
        }
        reject_all(&extension_problems(&self.envoy_extensions))?;
        if let Some(policy) = &self.failover_policy {
            policy.validate()?;
        }
        if let Some(preference) = &self.prioritize_by_locality {
            preference.validate()?;
        }
        self.proxy.validate()
    }
}
