//! Import quotas, which limit how much data peers can store in this cluster, and how fast.
//!
//! [`ImportQuotaConfig`] is replicated, so every server admits the same instances. It is operator
//! configuration rather than a config entry: it spans all partitions, and Consul's clients fail on
//! config entry kinds that they do not know.
//!
//! A quota rejects only additions. Lowering a limit therefore removes nothing, and usage can be
//! above its limit.

mod config;
mod status;

pub use config::{
    DEFAULT_PEER_BYTES, ImportLimits, ImportQuotaConfig, InvalidImportQuota, PeerOverride,
    TotalLimits,
};
pub use status::{ImportUsage, LimitKind, LimitUsage, OverQuota, QuotaOverview, QuotaStatus};
