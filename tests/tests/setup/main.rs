//! Tests of the commands that set up clusters and services, on hosts in network namespaces.

mod certificates;
mod connect_run;
mod harness;
mod processes;
mod quick_start;
mod join_tokens;
