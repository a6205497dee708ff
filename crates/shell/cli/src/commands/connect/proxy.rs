//! `consul connect proxy`: the built-in proxy, as a sidecar or a gateway.
//!
//! This module parses the flags and starts the [`Supervisor`]. [`Serving`] runs the proxy.

pub(super) mod from_flags;
mod log;
mod metrics;
mod pprof;
mod serving;
mod successor;
mod transport;
mod web_server;

use std::num::NonZeroUsize;
use std::thread::available_parallelism;

use mesh::builtin::{API_GATEWAY, INGRESS_GATEWAY};
use model::{FullName, Tenancy};
use proxy_session::{ProxySource, Registration, SessionError, Supervisor, Transport, Worker};

use self::from_flags::{FlagConfig, parse_own_upstream};
use self::serving::Serving;

use super::gateway::{GatewayFlags, GatewayKind, GatewayName};
use super::{lookup, slashed_name};
use crate::client::flags::{ClientFlags, FlagGroups};
use crate::client::{Client, tenancy};
use crate::goflag::FlagSet;
use crate::help::HelpPage;
use crate::report::{Failure, Report, ResultExt};
use crate::subcommand::{Invocation, Subcommand};
use crate::system::interrupt::Interrupt;

const MAX_THREADS: usize = 1_024;

pub(crate) struct Proxy {
    http: ClientFlags,
    log_level: String,
    log_json: bool,
    pprof_address: String,
    prometheus_address: String,
    concurrency: String,
    gateway: GatewayFlags,
    proxy_id: String,
    sidecar_for: String,
    service: String,
    service_address: String,
    listen: String,
    upstreams: Vec<String>,
    register: bool,
    register_id: String,
    take_over: bool,
    /// `true` if the process was started as another command.
    is_embedded: bool,
}

impl Default for Proxy {
    fn default() -> Self {
        Self {
            http: ClientFlags::default(),
            log_level: "INFO".to_owned(),
            log_json: false,
            pprof_address: String::new(),
            prometheus_address: String::new(),
            concurrency: String::new(),
            gateway: GatewayFlags::default(),
            proxy_id: String::new(),
            sidecar_for: String::new(),
            service: String::new(),
            service_address: String::new(),
            listen: String::new(),
            upstreams: Vec::new(),
            register: false,
            register_id: String::new(),
            take_over: false,
            is_embedded: false,
        }
    }
}

