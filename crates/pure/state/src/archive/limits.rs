//! Size limits for restoring an archive. They are absolute sizes, not compression ratios, because
//! legitimate data can be highly compressible.

/// Maximum size of `state.bin`, in bytes. Holding the decoded rows takes roughly the same amount of
/// memory.
pub const MAX_STATE_BYTES: u64 = 8 << 30;

/// Maximum size of an archive in bytes, whether compressed or uncompressed. Large enough for an
/// incompressible `state.bin` of `MAX_STATE_BYTES`.
pub const MAX_ARCHIVE_BYTES: u64 = 9 << 30;

/// Maximum size of `meta.json` and of `SHA256SUMS`, in bytes.
pub(super) const MAX_METADATA_BYTES: u64 = 1 << 20;

/// Size limits that apply while an archive is read, in bytes.
#[derive(Clone, Copy)]
pub(super) struct Limits {
    /// Maximum size of `state.bin`.
    pub(super) state: u64,
    /// Maximum size of the whole tar stream.
    pub(super) unpacked: u64,
}

impl Limits {
    pub(super) const RESTORE: Self = Self { state: MAX_STATE_BYTES, unpacked: MAX_ARCHIVE_BYTES };
    /// No size limits. Used for verification and inspection, because both run in constant memory.
    pub(super) const NONE: Self = Self { state: u64::MAX, unpacked: u64::MAX };
}
