//! Invariants that span multiple config entries.
//!
//! [`check_change`] runs on every write and delete. It recompiles the discovery chains that the
//! change can affect and validates them against intentions, exports and gateways, using Consul's
//! error messages. [`reconcile_gateway_status`] computes the `Status` of API gateways and their
//! routes from the full set of entries.

mod binding;
mod change;
mod exports;
mod gateways;
mod groups;
mod links;

pub use binding::{
    GatewayRoute, RouteChecker, RouteVerdict, bind_routes, gateway_routes, reconcile_gateway_status,
};
pub use change::{check_change, find_broken_chains};
pub use gateways::check_ingress;
pub use links::{ReverseLookup, linked_services, may_affect_gateway_status, routes_affected_by};

#[cfg(test)]
mod tests;
