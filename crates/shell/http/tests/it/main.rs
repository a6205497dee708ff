//! The HTTP API over real agents that keep everything in memory: against recorded answers of the
//! official build, and where ours must differ or says more.

mod acl;
mod callers;
mod chains;
mod cluster;
mod conventions;
mod entries;
mod events;
mod gateways;
mod golden;
mod intentions;
mod json_shapes;
mod listener;
mod mask;
mod membership;
mod mesh;
mod metrics_proxy;
mod observation;
mod operator;
mod peer_advice;
mod peers;
mod profiles;
mod queries;
mod reads;
mod rights;
mod service_exports;
mod sessions;
mod snapshots;
mod tenancy;
mod transcript;
mod virtual_addresses;
mod watches;
mod web;
mod web_sharing;
