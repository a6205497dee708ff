//! Size limits of a restore. They are absolute, because a high compression ratio does not imply a
//! malicious archive.

/// Maximum size of `state.bin`, in bytes. A server needs about as much memory for the rows.
pub const MAX_STATE_BYTES: u64 = 8 << 30;

/// Maximum size of an archive, compressed or not, in bytes. An incompressible `state.bin` of the
/// maximum size fits.
pub const MAX_ARCHIVE_BYTES: u64 = 9 << 30;

/// Maximum size of `meta.json` and of `SHA256SUMS`, in bytes.
pub(super) const MAX_METADATA_BYTES: u64 = 1 << 20;

/// The limits of one pass over an archive, in bytes.
#[derive(Clone, Copy)]
pub(super) struct Limits {
    /// Maximum size of `state.bin`.
    pub(super) state: u64,
    /// Maximum size of the whole tar stream.
    pub(super) unpacked: u64,
}

impl Limits {
    pub(super) const RESTORE: Self = Self { state: MAX_STATE_BYTES, unpacked: MAX_ARCHIVE_BYTES };
    /// No limits, for verification and inspection, which run in constant memory.
    pub(super) const NONE: Self = Self { state: u64::MAX, unpacked: u64::MAX };
}
