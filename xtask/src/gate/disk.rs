//! Warns of a disk that is too full for the tests, whose failures would not name that cause.

use std::path::Path;

/// The fault tests hold about 1,400 MiB of Raft logs at once on two cores.
pub(super) const REQUIRED_MIB: u64 = 2_048;

pub(super) fn low_space_warning(temp_dir: &Path, required_mib: u64) -> Option<String> {
    let stats = rustix::fs::statvfs(temp_dir).ok()?;
    let free_mib = stats.f_bavail.saturating_mul(stats.f_frsize) >> 20;
    (free_mib < required_mib).then(|| {
        format!(
            "Warning: {} has {free_mib} MiB free, and tests can fail with less than \
             {required_mib} MiB; free disk space, or set TMPDIR",
            temp_dir.display()
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn warns_only_below_the_required_space() {
        let dir = std::env::temp_dir();
        assert_eq!(low_space_warning(&dir, 0), None);
        assert!(low_space_warning(&dir, u64::MAX).unwrap().contains("set TMPDIR"));
    }
}
