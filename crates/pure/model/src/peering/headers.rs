//! HTTP response headers that report the freshness of data imported from a peer.

/// State of the peering, such as `ACTIVE` or `FAILING`.
pub const STATE: &str = "x-consul-peer-state";

/// Meaning of [`AGE`]: `verified` is the time since the peer's last proof, and `heard` the time
/// since its last message, which proves nothing about individual rows.
pub const FRESHNESS: &str = "x-consul-peer-freshness";

/// Age of the data, in milliseconds.
pub const AGE: &str = "x-consul-peer-age-ms";

/// The peer's store index that the proof covers.
pub const INDEX: &str = "x-consul-peer-index";

/// Cause of the last stream failure or rejection.
pub const TROUBLE: &str = "x-consul-peer-trouble";

/// Number of the verification request sent for `?verify`.
pub const VERIFY_REQUESTED: &str = "x-consul-peer-asked";

/// Highest verification request number that the peer has responded to.
pub const VERIFY_COMPLETED: &str = "x-consul-peer-answered";

/// `true` if each side has received everything the other exports, otherwise `false`.
pub const SYNCED: &str = "x-consul-peer-synced";
