//! Node identity: name, ID, datacenter and metadata.

use std::collections::BTreeMap;

use model::{acl::is_uuid, catalog::Locality};

use crate::environment::Environment;
use crate::error::{ConfigError, NodeMetaError};
use crate::read;
use crate::settings::Settings;
use crate::warning::Warning;

/// This node's identity in the catalog.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NodeConfig {
    /// `node_name`, or the host name. Never empty.
    pub name: String,
    /// Node ID from `node_id`, or a newly generated ID if that setting is absent.
    pub id: NodeId,
    /// The inverse of `disable_host_node_id`.
    pub derives_id_from_host: bool,
    /// `node_meta`: at most 64 pairs.
    pub meta: BTreeMap<String, String>,
    /// `datacenter`, lower case; `dc1` by default.
    pub datacenter: String,
    /// `primary_datacenter`, lower case; defaults to the local datacenter.
    pub primary_datacenter: String,
    /// `partition`: the node's admin partition, in lower case; `default` if unset. The partition
    /// does not have to exist yet.
    pub partition: String,
    /// Tagged addresses to register in the catalog, keyed by `lan`, `lan_ipv4`, `wan`, `wan_ipv4`
    /// and so on.
    pub tagged_addresses: BTreeMap<String, String>,
    pub locality: Option<Locality>,
}

impl NodeConfig {
    /// Builds the node identity. `tagged_addresses` is derived from the advertise addresses.
    pub(super) fn build(
        settings: &Settings,
        environment: &Environment,
        tagged_addresses: BTreeMap<String, String>,
        warnings: &mut Vec<Warning>,
    ) -> Result<Self, ConfigError> {
        let datacenter = settings.text_or_empty("datacenter").to_lowercase();
        read::check_name("datacenter", &datacenter)?;
        let primary = settings.text_or_empty("primary_datacenter").to_lowercase();
        let primary_datacenter = if primary.is_empty() { datacenter.clone() } else { primary };
        read::check_name("primary_datacenter", &primary_datacenter)?;
        let partition = settings.text("partition").unwrap_or("default").to_lowercase();
        read::check_label("partition", &partition)?;
        let name = settings.text("node_name").unwrap_or(&environment.hostname).trim().to_owned();
        if name.is_empty() {
            return Err(ConfigError::Empty("node_name"));
        }
        warnings.extend(name_warning(&name));
        let meta = settings.map("node_meta");
        check_meta(&meta)?;
        let id = match settings.text("node_id") {
            None => NodeId::Generated(environment.node_id_candidate.to_lowercase()),
            Some(id) if is_uuid(id) => NodeId::Configured(id.to_lowercase()),
            Some(id) => return Err(ConfigError::NodeId { value: id.to_owned() }),
        };
        let locality = read_locality(settings, warnings);
        Ok(Self {
            name,
            id,
            derives_id_from_host: !read::is_enabled(settings, "disable_host_node_id"),
            meta,
            datacenter,
            primary_datacenter,
            partition,
            tagged_addresses,
            locality,
        })
    }
}

/// Reads `locality`. An invalid one is only a warning, because earlier releases accepted it and an
/// upgraded agent must still start.
fn read_locality(settings: &Settings, warnings: &mut Vec<Warning>) -> Option<Locality> {
    let region = settings.text("locality.region").unwrap_or_default();
    let zone = settings.text("locality.zone").unwrap_or_default();
    let locality = Locality::checked(region, zone);
    let is_set = !region.is_empty() || !zone.is_empty();
    warnings.extend((is_set && locality.is_none()).then_some(Warning::InvalidLocality));
    locality
}

/// Returns a warning if the node name is not usable as a DNS label.
fn name_warning(name: &str) -> Option<Warning> {
    const MAX_LABEL_LEN: usize = 63;
    if !name.chars().all(|c| c.is_ascii_alphanumeric() || c == '-') {
        Some(Warning::NodeNameNotInDns { name: name.to_owned() })
    } else if name.len() > MAX_LABEL_LEN {
        Some(Warning::NodeNameTooLong { name: name.to_owned() })
    } else {
        None
    }
}

/// Validates node metadata against the catalog's rules.
fn check_meta(meta: &BTreeMap<String, String>) -> Result<(), ConfigError> {
    const MAX_PAIRS: usize = 64;
    if meta.len() > MAX_PAIRS {
        return Err(ConfigError::NodeMeta(NodeMetaError::TooMany));
    }
    for (key, value) in meta {
        if let Some(reason) = meta_pair_error(key, value) {
            let key = key.clone();
            let value = value.clone();
            return Err(ConfigError::NodeMeta(NodeMetaError::Pair { key, value, reason }));
        }
    }
    Ok(())
}

/// Returns the reason why a metadata pair is invalid, or `None` if the pair is valid.
fn meta_pair_error(key: &str, value: &str) -> Option<&'static str> {
    let is_valid_char = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '_');
    if key.is_empty() {
        Some("Key cannot be blank")
    } else if !key.chars().all(is_valid_char) {
        Some("Key contains invalid characters")
    } else if key.len() > 128 {
        Some("Key is too long (limit: 128 characters)")
    } else if key.starts_with("consul-") {
        Some("Key prefix 'consul-' is reserved for internal use")
    } else if value.len() > 512 {
        Some("Value is too long (limit: 512 characters)")
    } else {
        None
    }
}

/// The node ID and its source.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum NodeId {
    /// An ID set through `node_id`, which is used unchanged.
    Configured(String),
    /// A randomly generated ID, used only if `data_dir` does not already store a node ID.
    Generated(String),
}

impl NodeId {
    /// Returns the lowercase UUID.
    pub fn as_str(&self) -> &str {
        match self {
            Self::Configured(id) | Self::Generated(id) => id,
        }
    }
}
