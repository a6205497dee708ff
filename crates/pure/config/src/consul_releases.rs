//! The keys that a release of Consul does not know. Consul does not start with such a key, so a
//! rollback must find them while it can still be stopped.

use model::standby::ForeignSetting;

use crate::{keys, settings::Settings};

/// Keys and sections that Consul 1.22 lacks.
const ADDED_BY_PROCONSUL: &[&str] = &[
    "acl.disabled_ttl",
    "acl.enforce_export_permission",
    "acl.enforce_host_node",
    "acl.enforce_mesh_gateway_permission",
    "acl.enforce_name_spelling",
    "acl.infer_tenancy",
    "agent_ca",
    "backup",
    "disable_server_admission",
    "limits.max_write_cost",
    "peering.datacenter_aliases",
    "peering.use_https_proxy",
    "raft_max_apply_version",
    "xds.allowed_cidrs",
];

/// Keys and sections that Consul has added since 1.14. No series before the given one has the key,
/// not even as a backport.
const ADDED_BY_CONSUL: &[(&str, &str)] = &[
    ("acl.tokens.config_file_service_registration", "1.15"),
    ("limits.request_limits", "1.15"),
    ("raft_logstore", "1.15"),
    ("server_rejoin_age_max", "1.15"),
    ("telemetry.enable_host_metrics", "1.15"),
    ("audit.rpc_enabled", "1.16"),
    ("experiments", "1.16"),
    ("locality", "1.16"),
    ("acl.tokens.dns", "1.17"),
    ("default_intention_policy", "1.18"),
    ("telemetry.disable_per_tenancy_usage_metrics", "1.19"),
    ("performance.enable_xds_load_balancing", "1.20"),
    ("raft_prevote_disabled", "1.20"),
];

/// The releases of Consul that accept a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ConsulReleases {
    All,
    Since(&'static str),
    None,
}

impl ConsulReleases {
    pub(crate) fn of(path: &str) -> Self {
        let covers = |entry: &str| {
            path.strip_prefix(entry).is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
        };
        if ADDED_BY_PROCONSUL.iter().any(|entry| covers(entry)) {
            return Self::None;
        }
        if keys::newer::KEYS.iter().any(|key| covers(key.path)) {
            return Self::Since("1.22.1");
        }
        let added = ADDED_BY_CONSUL.iter().find(|(entry, _)| covers(entry));
        added.map_or(Self::All, |&(_, release)| Self::Since(release))
    }
}

impl Settings {
    /// Returns the explicit settings with which at least one release of Consul does not start.
    pub fn foreign_to_consul(&self) -> Vec<ForeignSetting> {
        let explicit = self.iter().filter(|setting| setting.origin.is_explicit());
        let foreign = explicit.filter_map(|setting| {
            let since = match ConsulReleases::of(&setting.path) {
                ConsulReleases::All => return None,
                ConsulReleases::Since(release) => Some(release.to_owned()),
                ConsulReleases::None => None,
            };
            Some(ForeignSetting { key: setting.path.clone(), since })
        });
        foreign.collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{flags::parse_args, merge::assemble};

    #[test]
    fn lists_only_explicit_settings_that_a_release_lacks() {
        let hcl = "backup { retain = 24 } locality { zone = \"a\" } acl { enabled = true }";
        let (settings, _) = assemble(&parse_args(&["-hcl", hcl]).unwrap(), &[]).unwrap();
        let found = settings.foreign_to_consul();
        let found: Vec<_> = found.iter().map(|it| (&*it.key, it.since.as_deref())).collect();
        assert_eq!(found, [("backup.retain", None), ("locality.zone", Some("1.16"))]);
    }

    #[test]
    fn every_entry_names_a_key_or_section() {
        for entry in ADDED_BY_PROCONSUL.iter().chain(ADDED_BY_CONSUL.iter().map(|it| &it.0)) {
            let section = format!("{entry}.");
            let is_known = keys::all().any(|it| it.path == *entry || it.path.starts_with(&section));
            assert!(is_known, "{entry}");
        }
    }
}
