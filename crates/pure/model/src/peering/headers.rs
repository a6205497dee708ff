//! HTTP response headers that report the freshness of data imported from a peer.

/// State of the peering, such as `ACTIVE` or `FAILING`.
pub const STATE: &str = "x-consul-peer-state";

/// Header that defines the meaning of [`AGE`]. With the value `verified`, the age is the time since
/// the peer last confirmed that the imported data is current. With `heard`, the age is only the
/// time since the peer's last message.
pub const FRESHNESS: &str = "x-consul-peer-freshness";

/// Age of the data, in milliseconds.
pub const AGE: &str = "x-consul-peer-age-ms";

/// Index of the peer's state store that the latest freshness proof covers.
pub const INDEX: &str = "x-consul-peer-index";

/// Last error of the peering, either a stream failure or a rejected resource.
pub const TROUBLE: &str = "x-consul-peer-trouble";

/// Sequence number of the verification request that the `?verify` parameter triggered.
pub const VERIFY_REQUESTED: &str = "x-consul-peer-asked";

/// Highest verification request number that the peer has responded to.
pub const VERIFY_COMPLETED: &str = "x-consul-peer-answered";

/// `true` if each side has received everything the other exports, otherwise `false`.
pub const SYNCED: &str = "x-consul-peer-synced";
