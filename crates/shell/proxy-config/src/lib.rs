//! Keeps the configuration of proxies current, for Envoy ([`AdsStream`]) and the built-in proxy.
//!
//! ```text
//! ClusterClient, LeafCertCache ─► follow ─► Feed ─┬─► Assembly ─► ConfigWatch ─► Update
//!                                                 └─► Assembly ─► ...      └───► status, checks
//! ```
//!
//! A *feed* holds the latest value of one plan, endpoints query or leaf certificate, and one task
//! keeps it current. Proxies with the same token share it. A change wakes only the feed's
//! subscribers, which note its ID and read the value when their proxy is ready for an update.
//!
//! On a server, tokens with the same permissions also share endpoints. Each stream watches its own
//! token, and changes feeds when its permissions change.
//!
//! The servers authorize every read, so a proxy loses its configuration only when a server rejects
//! its token. While no server answers, the feeds keep their values.
//!
//! The agent owns the listeners and admits each stream. This crate sees the agent's registrations
//! only through [`ProxyRegistry`].

// Raise the limit, because proving that the future of an xDS stream is `Send` takes about as many
// steps as the default of 128 allows.
#![recursion_limit = "256"]

mod ads;
mod configs;
mod leaf_certs;
mod registry;
mod wall_clock;

pub use ads::{
    AdsStream, EnvoyProxy, close_listeners,
    report_keys::{ReportKeys, ReportSink},
    reports::ReportingEnvoy,
};
pub use configs::{CatalogProxy, ConfigWatch, Delivery, PeerUsage, ProxyConfigs, ProxySource};
pub use leaf_certs::{Leaf, LeafCertCache, run_renewals};
pub use registry::{ProxyRegistration, ProxyRegistry};
