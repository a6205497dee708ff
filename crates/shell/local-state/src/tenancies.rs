//! Records the partition and namespaces in which the local services were registered, so that a
//! deletion is noticed even if the name exists again by the time that the agent returns.

use std::{collections::BTreeMap, fs, io, path::Path};

use model::{Str, tenancy_version::TenancyVersion};

use crate::registry_files::{StoreError, replace_file};

const FILE: &str = "registered-tenancies.json";

/// The version of each namespace that has local services, and of the agent's partition.
pub(crate) type Tenancies = BTreeMap<Str, TenancyVersion>;

/// Loads the records, unless the agent has moved to another partition.
pub(crate) fn load(data_dir: &Path, partition: &str) -> Tenancies {
    let path = data_dir.join(FILE);
    let stored: io::Result<(Str, Tenancies)> =
        fs::read(&path).and_then(|bytes| serde_json::from_slice(&bytes).map_err(io::Error::from));
    match stored {
        Ok((owner, tenancies)) if &*owner == partition => tenancies,
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            tracing::warn!(%error, file = %path.display(), "ignoring unreadable file; services of namespaces that were deleted while the agent was stopped stay registered");
            Tenancies::new()
        }
        _ => Tenancies::new(),
    }
}

pub(crate) fn save(
    data_dir: &Path,
    partition: &str,
    tenancies: &Tenancies,
) -> Result<(), StoreError> {
    let text = serde_json::json!([partition, tenancies]).to_string();
    replace_file(&data_dir.join(FILE), text.as_bytes())
}
