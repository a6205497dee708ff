//! `consul connect envoy`: generates Envoy's bootstrap configuration, and runs Envoy with it.
//!
//! Everything that can fail without the registration is checked first, so that a gateway that
//! cannot start is not registered. The process then becomes Envoy, which keeps signals, the exit
//! code and the process ID under the supervisor's control.

mod binary;
mod grpc;
mod listeners;

use model::catalog::AccessLogs;
use model::{Secret, Tenancy};
use serde::Deserialize;
use xds::Release;
use xds::bootstrap::{Bootstrap, ProxyConfig};

use self::binary::{EnvoyBinary, drain_seconds};
use self::grpc::GrpcFlags;
use self::listeners::ListenerFlags;
use super::gateway::{GatewayFlags, GatewayName};
use super::lookup::{self, RegisteredProxy};
use crate::client::flags::{ClientFlags, FlagGroups};
use crate::client::{self, Client, ClientError};
use crate::goflag::FlagSet;
use crate::help::HelpPage;
use crate::report::{Failure, Report, ResultExt};
use crate::subcommand::{Invocation, PositionalArgs, Subcommand};

const NO_ADMIN_LOG: &str = "/dev/null";

#[derive(Default)]
pub(crate) struct Envoy {
    http: ClientFlags,
    gateway: GatewayFlags,
    grpc: GrpcFlags,
    listeners: ListenerFlags,
    proxy_id: String,
    sidecar_for: String,
    node_name: String,
    service: String,
    register: bool,
    binary: String,
    version: String,
    ignore_compatibility: bool,
    bootstrap: bool,
    no_central_config: bool,
    omit_deprecated_tags: bool,
    admin_log_path: String,
    verbose: bool,
}

impl Subcommand for Envoy {
    const PAGE: HelpPage = HelpPage {
        path: "connect envoy",
        synopsis: "Run Envoy as a sidecar proxy or gateway",
        usage: &["[options] [-- ENVOY_OPTIONS]"],
        about: &[
            "Generate the bootstrap configuration of Envoy and run Envoy with it. Envoy gets the \
             rest of its configuration from the agent's gRPC port, with a token that needs \
             service:write on the service. To run the sidecar proxy defined in a service's \
             registration:",
            "$ consul connect envoy -sidecar-for web",
            "To register and run a mesh gateway, and pass options to Envoy:",
            "$ consul connect envoy -gateway mesh -register -address 10.0.0.5:8443 -- -l debug",
        ],
    };
    const ARGUMENTS: PositionalArgs = PositionalArgs::Accepted;

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.ignores_saved_token = true;
        self.http.bind(set, FlagGroups::CLIENT_TENANCY);
        self.gateway.bind(set);
        self.grpc.bind(set);
        self.listeners.bind(set);
        set.string(
            &mut self.sidecar_for,
            "sidecar-for",
            "ID of the service instance to run the sidecar proxy for. The sidecar must already \
             be registered with the local agent. Environment: CONNECT_SIDECAR_FOR.",
        );
        set.string(
            &mut self.proxy_id,
            "proxy-id",
            "Service ID of the sidecar proxy or gateway. Environment: CONNECT_PROXY_ID.",
        );
        set.string(
            &mut self.node_name,
            "node-name",
            "Node on which -proxy-id is registered in the catalog, if it is not registered with \
             the agent.",
        );
        set.string(
            &mut self.service,
            "service",
            "Service name of the gateway. Default: its kind, such as mesh-gateway.",
        );
        set.switch(&mut self.register, "register", "Register the gateway with the local agent.");
        set.string(&mut self.binary, "envoy-binary", "Path to Envoy. Default: envoy in the PATH.");
        set.string(
            &mut self.version,
            "envoy-version",
            "Version of the Envoy that will read the output of -bootstrap. Needed before 1.26.",
        );
        set.switch(
            &mut self.ignore_compatibility,
            "ignore-envoy-compatibility",
            "Skip the check for an Envoy older than 1.21. A newer Envoy is never refused.",
        );
        set.switch(
            &mut self.bootstrap,
            "bootstrap",
            "Print the bootstrap configuration instead of running Envoy. It contains secrets. Run \
             Envoy with --drain-time-s 30, so that a denial ends open connections soon.",
        );
        set.switch(
            &mut self.no_central_config,
            "no-central-config",
            "Ignore the bootstrap settings in the proxy's registration and in proxy-defaults.",
        );
        set.switch(
            &mut self.omit_deprecated_tags,
            "omit-deprecated-tags",
            "Omit the metric tags that the consul.destination tags have replaced.",
        );
        set.string(
            &mut self.admin_log_path,
            "admin-access-log-path",
            "Deprecated: file for the access log of Envoy's admin API. Set AccessLogs in \
             proxy-defaults instead.",
        );
        set.switch(
            &mut self.verbose,
            "enable-config-gen-logging",
            "Print the addresses and IDs that the command determines.",
        );
    }

    async fn run(mut self, call: &mut Invocation<'_>) -> Result<Report, Failure> {
        for (flag, name) in [
            (&mut self.proxy_id, "CONNECT_PROXY_ID"),
            (&mut self.sidecar_for, "CONNECT_SIDECAR_FOR"),
        ] {
            if flag.is_empty() {
                call.environment.variable(name).unwrap_or_default().clone_into(flag);
            }
        }
        // `-bootstrap` would print a secret that the user has not asked for.
        if !self.bootstrap {
            self.http
                .default_to_sidecar_token(call.environment, [&self.proxy_id, &self.sidecar_for]);
        }
        let (bootstrap, binary) = Box::pin(self.prepare(call)).await?;
        let json = bootstrap.render(&call.environment.variables);
        let json = format!("{:#}", json.context("Invalid Envoy bootstrap settings")?);
        let Some(binary) = binary else { return Ok(Report::bytes(json.as_bytes())) };
        if self.register {
            call.print(&Report::line(format!("Registered service: {}", bootstrap.service)));
        }
        Err(binary.exec(&json, &call.args))
    }
}

