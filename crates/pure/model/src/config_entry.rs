//! Config entries: cluster-wide configuration written by operators.
//!
//! [`ConfigEntry`] has one variant per kind. An incoming entry goes through three steps:
//!
//! 1. [`ConfigEntry::decode`] reads its JSON or HCL value, accepting every key spelling that Consul
//!    accepts, and reports all unknown keys and type mismatches together.
//! 2. [`ConfigEntry::set_tenancy`] assigns the partition and namespace of the request.
//! 3. [`ConfigEntry::normalize`] applies defaults and validates the entry, using Consul's error
//!    messages.
//!
//! Code that depends on several entries, such as the discovery chain compiler, reads them through
//! the [`Entries`] trait. Settings that are stored but that not every proxy applies produce
//! warnings.

mod kinds;
mod newer_fields;
mod reading;
mod settings;
mod unwritable;
mod validation;

mod envoy_extension;
mod header_modifiers;
mod hostname;
mod proxy_settings;
mod resource_reference;

mod api_gateway;
mod exported_services;
mod file_system_certificate;
mod http_route;
mod ingress_gateway;
mod inline_certificate;
mod jwt_provider;
mod mesh;
mod proxy_defaults;
mod sameness_group;
mod service_defaults;
mod service_intentions;
mod service_resolver;
mod service_router;
mod service_splitter;
mod tcp_route;
mod terminating_gateway;

mod altered;
mod chain_budget;
pub mod difference;
mod entries;
mod entry_tenancy;
mod hash;
pub mod history;
mod ignored;
pub mod permissions;
mod status;
mod warnings;

use std::collections::BTreeMap;

use serde_json::Value;
use syntax::spelling::suggestion_suffix;

pub use api_gateway::{ApiGateway, ApiGatewayListener, ApiGatewayPolicy, ApiGatewayTls};
pub use chain_budget::ChainBudget;
pub use entries::Entries;
pub use entry_tenancy::EntryTenancy;
pub use exported_services::{Consumer, ExportedService, ExportedServices};
pub use file_system_certificate::FileSystemCertificate;
pub use header_modifiers::HeaderModifiers;
pub use http_route::{
    HttpFilters, HttpHeaderFilter, HttpHeaderMatch, HttpMatch, HttpPathMatch, HttpQueryMatch,
    HttpResponseFilters, HttpRoute, HttpRouteRule, HttpService, RetryFilter, TimeoutFilter,
    UrlRewrite,
};
pub use ingress_gateway::{
    GatewayTls, GatewayTlsSds, IngressDefaults, IngressGateway, IngressListener, IngressService,
    IngressServiceTls,
};
pub use inline_certificate::{InlineCertificate, PrivateKey};
pub use jwt_provider::{
    Backoff, CertificateProvider, JsonWebKeySet, JwtCache, JwtForwarding, JwtHeader, JwtIssuer,
    JwtLocation, JwtName, KeySetCluster, LocalKeySet, RemoteKeySet, RetryPolicy, TlsCertificates,
    TrustedCa,
};
pub use kinds::{ConfigEntry, EntryKind, KINDS};
pub use mesh::{
    Mesh, MeshDirectionalHttp, MeshDirectionalTls, MeshHttp, MeshPeering, MeshTls,
    MeshTransparentProxy, RequestNormalization,
};
pub use proxy_defaults::ProxyDefaults;
pub use proxy_settings::ProxySettings;
pub use resource_reference::ResourceReference;
pub use sameness_group::{GroupMember, SamenessGroup};
pub use service_defaults::{
    Destination, InstanceRateLimits, PassiveHealthCheck, RateLimits, RouteRateLimits,
    ServiceDefaults, UpstreamConfiguration, UpstreamLimits, UpstreamSettings,
};
pub use service_intentions::{
    Action, HeaderPermission, HttpPermission, IntentionPermission, JwtClaim, JwtProvider,
    JwtRequirement, ServiceIntentions, Source,
};
pub use service_resolver::{
    CookieConfig, Failover, FailoverPolicy, FailoverTarget, HashPolicy, LeastRequestConfig,
    LoadBalancer, PrioritizeByLocality, Redirect, RingHashConfig, ServiceResolver, Subset,
};
pub use service_router::{
    HttpRouteMatch, RouteDestination, RouteHeader, RouteMatch, RouteParameter, ServiceRoute,
    ServiceRouter,
};
pub use service_splitter::{ServiceSplit, ServiceSplitter, Weight};
pub use status::{Condition, Status};
pub use tcp_route::{TcpRoute, TcpService};
pub use terminating_gateway::{LinkedService, TerminatingGateway};
pub use unwritable::UnwritableKind;
pub use validation::InvalidEntry;
pub(crate) use validation::{reject, reject_all};

use syntax::decoder::{Fields, Problems, is_spelling_of, read_object};

