//! HTTP response headers that report the freshness of data imported from a peer.

/// State of the peering, such as `ACTIVE` or `FAILING`.
pub const STATE: &str = "x-consul-peer-state";

/// Header that specifies how to interpret [`AGE`]. `verified` means the time since the peer last
/// confirmed that the imported data is current. `heard` means only the time since the peer's last
/// message.
pub const FRESHNESS: &str = "x-consul-peer-freshness";

/// Header that carries the age of the imported data, in milliseconds.
pub const AGE: &str = "x-consul-peer-age-ms";

/// Header that carries the peer's state store index as of the latest freshness proof.
pub const INDEX: &str = "x-consul-peer-index";

/// Header that carries the peering's last error, either a stream failure or a rejected resource.
pub const TROUBLE: &str = "x-consul-peer-trouble";

/// Sequence number of the verification request that the `?verify` parameter triggered.
pub const VERIFY_REQUESTED: &str = "x-consul-peer-asked";

/// Header that carries the sequence number of the last verification request completed by the peer.
pub const VERIFY_COMPLETED: &str = "x-consul-peer-answered";

/// Header that is `true` if each side has received all of the other's exports, and `false`
/// otherwise.
pub const SYNCED: &str = "x-consul-peer-synced";
