//! Sources of a `service-intentions` entry.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use syntax::decoder::{Fields, Problem};

use super::{IntentionPermission, partial_wildcard_problem, precedence};
use crate::{
    PeerName, ServiceName, Str, Timestamp,
    config_entry::{
        EntryTenancy,
        reading::read_timestamp,
        validation::{InvalidEntry, MAX_META_VALUE_LEN, reject},
    },
    stored_times::optional_time_text,
    tenancy::DEFAULT,
};

/// The only valid source `Type`, denoting catalog services.
const SOURCE_TYPE: &str = "consul";

/// The action of an intention.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Action {
    Allow,
    Deny,
}

/// A source service, with either an L4 action or L7 permissions.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Source {
    /// Name of the source service, or `*` for all.
    pub name: ServiceName,
    /// Action for all connections. Mutually exclusive with `permissions`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub action: Option<Action>,
    /// L7 permissions. The first match wins.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub permissions: Vec<IntentionPermission>,
    /// Precedence of the intention, derived from the source and destination names. It is 9 if both
    /// names are exact, 8 for a wildcard source, 6 for a wildcard destination, and 5 if both are
    /// wildcards. A wildcard source namespace lowers the value by one.
    #[serde(default)]
    pub precedence: u8,
    /// UUID assigned by the legacy intentions API. Config entries cannot set it.
    #[serde(rename = "LegacyID", default, skip_serializing_if = "str::is_empty")]
    pub legacy_id: Str,
    /// Type of the source, always `consul`.
    #[serde(rename = "Type", default)]
    pub kind: Str,
    #[serde(default, skip_serializing_if = "str::is_empty")]
    pub description: Str,
    /// Metadata set through the legacy intentions API.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub legacy_meta: BTreeMap<Str, Str>,
    /// Creation time, for intentions written through the legacy API.
    #[serde(default, with = "optional_time_text", skip_serializing_if = "Option::is_none")]
    pub legacy_create_time: Option<Timestamp>,
    /// Last update time, for intentions written through the legacy API.
    #[serde(default, with = "optional_time_text", skip_serializing_if = "Option::is_none")]
    pub legacy_update_time: Option<Timestamp>,
    /// Source namespace, or `*` for all. Empty means the destination's namespace, or `default` for
    /// a peer or a sameness group.
    #[serde(default, skip_serializing_if = "str::is_empty")]
    pub namespace: Str,
    /// Source partition. Empty means the destination's partition.
    #[serde(default, skip_serializing_if = "str::is_empty")]
    pub partition: Str,
    /// Source peer. Empty means the local cluster.
    #[serde(default, skip_serializing_if = "str::is_empty")]
    pub peer: PeerName,
    /// Sameness group of the source. Such a source matches nothing until it is expanded by
    /// [`crate::intention::expand_groups`].
    #[serde(default, skip_serializing_if = "str::is_empty")]
    pub sameness_group: Str,
}

impl Action {
    /// Parses `allow` or `deny`, returning `None` for anything else.
    pub(super) fn parse(text: &str) -> Option<Self> {
        match text {
            "allow" => Some(Self::Allow),
            "deny" => Some(Self::Deny),
            _ => None,
        }
    }
}

impl Source {
    pub(super) fn read(fields: &mut Fields<'_, '_>, problems: &mut Vec<Problem>) -> Self {
        fields.ignore(&["Precedence"]);
        let permissions = fields.objects("Permissions", IntentionPermission::read);
        let text = fields.text("Action");
        // Validation rejects a source that has both an action and permissions. Map an unparsable
        // action to `Deny` so that validation still detects the conflict.
        let invalid_action = (!text.is_empty() && !permissions.is_empty()).then_some(Action::Deny);
        Self {
            name: fields.text("Name").into(),
            action: Action::parse(&text).or(invalid_action),
            permissions,
            precedence: 0,
            legacy_id: fields.text("LegacyID"),
            kind: fields.text("Type"),
            description: fields.text("Description"),
            legacy_meta: fields.string_map("LegacyMeta"),
            legacy_create_time: read_timestamp(fields, "LegacyCreateTime", problems),
            legacy_update_time: read_timestamp(fields, "LegacyUpdateTime", problems),
            namespace: fields.text("Namespace"),
            partition: fields.text("Partition"),
            peer: fields.text("Peer").into(),
            sameness_group: fields.text("SamenessGroup"),
        }
    }

