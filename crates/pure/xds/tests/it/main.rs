//! Tests of the renderer. `tests/tests/mesh/renderings.rs` runs its output in Envoy.

mod fixture;

mod invalid_input;
mod names;
mod older;
mod open_calls;
mod ports;
mod rbac;
mod removals;
mod revocations;
mod traffic;
mod updates;
