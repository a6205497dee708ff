//! The data directory and the small files that the agent persists in it.

pub(crate) mod auto_config;
pub(crate) mod cluster_secret;
pub(crate) mod data_dir;
pub(crate) mod datacenter;
pub(crate) mod keyrings;
pub(crate) mod known_voters;
pub(crate) mod last_seen;
pub(crate) mod lost_files;
pub(crate) mod node_id;
pub(crate) mod small_file;
