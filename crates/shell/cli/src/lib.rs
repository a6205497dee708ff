//! The commands of the `consul` binary, all but `agent`: flags, an HTTP
//! client, and what the commands print.
//!
//! A command lives in `src/<noun>/<verb>.rs`; it returns a [`report::Report`],
//! which only `report.rs` prints.

// From a command line to a command.
mod run;

mod registry;

mod verb;

mod help;

mod unknown;

// What is made of all commands.
mod completion;
mod manual;

// What commands are given.
mod environment;

// The fuzz targets read command lines through it.
pub mod goflag;

mod cas;
mod client_flags;
mod filters;

mod client;

mod config_files;
mod input;
mod interrupt;
mod private_file;
mod process_tree;

// What they give back.
pub mod report;

mod columns;
mod go_json;
mod progress;
mod terminal;

// The commands.
mod acl;
mod catalog;
mod config_entry;
mod connect;
mod debug;
mod event;
mod exec;
mod info;
mod intention;
mod keygen;
mod keyring;
mod kv;
mod leave;
mod lock;
mod login;
mod logout;
mod maint;
mod members;
mod membership;
mod monitor;
mod operator;
mod peering;
mod reload;
mod rtt;
mod services;
mod snapshot;
mod tenancy;
mod tls;
mod validate;
mod version;
mod watch;

pub use environment::Environment;
pub use lock::{SUPERVISOR, supervise};
pub use run::{commands, run, run_in};
