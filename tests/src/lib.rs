//! Harness shared by the end-to-end tests and `cargo xtask demo`.
//!
//! The harness treats the real `consul` binary as a black box and observes it only through HTTP,
//! DNS, the CLI and its logs.
//!
//! - `binary` builds the binary, and `agent` and `peers` run it as single-server clusters on
//!   loopback `ports`. `cluster` runs several servers and client agents.
//! - `scratch` owns a run's temporary directory and child processes, and cleans up both even after
//!   SIGKILL.
//! - `http`, `dns` and `dig` are minimal clients; `poll` waits for conditions with a timeout.
//! - `mesh` runs services with sidecars and gateways, as Envoy or as the built-in proxy.
//! - `namespace` runs a test in a network namespace of its own, and `hosts` adds hosts to it.
//! - `diagnosis` checks a report's findings together with the command's exit code.
//! - `link` joins two hosts by a slow, distant or lossy link.
//! - `mirror` checks that imported services match what the peer exports.
//! - `walkthrough` and `storm` are the long scenarios: the documented tutorial and crash recovery.
//! - `quick_start` runs the documented set-up commands on six hosts, and `outbound` those of a site
//!   behind a firewall.
//! - `failover` kills the leaders of two peered clusters under traffic.
//! - `browser`, `clients`, `ecosystem`, `lint`, `opentofu` and `promtool` drive external programs.
//! - `prerequisite` skips a test that the machine cannot run.

pub use project;

pub mod binary;
pub mod curl;

pub mod agent;
pub mod browser;
pub mod cargo_deny;
pub mod clients;
pub mod cluster;
pub mod containers;
pub mod diagnosis;
pub mod dig;
pub mod dns;
pub mod ecosystem;
pub mod failover;
pub mod growth;
pub mod hosts;
pub mod http;
pub mod link;
pub mod lint;
pub mod log;
pub mod mesh;
pub mod mirror;
pub mod namespace;
pub mod notice;
pub mod openssl;
pub mod opentofu;
pub mod outbound;
pub mod peers;
pub mod poll;
pub mod ports;
pub mod prerequisite;
pub mod process;
pub mod promtool;
pub mod quick_start;
pub mod random;
pub mod reaper;
pub mod scratch;
pub mod serve_http;
pub mod toolchain;

mod programs;

pub use notice::print_notice;

pub mod walkthrough;

pub mod storm;
