//! The settings of the certificate authority that hold: what was set, and the defaults of the rest.

use model::connect::{CaRoots, CaSettings};
use serde_json::Value;

use crate::client::{Client, ClientError};

/// The authority at one moment.
#[derive(PartialEq)]
pub(super) struct InForce {
    /// The answer of `/v1/connect/ca/configuration`, its `Config` complete.
    pub(super) configuration: Value,
    /// The ID of the root that signs; empty when nobody says so.
    pub(super) root: String,
}

impl InForce {
    pub(super) async fn read(client: &Client) -> Result<Self, ClientError> {
        let mut configuration =
            client.get("/v1/connect/ca/configuration").send_ok().await?.value()?;
        // Only the built-in authority has these settings. What is not of the known shape is shown
        // as it came.
        let settings = match &configuration["Provider"] {
            Value::String(provider) if provider == "consul" => {
                CaSettings::read("Config", &configuration["Config"]).ok()
            }
            _ => None,
        };
        let roots: Option<CaRoots> = client.get("/v1/connect/ca/roots").fetch().await.ok();
        let active = roots.as_ref().and_then(|roots| roots.roots.iter().find(|root| root.active));
        if let (Some(settings), Some(active)) = (settings, active) {
            let key = (active.private_key_type.as_str(), active.private_key_bits);
            configuration["Config"] = serde_json::json!(settings.in_force(key));
        }
        let root = active.map(|root| root.id.clone()).unwrap_or_default();
        Ok(Self { configuration, root })
    }

    /// The same apart from indexes, which rise with every write.
    pub(super) fn says_the_same_as(&self, other: &Self) -> bool {
        let fields = ["Provider", "Config"];
        self.root == other.root
            && fields.iter().all(|name| self.configuration[name] == other.configuration[name])
    }

    /// How long a root that was replaced goes on being trusted, in hours.
    pub(super) fn overlap_hours(&self) -> Option<i64> {
        let settings = CaSettings::read("Config", &self.configuration["Config"]).ok()?;
        Some(settings.overlap().0 / 3_600_000_000_000)
    }
}
