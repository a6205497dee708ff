//! The answer of `/v1/agent/version`. Clients parse it, so it names the official release that we
//! are compatible with.

use model::release::Build;
use serde::Serialize;

/// What clients want to know of the release.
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
}

impl Version {
    pub(crate) fn new(version: &'static str) -> Self {
        let Build { revision, date } = Build::current();
        Self { sha: revision, build_date: date, human_version: version, fips: "" }
    }
}