impl Subcommand for Proxy {
    const PAGE: HelpPage = HelpPage {
        path: "connect proxy",
        synopsis: "Run the built-in proxy as a sidecar or a gateway",
        usage: &["[options]"],
        about: &[
            "Run the built-in sidecar proxy for a service. The proxy accepts inbound mutual TLS \
             connections and authorizes them against intentions. It also forwards outbound \
             connections to upstream services, including services imported from peers. When \
             interrupted, it drains open connections before exiting. To run the sidecar proxy \
             defined in a service's registration:",
            "$ consul connect proxy -sidecar-for web",
            "To configure the proxy with flags instead of a service registration:",
            "$ consul connect proxy -service web -upstream db:9191 -upstream peer:east/api:9192",
            "To register and run a mesh gateway:",
            "$ consul connect proxy -gateway=mesh -register -address 10.0.0.5:8443",
        ],
    };

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.ignores_saved_token = true;
        self.http.bind(set, FlagGroups::SERVER_TENANCY);
        set.string(
            &mut self.sidecar_for,
            "sidecar-for",
            "ID of the service instance to run the sidecar proxy for. The sidecar must already \
             be registered with the local agent. Environment: CONNECT_SIDECAR_FOR.",
        );
        set.string(
            &mut self.proxy_id,
            "proxy-id",
            "Service ID under which the proxy is registered with the local agent. Environment: \
             CONNECT_PROXY_ID.",
        );
        set.string(
            &mut self.service,
            "service",
            "Name of the service that the proxy represents, or of the gateway.",
        );
        set.string(
            &mut self.service_address,
            "service-addr",
            "Address of the local service, in the form host:port. Required with -listen.",
        );
        set.string(
            &mut self.listen,
            "listen",
            "Address for inbound mesh connections, in the form host:port. If unset, the proxy \
             handles only outbound connections.",
        );
        set.list(
            &mut self.upstreams,
            "upstream",
            "Upstream service and the local port on which the proxy listens for it, in the form \
             SERVICE:PORT or SERVICE:ADDRESS:PORT. SERVICE is [peer:PEER/][NAMESPACE/]NAME, \
             PARTITION/NAMESPACE/NAME, or NAME.query for a prepared query. Can be repeated.",
        );
        set.switch(
            &mut self.register,
            "register",
            "Register the proxy with the local agent on startup, and deregister it on exit. \
             Requires -service and -listen. With -gateway, it requires neither, and the \
             registration outlives the process.",
        );
        set.string(
            &mut self.register_id,
            "register-id",
            "Service ID to use with -register. Default: the service name followed by -proxy.",
        );
        set.string(
            &mut self.pprof_address,
            "pprof-addr",
            "Address on which to serve profiling data under /debug/pprof/, in the form \
             host:port. The endpoint does not require authentication.",
        );
        set.string(
            &mut self.prometheus_address,
            "prometheus-addr",
            "Address on which to serve /metrics and /status, in the form host:port. The endpoint \
             does not require authentication. Default: envoy_prometheus_bind_addr in the proxy's \
             configuration.",
        );
        set.string(
            &mut self.concurrency,
            "concurrency",
            "Number of threads that handle connections. Default: the number of CPUs with \
             -gateway, and otherwise 1.",
        );
        self.gateway.bind(set);
        set.string(
            &mut self.log_level,
            "log-level",
            "Log level: trace, debug, info, warn or err. Default: info.",
        );
        set.switch(&mut self.log_json, "log-json", "Write logs as JSON.");
        set.switch(
            &mut self.take_over,
            "take-over",
            "Internal: marks a process that `consul connect reload` has started.",
        );
    }

    async fn run(mut self, call: &mut Invocation<'_>) -> Result<Report, Failure> {
        let flag_or_env = |input: &str, name| match input {
            "" => call.environment.variable(name).unwrap_or_default().to_owned(),
            input => input.to_owned(),
        };
        let proxy_id = flag_or_env(&self.proxy_id, "CONNECT_PROXY_ID");
        let sidecar_for = flag_or_env(&self.sidecar_for, "CONNECT_SIDECAR_FOR");
        self.http.default_to_sidecar_token(call.environment, [&proxy_id, &sidecar_for]);
        let name =
            GatewayName { service: &self.service, proxy_id: &proxy_id, register: self.register };
        let gateway = self.gateway.resolve(name, call)?;
        let registration = if gateway.is_some() { None } else { self.registration()? };
        let threads = self.threads(gateway.is_some())?;
        let prometheus = from_flags::parse_optional_address(&self.prometheus_address, "0.0.0.0")
            .context("Invalid -prometheus-addr")?;
        let pprof = from_flags::parse_optional_address(&self.pprof_address, "0.0.0.0")
            .context("Invalid -pprof-addr")?;
        let inherited = if self.take_over { Some(Worker::inherit().await) } else { None };
        let inherited =
            inherited.transpose().context("-take-over needs `consul connect reload`")?;
        let known_id = inherited.as_ref().map_or("", |worker| &worker.proxy_id);
        let source = match (&gateway, &*self.service, &*proxy_id, &*sidecar_for) {
            _ if !known_id.is_empty() => ProxySource::Registered(known_id.to_owned()),
            (Some(gateway), ..) => {
                self.check_gateway_flags(gateway.kind)?;
                ProxySource::Registered(gateway.register_or_find(&call.client(&self.http)?).await?)
            }
            (_, "", "", "") => {
                let text = "One of -sidecar-for, -proxy-id or -service is required";
                return Err(Failure::new(text));
            }
            (_, "", "", instance) => ProxySource::Registered(
                lookup::find_sidecar(&call.client(&self.http)?, instance).await?,
            ),
            (_, "", id, "") => ProxySource::Registered(id.to_owned()),
            (_, _, "", "") => {
                let mut tenancy = tenancy(&self.http, call.environment);
                let client = call.try_client(&self.http).ok();
                if let Some(client) = &client {
                    let inferred = lookup::token_tenancy(client, &self.service, &tenancy);
                    let inferred = Box::pin(inferred).await;
                    tenancy = inferred.unwrap_or(tenancy);
                }
                let config = self.flag_config(tenancy)?;
                if let Some(client) = &client {
                    Box::pin(warn_of_slashed_names(&config, client, call)).await;
                }
                ProxySource::Flags(config.into_sidecar())
            }
            _ => {
                let text = "Only one of -sidecar-for, -proxy-id and -service can be given";
                return Err(Failure::new(text));
            }
        };
        log::init(&self.log_level, self.log_json)?;
        let interrupt = || Interrupt::listen().context("Error installing signal handlers");
        let client = || match call.try_client(&self.http) {
            Ok(client) => Ok(Box::new(client) as Box<dyn Transport>),
            Err(error) => Err(SessionError::Client(error.to_string())),
        };
        let serving = Serving { source, registration, threads, prometheus, pprof };
        if let Some(worker) = inherited {
            Box::pin(serving.run(&client, worker, interrupt()?)).await?;
            return Ok(Report::silent());
        }
        let command = if self.is_embedded {
            successor::embedded(&self.http, &self.log_level, call.environment)
        } else {
            successor::repeated()
        };
        let (supervisor, mut worker) = Supervisor::new(command).context("Error starting")?;
        if let ProxySource::Registered(id) = &serving.source {
            worker.proxy_id.clone_from(id);
        }
        let serving = Box::pin(serving.run(&client, worker, interrupt()?));
        let mut interrupt = interrupt()?;
        let supervising = Box::pin(supervisor.run(async || interrupt.wait().await));
        // An error of this process's own worker must not end a process that has replaced it.
        tokio::try_join!(async { Ok(serving.await) }, supervising)?.0?;
        Ok(Report::silent())
    }
}

