//! Catalog types: nodes, service instances and health checks.
//!
//! [`Node`], [`NodeService`] and [`HealthCheck`] are the stored rows, for both local and imported
//! data. They are written through [`Registration`] and [`Deregistration`], and joined for readers
//! into [`CheckServiceNode`] and [`ServiceNode`]. All rows serialize to the JSON of Consul's HTTP
//! API.

mod check;
mod encoding_hints;
mod locality;
mod meta;
mod node;
pub(crate) mod ports;
mod proxy;
mod proxy_decode;
mod proxy_settings;
mod registration;
mod reserved_check;
pub mod selectors;
mod service;
mod service_name;
pub mod stale_health;
mod tags;
mod view;
mod virtual_address;

pub use check::{
    CheckStatus, HealthCheck, NODE_MAINTENANCE, SERF_HEALTH, SERVICE_MAINTENANCE_PREFIX,
    StoredStatus,
};
pub use encoding_hints::EncodingHints;
pub use locality::{Locality, Proximity};
pub use meta::{MetaError, validate_meta, validate_meta_filter};
pub use node::Node;
pub use ports::{PortsError, ServicePort, validate_mesh_ports, validate_ports};
pub use proxy::{
    Connect, ConnectProxy, Expose, ExposePath, MeshGatewayConfig, MeshGatewayMode, PeerMeta,
    ProxyMode, SIDECAR_SUFFIX, Upstream,
};
pub use proxy_settings::{AccessLogs, EnvoyExtension, TransparentProxy};
pub use registration::{Deregistration, Registration, RegistrationError};
pub use reserved_check::ReservedCheckId;
pub use service::{NodeService, ServiceAddress, ServiceKind, VIRTUAL_IP_TAG, Weights};
pub use service_name::CompoundServiceName;
pub use tags::Tags;
pub use view::{CheckServiceNode, ServiceNode};
pub use virtual_address::{PeeredName, VirtualAddress, VirtualAddressError};

pub use crate::name::CONSUL_SERVICE_NAME;