impl Envoy {
    /// Collects the inputs of the bootstrap. Returns no binary with `-bootstrap`.
    async fn prepare(
        &self,
        call: &mut Invocation<'_>,
    ) -> Result<(Bootstrap, Option<EnvoyBinary>), Failure> {
        let service = &*self.service;
        let proxy_id = &*self.proxy_id;
        let name = GatewayName { service, proxy_id, register: self.register };
        let gateway = self.gateway.resolve(name, call)?;
        self.check_flags(gateway.is_some(), call)?;
        let prometheus = self.listeners.prometheus()?;
        let admin_address = self.listeners.admin_address().await?;
        let ready_address = self.listeners.ready_address(gateway.as_ref(), call)?;
        let (binary, release) = if self.bootstrap {
            (None, None)
        } else {
            let (binary, release) =
                EnvoyBinary::find(&self.binary, self.ignore_compatibility, call)?;
            (Some(binary), release)
        };
        let client = call.client(&self.http)?;
        let (agent_address, agent_tls) = self.grpc.resolve(&client, call).await?;
        self.log(call, &format!("xDS address: {agent_address}"));
        // The output of `-bootstrap` may be meant for another network namespace.
        if !self.bootstrap {
            grpc::warn_if_unreachable(&agent_address, call).await;
        }
        let proxy_id = match (&gateway, proxy_id) {
            (Some(gateway), _) => gateway.register_or_find(&client).await?,
            (None, "") => lookup::find_sidecar(&client, &self.sidecar_for).await?,
            (None, id) => id.to_owned(),
        };
        self.log(call, &format!("Proxy ID: {proxy_id}"));
        let token =
            client::token(&self.http, call.environment).context("Error reading the token")?;
        if token.is_none() {
            warn_if_token_is_needed(&client, call).await;
        }
        let registered = lookup::fetch_proxy(&client, &proxy_id, &self.node_name).await?;
        let (service, cluster) = match (&*registered.proxy.destination_service_name, gateway) {
            ("", None) => (registered.service.clone(), proxy_id.clone()),
            ("", Some(_)) if self.proxy_id.is_empty() => {
                (registered.service.clone(), registered.service.clone())
            }
            ("", Some(gateway)) => (registered.service.clone(), gateway.service),
            (destination, _) => (destination.to_owned(), destination.to_owned()),
        };
        let tenancy = self.tenancy(&registered, call);
        let bootstrap = Bootstrap {
            envoy: release.or_else(|| Release::parse(&self.version)).unwrap_or_default(),
            credential: fetch_credential(&client, &tenancy, &self.node_name, &proxy_id, call).await,
            drain_seconds: drain_seconds(&call.args, binary.is_some()),
            proxy_id,
            cluster,
            service,
            node_name: self.node_name.clone(),
            tenancy,
            token: Secret::new(token.unwrap_or_default()),
            agent_address,
            agent_tls,
            admin_address,
            admin_log_path: self.admin_log_path().unwrap_or(NO_ADMIN_LOG).to_owned(),
            access_logs: fetch_access_logs(&client, call).await?,
            ready_address,
            prometheus,
            omit_deprecated_tags: self.omit_deprecated_tags,
            config: if self.no_central_config {
                ProxyConfig::default()
            } else {
                ProxyConfig(registered.proxy.config.unwrap_or_default())
            },
            datacenter: registered.datacenter,
        };
        for warning in self.warnings(&bootstrap) {
            call.print_stderr(&format!("Warning: {warning}"));
        }
        Ok((bootstrap, binary))
    }

    fn check_flags(&self, is_gateway: bool, call: &Invocation<'_>) -> Result<(), Failure> {
        let has_id = !self.proxy_id.is_empty();
        let is_sidecar = !self.sidecar_for.is_empty();
        let has_node = !self.node_name.is_empty();
        let problems = [
            (has_node && !has_id, "-node-name requires -proxy-id"),
            (has_node && self.register, "-register cannot be used with -node-name"),
            (
                !has_id && !is_sidecar && !is_gateway,
                "No proxy ID specified. One of -proxy-id, -sidecar-for, or -gateway is required",
            ),
            (is_sidecar && is_gateway, "Only one of -sidecar-for and -gateway can be given"),
            (
                self.register && !is_gateway,
                "-register requires -gateway; register a sidecar with its service",
            ),
            (
                call.args.first().is_some_and(|word| !word.starts_with('-')),
                "Unexpected argument; options for Envoy must follow --",
            ),
        ];
        let problem = problems.into_iter().find(|(applies, _)| *applies);
        problem.map_or(Ok(()), |(_, text)| Err(Failure::new(text)))
    }

