//! Response of `/v1/agent/version`. Clients parse it, so it reports the compatible Consul version.

use model::release::Build;
use serde::Serialize;

/// Version and build information.
#[derive(Clone, Copy, Debug, Serialize)]
pub(crate) struct Version {
    #[serde(rename = "SHA")]
    sha: &'static str,
    #[serde(rename = "BuildDate")]
    build_date: &'static str,
    #[serde(rename = "HumanVersion")]
    human_version: &'static str,
    #[serde(rename = "FIPS")]
    fips: &'static str,
    /// Proconsul's own release, only with `?details`.
    #[serde(rename = "Product", skip_serializing_if = "Option::is_none")]
    product: Option<&'static str>,
}

impl Version {
    pub(crate) fn new(version: &'static str, has_details: bool) -> Self {
        let Build { revision, date } = Build::current();
        let product = has_details.then_some(concat!("Proconsul ", env!("CARGO_PKG_VERSION")));
        Self { sha: revision, build_date: date, human_version: version, fips: "", product }
    }
}
