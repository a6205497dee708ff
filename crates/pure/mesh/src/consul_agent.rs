//! The queries from which Consul's client agents configure their proxies.
//!
//! Such an agent receives no plan. It reads intentions, trust bundles and config entries, and
//! builds Envoy's configuration itself. It knows only the default partition and namespace, and
//! silently ignores the fields that its version lacks. These queries therefore omit the names from
//! other tenancies, which the agent would mistake for local ones, and deny the calls whose
//! restrictions it could not enforce.

/// Implements `Query` with a type's `read` and `permissions` methods.
macro_rules! agent_query {
    ($query:ty => $output:ty, filtered: $is_filtered:expr, rows: $rows:expr) => {
        impl state::query::Query for $query {
            type Output = $output;

            fn run(&self, reader: &Reader<'_>, _: &dyn state::query::LeaderView) -> $output {
                self.read(reader)
            }

            fn required_permissions(&self, _: state::query::KeyListPolicy) -> Required {
                self.permissions()
            }

            fn is_filtered(&self) -> bool {
                $is_filtered
            }

            fn is_cacheable(&self) -> bool {
                true
            }

            fn row_count(output: &$output) -> usize {
                let count: fn(&$output) -> usize = $rows;
                count(output)
            }
        }
    };
}

mod bound_gateway;
mod capabilities;
mod default_dependent;
mod intentions;
mod services;

pub use bound_gateway::{BoundGateway, BoundGateways, BoundListener};
pub use capabilities::Capabilities;
pub use default_dependent::DefaultDependentRules;
pub use intentions::{EnforcedIntentions, Enforcer};
pub use services::{CentralConfig, MeshServices, TrustBundles};
