//! Qualified service names, as used in responses.

use serde::{Deserialize, Serialize};

use crate::{ServiceName, Str, shape};

/// A service name with its namespace and partition, which are omitted when `default`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct CompoundServiceName {
    pub name: ServiceName,
    #[serde(default = "shape::default_name", skip_serializing_if = "shape::is_default_name")]
    pub namespace: Str,
    #[serde(default = "shape::default_name", skip_serializing_if = "shape::is_default_name")]
    pub partition: Str,
}

impl Default for CompoundServiceName {
    fn default() -> Self {
        let default = shape::default_name;
        Self { name: "".into(), namespace: default(), partition: default() }
    }
}