use crate::{Str, Tenancy, sanitize_name};

/// An error decoding a config entry.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DecodeError {
    #[error("Payload does not contain a kind/Kind key at the top level")]
    MissingKind,
    /// `Kind` is not a string.
    #[error("Kind value in payload is not a string")]
    KindNotString,
    #[error("invalid config entry kind: {}{}{}", sanitize_name(.0), syntax::whitespace::hint_suffix(.0), suggestion_suffix(.0, known_kinds()))]
    UnknownKind(String),
    /// A kind introduced by a newer Consul release.
    #[error("config entries of kind {0:?} are not supported")]
    UnsupportedKind(String),
    /// A known kind that cannot be written.
    #[error(transparent)]
    Unwritable(#[from] UnwritableKind),
    /// Unknown keys or type mismatches.
    #[error(transparent)]
    Problems(#[from] Problems),
}

fn known_kinds() -> impl Iterator<Item = &'static str> {
    KINDS.into_iter().chain(UnwritableKind::ALL.map(UnwritableKind::kind))
}

impl ConfigEntry {
    /// Decodes an entry from its JSON or HCL value, in any key spelling that Consul accepts.
    ///
    /// # Errors
    /// Fails if the kind is missing or unsupported. Otherwise reports all unknown keys and type
    /// mismatches.
    pub fn decode(value: &Value) -> Result<Self, DecodeError> {
        let object = match value {
            Value::Array(items) if items.len() == 1 => items[0].as_object(),
            other => other.as_object(),
        };
        let kind = object
            .and_then(|map| map.iter().find(|(key, _)| is_spelling_of(key, "Kind")))
            .ok_or(DecodeError::MissingKind)?;
        let kind = kind.1.as_str().ok_or(DecodeError::KindNotString)?;
        let mut problems = Vec::new();
        let mut extra_problems = Vec::new();
        if newer_fields::NEWER_KINDS.contains(&kind) {
            return Err(DecodeError::UnsupportedKind(kind.to_owned()));
        }
        let value = newer_fields::without_newer_fields(kind, value, &mut extra_problems);
        let entry = read_object("", &value, &mut problems, |fields| {
            fields.ignore(&["Kind"]);
            Self::read(kind, fields, &mut extra_problems).ok_or_else(|| {
                match UnwritableKind::from_kind(kind) {
                    Some(unwritable) => unwritable.into(),
                    None => DecodeError::UnknownKind(kind.to_owned()),
                }
            })
        })?;
        problems.append(&mut extra_problems);
        if problems.is_empty() { Ok(entry) } else { Err(Problems(problems).into()) }
    }

    /// Applies defaults and validates the entry. Call [`Self::set_tenancy`] first; otherwise the
    /// entry is in the default partition and namespace.
    ///
    /// # Errors
    /// Returns Consul's message for the first violation, or a list of violations for some kinds.
    pub fn normalize(&mut self) -> Result<(), InvalidEntry> {
        self.tenancy_mut().fill_defaults();
        self.normalize_kind()
    }

    /// Returns the names of the sameness groups that the entry refers to, with repetitions.
    pub fn referenced_groups(&self) -> Vec<&Str> {
        let mut names: Vec<&Str> = match self {
            Self::ExportedServices(entry) => {
                let consumers = entry.services.iter().flat_map(|service| &service.consumers);
                consumers.map(|consumer| &consumer.sameness_group).collect()
            }
            Self::ServiceIntentions(entry) => {
                entry.sources.iter().map(|source| &source.sameness_group).collect()
            }
            Self::ServiceResolver(entry) => {
                let redirect = entry.redirect.iter().map(|redirect| &redirect.sameness_group);
                let failover = entry.failover.values().map(|failover| &failover.sameness_group);
                redirect.chain(failover).collect()
            }
            _ => Vec::new(),
        };
        names.retain(|name| !name.is_empty());
        names
    }

    /// Assigns the request's tenancy. Partition-wide kinds go in the partition's default namespace.
    pub fn set_tenancy(&mut self, tenancy: &Tenancy) {
        let entry_tenancy = if Self::is_shared_kind(self.kind()) {
            EntryTenancy::from_tenancy(&Tenancy::of_partition(&tenancy.partition))
        } else {
            EntryTenancy::from_tenancy(tenancy)
        };
        *self.tenancy_mut() = entry_tenancy;
    }
}

/// Reads `Meta`. Ignores `CreateIndex`, `ModifyIndex` and `Hash`, which clients may echo from an
/// earlier read.
fn read_meta(fields: &mut Fields<'_, '_>) -> BTreeMap<Str, Str> {
    fields.ignore(&["CreateIndex", "ModifyIndex", "Hash"]);
    fields.string_map("Meta")
}

#[cfg(test)]
mod tests;
