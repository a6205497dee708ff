//! Black-box tests of the commands: given a command line, they check the exit code, stdout, stderr
//! and HTTP requests.

mod rtt;
mod run;
mod server;

mod acl;
mod config;
mod config_sets;
mod connect;
mod debug;
mod escaping;
mod golden;
mod help;
mod http;
mod intention;
mod kv;
mod login_aws;
mod login_aws_roles;
mod maint;
mod membership;
mod migrate_steps;
mod operator;
mod peering;
mod peering_quota;
mod peering_terms;
mod preview;
mod services;
mod shell;
mod snapshot;
mod snapshot_streams;
mod spec;
mod status;
mod streaming;
mod tenancy;
mod tls;
