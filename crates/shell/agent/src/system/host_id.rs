//! The node ID that Consul derives from the host, unless `disable_host_node_id` is set.

use std::{fs, path::Path};

use sha2::{Digest, Sha512};
use uuid::Uuid;

/// The sources in Consul's order. Only root can read the first.
const SOURCES: [&str; 3] =
    ["sys/class/dmi/id/product_uuid", "etc/machine-id", "proc/sys/kernel/random/boot_id"];

/// Returns the ID for the file system at `root`, if any source identifies the host.
pub(crate) fn node_id(root: &Path) -> Option<String> {
    let host = SOURCES
        .iter()
        .find_map(|path| Uuid::parse_str(fs::read_to_string(root.join(path)).ok()?.trim()).ok())?;
    let hash = Sha512::digest(host.to_string());
    Some(Uuid::from_slice(hash.get(..16)?).ok()?.to_string())
}

#[test]
fn hashes_the_first_readable_source() {
    let root = tempfile::tempdir().unwrap();
    assert_eq!(node_id(root.path()), None);
    for (source, text, expected) in [
        (1, "0123456789abcdef0123456789abcdef\n", "60707c5c-93a3-5790-6fe1-18861b0fb271"),
        (0, "ABCDEF01-2222-3333-4444-555555555555\n", "3439732f-fac5-d9f0-bdc5-1eecff1dd202"),
    ] {
        let path = root.path().join(SOURCES[source]);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
        assert_eq!(node_id(root.path()).as_deref(), Some(expected));
    }
}
