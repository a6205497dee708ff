//! The responses of `/v1/operator/keyring`. A server uses the LAN pool's keys in the WAN pool, so
//! the WAN row repeats the LAN row.

use std::collections::BTreeMap;

use agent::KeyReport;
use model::Str;
use serde::Serialize;
use syntax::multierror::format_errors;

use crate::error::HttpError;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Pool {
    Wan,
    Lan,
}

impl Pool {
    fn member_name(self, name: &str, datacenter: &str) -> String {
        match self {
            Self::Wan => format!("{name}.{datacenter}"),
            Self::Lan => name.to_owned(),
        }
    }
}

/// The keys of a gossip pool, each with the number of members that have it.
#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct PoolKeys {
    #[serde(rename = "WAN")]
    is_wan: bool,
    datacenter: Str,
    segment: &'static str,
    /// Warnings by member name, such as a missing key.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    messages: BTreeMap<String, String>,
    keys: BTreeMap<String, usize>,
    primary_keys: BTreeMap<String, usize>,
    num_nodes: usize,
}

impl PoolKeys {
    pub fn new(pool: Pool, datacenter: &Str, report: &KeyReport) -> Self {
        let mut messages = report.messages.clone();
        for name in report.keys.iter().flat_map(|usage| &usage.missing) {
            let text = "lacks a key that other members have; install that key again";
            messages.entry(name.clone()).or_insert_with(|| text.to_owned());
        }
        let named = |(name, text): (Str, String)| (pool.member_name(&name, datacenter), text);
        let primary = report.keys.iter().filter(|usage| usage.primary > 0);
        Self {
            is_wan: pool == Pool::Wan,
            datacenter: datacenter.clone(),
            segment: "",
            messages: messages.into_iter().map(named).collect(),
            keys: report.keys.iter().map(|usage| (usage.key.expose(), usage.installed)).collect(),
            primary_keys: primary.map(|usage| (usage.key.expose(), usage.primary)).collect(),
            num_nodes: report.members,
        }
    }
}

/// Lists a failure and the members' messages for each pool, in Consul's multi-error format.
pub(crate) fn pool_error(
    pools: &[Pool],
    datacenter: &str,
    summary: &str,
    messages: &BTreeMap<Str, String>,
) -> HttpError {
    let mut errors = Vec::new();
    for pool in pools {
        errors.push(match pool {
            Pool::Wan => format!("WAN error: {summary}"),
            Pool::Lan => format!("{datacenter} (LAN) error: {summary}"),
        });
        let line =
            |(name, text): (&Str, _)| format!("{}: {text}", pool.member_name(name, datacenter));
        errors.extend(messages.iter().map(line));
    }
    HttpError::internal(format_errors(&errors))
}
