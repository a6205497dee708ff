//! Tests of the commands that set up clusters and services, on hosts in network namespaces.

mod harness;
mod quick_start;