async fn warn_of_slashed_names(config: &FlagConfig, client: &Client, call: &Invocation<'_>) {
    let home = &config.tenancy.namespace;
    for upstream in config.upstreams.iter().filter(|it| it.tenancy.namespace != *home) {
        let name = FullName::new(&upstream.peer, &upstream.tenancy, &upstream.name);
        if let Some(warning) = slashed_name::warning(client, name, home).await {
            call.environment.console.warn_once(&warning);
        }
    }
}

impl Proxy {
    /// Returns the command that runs the registered proxy `id`.
    pub(super) fn registered(id: &str, http: ClientFlags, log_level: &str) -> Self {
        Self {
            http,
            proxy_id: id.to_owned(),
            log_level: log_level.to_owned(),
            is_embedded: true,
            ..Self::default()
        }
    }

    fn threads(&self, is_gateway: bool) -> Result<NonZeroUsize, Failure> {
        match &*self.concurrency {
            "" if is_gateway => Ok(available_parallelism().unwrap_or(NonZeroUsize::MIN)),
            "" => Ok(NonZeroUsize::MIN),
            text => {
                let threads = text.parse::<NonZeroUsize>().ok();
                threads.filter(|threads| threads.get() <= MAX_THREADS).ok_or_else(|| {
                    Failure::new(format!("-concurrency must be between 1 and {MAX_THREADS}"))
                })
            }
        }
    }

    fn check_gateway_flags(&self, kind: GatewayKind) -> Result<(), Failure> {
        if kind == GatewayKind::Api {
            return Err(Failure::new(format!("Invalid -gateway: {API_GATEWAY}")));
        }
        if kind == GatewayKind::Ingress {
            return Err(Failure::new(format!("Invalid -gateway: {INGRESS_GATEWAY}")));
        }
        let sidecar_flags = [
            ("sidecar-for", self.sidecar_for.is_empty()),
            ("listen", self.listen.is_empty()),
            ("service-addr", self.service_address.is_empty()),
            ("upstream", self.upstreams.is_empty()),
            ("register-id", self.register_id.is_empty()),
        ];
        match sidecar_flags.iter().find(|(_, is_unset)| !is_unset) {
            Some((flag, _)) => Err(Failure::new(format!(
                "-{flag} applies only to a sidecar; with -gateway, use -address and -proxy-id"
            ))),
            None => Ok(()),
        }
    }

    fn flag_config(&self, tenancy: Tenancy) -> Result<FlagConfig, Failure> {
        if !self.listen.is_empty() && self.service_address.is_empty() {
            return Err(Failure::new("-service-addr must be given with -listen"));
        }
        let upstreams = self.upstreams.iter().map(|input| parse_own_upstream(input, &tenancy));
        Ok(FlagConfig {
            service: self.service.clone(),
            listen: from_flags::parse_optional_address(&self.listen, "0.0.0.0")
                .context("Invalid -listen")?,
            application: from_flags::parse_optional_address(&self.service_address, "127.0.0.1")
                .context("Invalid -service-addr")?,
            upstreams: upstreams.collect::<Result<_, _>>().context("Invalid -upstream")?,
            tenancy,
        })
    }

    fn registration(&self) -> Result<Option<Registration>, Failure> {
        if !self.register {
            return Ok(None);
        }
        if self.service.is_empty() || self.listen.is_empty() {
            return Err(Failure::new("-register requires -service and -listen"));
        }
        let listen = from_flags::parse_address(&self.listen, "").context("Invalid -listen")?;
        Ok(Some(Registration::new(&self.service, &self.register_id, &listen)))
    }
}
