//! The Envoy extensions that can refuse a call: those that add a filter. Their verdict comes from a
//! script or another server, so a call that passes through one is never reported as OK.

use std::{collections::BTreeSet, fmt::Display};

use mesh::plan::{Listener, Plan};
use model::{
    NodeService, ServiceKind,
    catalog::EnvoyExtension,
    config_entry::Entries,
    envoy_extension::{Change, Traffic},
    intention::Service,
};
use state::Reader;

use crate::report::{Code, Finding};

/// The filters that config entries give to one service's proxies.
#[derive(Debug, Default)]
pub(crate) struct Filters(Vec<EnvoyExtension>);

impl Filters {
    pub(crate) fn read(reader: &Reader<'_>, Service { name, tenancy }: &Service) -> Self {
        let global = reader.proxy_defaults(&tenancy.partition).map(|it| &it.envoy_extensions);
        let own = reader.service_defaults(tenancy, name).map(|it| &it.envoy_extensions);
        Self(global.into_iter().chain(own).flatten().filter(|it| can_refuse(it)).cloned().collect())
    }

    /// Returns the names of the filters on the calls that `proxy` receives or makes, if any.
    pub(crate) fn names(&self, proxy: &NodeService, traffic: Traffic) -> Option<String> {
        let registered = proxy.proxy.envoy_extensions.iter().filter(|it| can_refuse(it));
        let applying = self.0.iter().chain(registered).filter(|it| match proxy.kind {
            ServiceKind::ConnectProxy => !it.is_for_api_gateways() && it.may_cover(traffic),
            ServiceKind::ApiGateway => it.is_for_api_gateways(),
            _ => false,
        });
        joined(applying.map(|it| &*it.name))
    }
}

/// Returns `true` if the extension can refuse calls: it adds a filter, or it is protective and
/// cannot be applied, in which case every call is refused.
fn can_refuse(extension: &EnvoyExtension) -> bool {
    match extension.actions() {
        Ok(parsed) => parsed.actions.iter().any(|it| matches!(it.change, Change::Filter(_))),
        Err(_) => extension.is_protective(),
    }
}

/// Reports the filters of a listener through which `source` makes calls.
pub(crate) fn of_listener(
    source: &dyn Display,
    plan: &Plan,
    listener: &Listener,
) -> Option<Finding> {
    let filters = plan.extensions.iter().filter(|it| {
        matches!(it.change, Change::Filter(_)) && it.resources.contains(&listener.name)
    });
    let names = joined(filters.map(|it| &*it.name))?;
    let summary = format!("the proxy of {source} runs {names}, which can refuse calls");
    Some(Finding::new(Code::ExtensionOutbound, summary))
}

fn joined<'n>(names: impl Iterator<Item = &'n str>) -> Option<String> {
    let unique: BTreeSet<&str> = names.collect();
    (!unique.is_empty()).then(|| Vec::from_iter(unique).join(", "))
}
