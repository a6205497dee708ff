//! Tests of the commands that set up clusters and services, on hosts in network namespaces.

mod administrator;
mod backup;
mod certificates;
mod connect_run;
mod damaged_files;
mod doctor;
mod former_servers;
mod gossip_keys;
mod harness;
mod host_tokens;
mod init_and_join;
mod install;
mod join_tokens;
mod old_files;
mod operation;
mod outbound;
mod own_host;
mod package;
mod peer_access;
mod peer_proxy;
mod processes;
mod quick_start;
mod released;
mod secrets;
mod teams;
mod withdrawal;
