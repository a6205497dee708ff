//! Laws between config entries: what one entry says must go with what the others say. They are
//! checked at every write and delete, in the official words.

mod binding;
mod change;
mod exports;
mod gateways;
mod links;

pub use binding::settle;
pub use change::{broken_chains, check_change};
pub use gateways::check_ingress;
pub use links::{Links, linked_services, reaches_gateway_route};

#[cfg(test)]
mod tests;
