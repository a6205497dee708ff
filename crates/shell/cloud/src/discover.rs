//! Selects the provider for a cloud auto-join value.

use config::{Discovery, Provider};

use crate::{aws, environment::Environment, kubernetes};

/// Returns the agents that a provider lists, each as an IP address with an optional port.
///
/// # Errors
/// Returns a message that starts with the provider's name.
pub async fn discover(
    discovery: &Discovery,
    environment: &Environment,
) -> Result<Vec<String>, String> {
    let (name, addresses) = match discovery.provider {
        Provider::Aws => ("aws", Box::pin(aws::discover(discovery, environment)).await),
        Provider::Kubernetes => {
            ("k8s", Box::pin(kubernetes::discover(discovery, environment)).await)
        }
    };
    addresses.map_err(|error| format!("discover-{name}: {error}"))
}
