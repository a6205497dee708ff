//! Records the datacenter that a server's data belongs to, in `<data_dir>/datacenter`. The catalog
//! cannot serve for that, because the server overwrites its own node at every start.

use std::path::Path;

use model::{Scope, tenancy::default_name};
use server::Server;
use state::query::NodeServices;

use super::small_file;
use crate::StartError;

const FILE_NAME: &str = "datacenter";

/// Returns the datacenter of a newly opened server's data, and records it if it is not yet known.
pub(crate) fn resolve(data_dir: &Path, server: &Server) -> Result<String, StartError> {
    let path = data_dir.join(FILE_NAME);
    let recorded = small_file::read(&path)?;
    if !server.has_new_log() && !recorded.trim().is_empty() {
        return Ok(recorded.trim().to_owned());
    }
    let options = server.options();
    let node = options.node_name.clone().into();
    let query = NodeServices { scope: Scope::default(), namespace: default_name(), node };
    let stored = server.store().query(&query).map(|(node, _)| node.datacenter.clone());
    let name = stored.filter(|name| !name.is_empty()).unwrap_or_else(|| options.datacenter.clone());
    small_file::replace(&path, &name)?;
    Ok(name.to_string())
}