    /// Applies defaults. As in Consul, the legacy ID and timestamps are silently cleared.
    /// `LegacyMeta` is kept so that validation rejects it and the metadata is not silently lost.
    pub(super) fn normalize(&mut self, destination: &str, tenancy: &EntryTenancy) {
        if self.kind.is_empty() {
            self.kind = SOURCE_TYPE.into();
        }
        let implied_namespace = if self.peer.is_local() && self.sameness_group.is_empty() {
            &**tenancy.namespace()
        } else {
            DEFAULT
        };
        if &*self.namespace == implied_namespace {
            self.namespace = Str::default();
        }
        if self.partition == *tenancy.partition() && self.sameness_group.is_empty() {
            self.partition = Str::default();
        }
        self.precedence = precedence(&self.namespace, &self.name, destination);
        self.legacy_id = Str::default();
        self.legacy_create_time = None;
        self.legacy_update_time = None;
        self.permissions.iter_mut().for_each(IntentionPermission::normalize);
    }

    pub(super) fn validate(&self, i: usize, destination: &str) -> Result<(), InvalidEntry> {
        let at = format_args!("Sources[{i}]");
        let problem = if self.name.is_empty() {
            ".Name is required"
        } else if !self.sameness_group.is_empty() && !self.partition.is_empty() {
            ".SamenessGroup: cannot set SamenessGroup and Partition at the same time"
        } else if !self.sameness_group.is_empty() && !self.peer.is_local() {
            ".SamenessGroup: cannot set SamenessGroup and Peer at the same time"
        } else if self.sameness_group.contains('*') {
            ".SamenessGroup: cannot use wildcard '*' in sameness group"
        } else if let Some(text) = partial_wildcard_problem(&self.name) {
            return reject(format!("{at}.Name: {text}"));
        } else if let Some(text) = partial_wildcard_problem(&self.namespace) {
            return reject(format!("{at}.Namespace: {text}"));
        } else if &*self.namespace == "*" && &*self.name != "*" {
            return reject(format!(
                "{at}.Name: exact value cannot follow wildcard namespace; write '*' too"
            ));
        } else if !self.peer.is_local() && !self.partition.is_empty() {
            ".Peer: cannot set Peer and Partition at the same time."
        } else if self.partition.contains('*') {
            ".Partition: cannot use wildcard '*' in partition"
        } else if self.peer.contains('*') {
            ".Peer: cannot use wildcard '*' in peer"
        } else if self.description.len() > MAX_META_VALUE_LEN {
            return reject(format!("{at}.Description exceeds maximum length {MAX_META_VALUE_LEN}"));
        } else if !self.legacy_meta.is_empty() {
            ".LegacyMeta must be omitted"
        } else if self.permissions.is_empty() && self.action.is_none() {
            ".Action must be set to 'allow' or 'deny'"
        } else if !self.permissions.is_empty() && self.action.is_some() {
            ".Action must be omitted if Permissions are specified"
        } else if !self.permissions.is_empty() && destination == "*" {
            ".Permissions cannot be specified on intentions with wildcarded destinations"
        } else if &*self.kind != SOURCE_TYPE {
            ".Type must be set to 'consul'"
        } else {
            for (j, permission) in self.permissions.iter().enumerate() {
                permission.validate(&format!("{at}.Permissions[{j}]"))?;
            }
            return Ok(());
        };
        reject(format!("{at}{problem}"))
    }
}
