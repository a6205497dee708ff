//! Tests every possible pair of event, CA, agent, certificate source, proxy, tenancy, ports, peer
//! and path.
//!
//! `case` defines these dimensions and generates the cases, which `cases` lists as tests. Each test
//! runs `scenario` on the `hosts` of the cluster `east`, whose `workloads` call each other and the
//! peer `west`. Outside the default tenancy, `decoys` have their names in `default`.

mod case;
mod cases;
mod decoys;
mod hosts;
mod scenario;
mod workloads;
