//! The flags and the argument that `connect run`, `install` and `uninstall` share.

use model::FullName;
use model::join::Workloads;

use super::registration::require_agent_support;
use super::settings::{Change, Ports};
use crate::client::flag_or_env;
use crate::client::flags::{ClientFlags, FlagGroups};
use crate::goflag::FlagSet;
use crate::outcome::OutcomeFlags;
use crate::report::{Failure, ResultExt};
use crate::subcommand::Invocation;

const PROTOCOLS: [&str; 4] = ["tcp", "http", "http2", "grpc"];

#[derive(Default)]
pub(super) struct ServiceFlags {
    pub(super) http: ClientFlags,
    ports: Vec<String>,
    address: Option<String>,
    check_path: Option<String>,
    no_check: Option<bool>,
    caller_header: Option<bool>,
    pub(super) protocol: Option<String>,
    upstreams: Vec<String>,
    pub(super) replace: bool,
    pub(super) log_level: Option<String>,
    pub(super) output: OutcomeFlags,
}

impl ServiceFlags {
    pub(super) fn bind<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, FlagGroups::CLIENT_TENANCY);
        set.one_or_named(
            &mut self.ports,
            "port",
            "Port on which the application listens. Omit it for an application that only makes \
             calls. For several ports, repeat it as NAME=NUMBER; the first is the default. An \
             export or intention covers all of them.",
        );
        set.optional_string(
            &mut self.address,
            "address",
            "ip",
            "IP address at which the sidecar reaches the application, such as a container's. \
             Default: 127.0.0.1.",
        );
        set.optional_string(
            &mut self.check_path,
            "check-path",
            "path",
            "Check the application's health with HTTP requests for this path. If it is empty, \
             which is the default, the check only connects, as do those of all \
             ports but the default one.",
        );
        set.optional_switch(
            &mut self.no_check,
            "no-check",
            "Register no health check of the application, which then gets calls even while it is \
             down. Use it for MySQL and MariaDB, which block a host that keeps connecting without \
             logging in.",
        );
        set.optional_switch(
            &mut self.caller_header,
            "caller-header",
            "Tell the application who is calling, in the request header X-Consul-Caller, such as \
             peer:acme/web. The protocol must not be tcp. -caller-header=false turns it off.",
        );
        set.optional_string(
            &mut self.protocol,
            "protocol",
            "string",
            "Protocol of the service: tcp, http, http2 or grpc. It applies to all ports, and \
             to all instances in the cluster. Default: unchanged.",
        );
        set.list(
            &mut self.upstreams,
            "upstream",
            "Service to call and the loopback port at which the application reaches it, as \
             [peer:PEER/][NAMESPACE/]SERVICE:PORT or PARTITION/NAMESPACE/SERVICE:PORT. An \
             omitted part is that of the caller. Append :NAME to call a named port of the service. \
             Can be repeated.",
        );
        set.switch(
            &mut self.replace,
            "replace",
            "Replace a different registration or protocol of the service, or remove a named port.",
        );
        set.optional_string(
            &mut self.log_level,
            "log-level",
            "string",
            "Log level of the sidecar: trace, debug, info, warn or err. Default: warn.",
        );
        self.output.bind(set);
    }

    /// Validates the flags, and returns their effect on the registration.
    fn change(&self) -> Result<Change, Failure> {
        self.log_level().parse::<config::LogLevel>().context("Invalid -log-level")?;
        if self.protocol.as_deref().is_some_and(|protocol| !PROTOCOLS.contains(&protocol)) {
            return Err(Failure::new("Invalid -protocol; use tcp, http, http2 or grpc"));
        }
        let Self { ports, address, check_path, upstreams, .. } = self;
        Change::parse(ports, address.as_deref(), check_path.as_deref(), upstreams)?
            .with_caller_header(self.caller_header)
            .omitting_check(self.no_check)
    }

    /// Returns the effect of the flags on the registration, if the agent supports them. Call it
    /// before obtaining a token, which is a change.
    pub(super) async fn supported_change(&self, call: &Invocation<'_>) -> Result<Change, Failure> {
        let change = self.change()?;
        let ports = change.apply_to(Ports::default())?;
        if ports.recent_setting().is_some() {
            require_agent_support(&call.client(&self.http)?, &ports).await?;
        }
        Ok(change)
    }

    pub(super) fn log_level(&self) -> &str {
        self.log_level.as_deref().unwrap_or("warn")
    }
}

/// Returns the service argument in the form that join tokens use, and sets the tenancy of later
/// requests to the service's. `usage` ends the error for a wrong number of arguments.
pub(super) fn service_argument(
    http: &mut ClientFlags,
    call: &Invocation<'_>,
    usage: &str,
) -> Result<String, Failure> {
    let [service] = call.args.as_slice() else {
        return Err(Failure::new(format!("Name exactly one service{usage}")));
    };
    let FullName { peer, partition, namespace, name } =
        FullName::parse(service).context("Error")?;
    if !peer.is_empty() {
        return Err(Failure::new("A peer's service cannot run here; to call it, use -upstream"));
    }
    for (label, flag, part) in [
        ("partition", &mut http.partition, partition),
        ("namespace", &mut http.namespace, namespace),
    ] {
        if !part.is_empty() && flag.get_or_insert_with(|| part.to_owned()).as_str() != part {
            return Err(Failure::new(format!("-{label} contradicts {service}; omit it")));
        }
    }
    http.namespace = flag_or_env(&http.namespace, call.environment, "CONSUL_NAMESPACE");
    let namespace = http.namespace.as_deref().unwrap_or_default();
    let service = FullName::in_namespace(namespace, name).to_string();
    let workloads = Workloads { services: vec![service.into()], gateway: false };
    let workloads = workloads.normalized().context("Error")?;
    Ok(workloads.services.iter().map(ToString::to_string).collect())
}