    /// Prefers the registration's tenancy, which the agent may have taken from the token.
    fn tenancy(&self, registered: &RegisteredProxy, call: &Invocation<'_>) -> Tenancy {
        let mut tenancy = client::tenancy(&self.http, call.environment);
        for (field, name) in [
            (&mut tenancy.partition, &registered.partition),
            (&mut tenancy.namespace, &registered.namespace),
        ] {
            if !name.is_empty() {
                *field = name.as_str().into();
            }
        }
        tenancy
    }

    fn admin_log_path(&self) -> Option<&str> {
        Some(&*self.admin_log_path).filter(|path| !["", NO_ADMIN_LOG].contains(path))
    }

    fn warnings(&self, bootstrap: &Bootstrap) -> Vec<String> {
        let has_prometheus = bootstrap.config.text("envoy_prometheus_bind_addr") != Ok(None);
        let has_admin_log = self.admin_log_path().is_some();
        let own = [
            (
                !self.version.is_empty() && Release::parse(&self.version).is_none(),
                "-envoy-version has no effect; give a version such as 1.25.11",
            ),
            (
                has_admin_log && bootstrap.access_logs.enabled,
                "-admin-access-log-path has no effect, because proxy-defaults sets AccessLogs",
            ),
            (
                has_admin_log && !bootstrap.access_logs.enabled,
                "-admin-access-log-path is deprecated; set AccessLogs in proxy-defaults",
            ),
            (
                self.listeners.has_prometheus_flags() && !has_prometheus,
                "no Prometheus listener is configured; set envoy_prometheus_bind_addr in the \
                 proxy's config",
            ),
        ];
        let own = own.into_iter().filter(|(applies, _)| *applies).map(|(_, text)| text.to_owned());
        own.chain(bootstrap.config.warnings()).collect()
    }

    fn log(&self, call: &mut Invocation<'_>, line: &str) {
        if self.verbose {
            call.print_stderr(line);
        }
    }
}

async fn warn_if_token_is_needed(client: &Client, call: &mut Invocation<'_>) {
    // The response is 401 if ACLs are disabled, and 200 if the agent has a default token.
    let response = client.get("/v1/acl/token/self").send_ok().await;
    if matches!(response, Err(ClientError::Status { code: 403 | 404, .. })) {
        call.print_stderr(
            "Warning: ACLs are enabled, but Envoy has no token; set CONSUL_HTTP_TOKEN or \
             -token-file to a token with service:write on the service",
        );
    }
}

/// Fetches the proxy's xDS credential. A failure is not fatal, because an Envoy that has an ACL
/// token, or runs on the agent's machine, needs no credential.
async fn fetch_credential(
    client: &Client,
    tenancy: &Tenancy,
    node: &str,
    proxy_id: &str,
    call: &mut Invocation<'_>,
) -> Option<Secret<String>> {
    #[derive(Deserialize)]
    struct Issued {
        #[serde(rename = "Credential")]
        credential: String,
    }
    let request = client.get(&format!("/v1/agent/connect/xds-credential/{proxy_id}"));
    let request = request.override_query("ns", &tenancy.namespace).query_if_set("node", node);
    match request.fetch::<Issued>().await {
        Ok(issued) => Some(Secret::new(issued.credential)),
        // Consul's agents and earlier Proconsul releases do not issue xDS credentials, so continue
        // without one and without a warning.
        Err(ClientError::Status { code: 404, .. }) => None,
        Err(error) => {
            call.print_stderr(&format!(
                "Warning: cannot get an xDS credential, which an Envoy on another machine needs \
                 unless it has an ACL token: {error}"
            ));
            None
        }
    }
}

async fn fetch_access_logs(
    client: &Client,
    call: &mut Invocation<'_>,
) -> Result<AccessLogs, Failure> {
    #[derive(Deserialize)]
    struct ProxyDefaults {
        #[serde(rename = "AccessLogs")]
        access_logs: Option<AccessLogs>,
    }
    match client.get("/v1/config/proxy-defaults/global").fetch::<ProxyDefaults>().await {
        Ok(defaults) => Ok(defaults.access_logs.unwrap_or_default()),
        Err(ClientError::Status { code: 404, .. }) => Ok(AccessLogs::default()),
        // Envoy can start while the servers are unavailable.
        Err(error @ ClientError::Status { .. }) => {
            call.print_stderr(&format!(
                "Warning: cannot read proxy-defaults for the admin API's access log: {error}"
            ));
            Ok(AccessLogs::default())
        }
        Err(error) => Err(error).context("Error reading proxy-defaults"),
    }
}
