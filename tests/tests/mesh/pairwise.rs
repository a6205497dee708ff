//! Tests every possible pair of CA, agent, certificate source, proxy, peer, path and event.
//!
//! `case` defines these dimensions and generates the cases, which `cases` lists as tests. Each test
//! runs `scenario` on the `hosts` of the cluster `east`, whose `workloads` call each other and the
//! peer `west`.

mod case;
mod cases;
mod hosts;
mod scenario;
mod workloads;
