//! The mesh gateway that `-gateway ADDRESS` adds to `cluster init` and `cluster join`.

use std::fmt;
use std::net::IpAddr;
use std::time::Duration;

use config::Interface;
use model::Secret;
use model::join::GATEWAY_SERVICE;
use model::peering::{ANNOUNCED_ADDRESS, OUTBOUND_ONLY};
use model::tenancy::DEFAULT;
use serde_json::{Value, json};
use troubleshoot::report::{Code, Finding};

use super::gateway::{DEFAULT_PORT, GatewayAddress};
use super::readiness;
use crate::client::Client;
use crate::client::flags::ClientFlags;
use crate::commands::dialing_peers::{DialingPeer, lacking};
use crate::commands::live_peers;
use crate::host::{GatewayProxy, Host, Processes};
use crate::outcome::Outcome;
use crate::report::{Failure, ResultExt};
use crate::subcommand::Invocation;

const CONTEXT: &str = "Error registering the mesh gateway";
const HEALTH_TIMEOUT: Duration = Duration::from_secs(10);
const MAX_CAS_ATTEMPTS: usize = 8;
/// Name of the file that records that the gateway's config entries were written. A restart then
/// does not write them again, even if an operator has deleted them.
const CONFIGURED: &str = "configured";
const SET_MODE: &str =
    "Set MeshGateway.Mode to local in proxy-defaults, for every sidecar's calls to peers";
const SET_PEERING: &str = "Set Peering.PeerThroughMeshGateways in the mesh entry, for every peer";

/// The effects of starting a gateway.
#[derive(Default)]
pub(crate) struct Started {
    was_running: bool,
    writes: Vec<&'static str>,
    /// Warnings about what the operator still has to do for calls to pass through the gateway.
    warnings: Vec<String>,
    has_earlier_proxy: bool,
    has_moved: bool,
    was_announced: bool,
}

#[derive(Clone, Debug)]
pub(crate) struct HostGateway {
    /// The address that peers dial, or `None` if the gateway is outbound-only.
    wan: Option<GatewayAddress>,
    /// A further address that dialers learn, so that the gateway can move there.
    announced: Option<GatewayAddress>,
    is_local: bool,
    pub(crate) proxy: GatewayProxy,
}

impl fmt::Display for HostGateway {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.wan {
            Some(wan) => wan.fmt(f),
            None => f.write_str("outbound"),
        }
    }
}

impl HostGateway {
    pub(crate) const FLAG_HELP: &str = "Also run a mesh gateway, which peers reach at this \
        address, as HOST or HOST:PORT. The default port is 8443. Peering and calls to peers then \
        use the gateways. With `outbound`, the gateway accepts no connection from peers, and \
        dials them instead, through the proxy in HTTPS_PROXY if that is set. With `none`, the \
        command no longer starts the gateway. OLD,NEW keeps the gateway at OLD and announces NEW \
        to the peers, after which NEW alone moves it.";
    /// The saved form of `-gateway outbound`. It is no host name, because a record of an earlier
    /// release may name the host `outbound`.
    pub(crate) const OUTBOUND: &str = "outbound only";

    /// Parses the flag. Returns `None` if it is empty or `none`.
    pub(crate) fn parse(flag: &str, interfaces: &[Interface]) -> Result<Option<Self>, Failure> {
        if matches!(flag, "" | "none") {
            return Ok(None);
        }
        let proxy = GatewayProxy::default();
        if flag == Self::OUTBOUND {
            return Ok(Some(Self { wan: None, announced: None, is_local: true, proxy }));
        }
        // An address template may have commas of its own.
        let pair = flag.split_once(',').filter(|_| !flag.contains('{'));
        if pair.is_some() && flag.split(',').any(|it| matches!(it, "outbound" | "none")) {
            return Err(Failure::new(format!("Invalid -gateway {flag:?}; give two addresses")));
        }
        let wan = Self::parse_address(pair.map_or(flag, |(old, _)| old), interfaces)?;
        let announced = pair.map(|(_, new)| Self::parse_address(new, interfaces)).transpose()?;
        Ok(Some(Self { is_local: wan.is_local(interfaces), wan: Some(wan), announced, proxy }))
    }

    fn parse_address(flag: &str, interfaces: &[Interface]) -> Result<GatewayAddress, Failure> {
        let text = if flag.contains([':', '{']) { flag.to_owned() } else { format!("{flag}:") };
        let wan = GatewayAddress::parse(&text, interfaces).context("Invalid -gateway")?;
        let is_valid = match wan.host.parse::<IpAddr>() {
            Ok(ip) => !ip.is_unspecified() && !ip.is_multicast(),
            Err(_) => rustls::pki_types::DnsName::try_from(wan.host.as_str()).is_ok(),
        };
        if !is_valid {
            return Err(Failure::new(format!(
                "Invalid -gateway {flag:?}; give the address at which peers reach this host, such \
                 as 203.0.113.5:8443"
            )));
        }
        Ok(wan)
    }

    /// Returns the effects that [`Self::start`] can have.
    pub(crate) fn plan(host: &Host) -> Result<Started, Failure> {
        let is_new = host.data.subdirectory("gateway").read(CONFIGURED)?.is_none();
        let writes = if is_new { vec![SET_MODE, SET_PEERING] } else { Vec::new() };
        Ok(Started { writes, ..Started::default() })
    }

    pub(crate) fn report(&self, started: Started, outcome: &mut Outcome) {
        let summary = match &self.wan {
            Some(wan) => {
                format!("Run a mesh gateway at {wan}, which every peer must be able to reach")
            }
            None => "Run an outbound-only mesh gateway, which dials its peers".to_owned(),
        };
        outcome.step(!started.was_running || started.has_moved, summary);
        if let Some(address) = &self.announced {
            outcome.step(!started.was_announced, format!("Announce {address} to the peers"));
            outcome.next(
                "Before you move the gateway there, check that every peer has the address",
                format!("consul peering addresses -partition '*' -require '{address}'"),
            );
        }
        for write in started.writes {
            outcome.step(true, write);
        }
        if started.has_earlier_proxy {
            let summary = "The running gateway still has its earlier proxy settings";
            let remedy = "Press Ctrl-C where it runs, and repeat the command.";
            outcome.finding(Finding::new(Code::SetupGateway, summary).fix(remedy));
        }
        for warning in started.warnings {
            outcome.finding(Finding::new(Code::SetupGateway, warning));
        }
    }

    /// Warns if a gateway that the command no longer starts is still registered.
    pub(crate) async fn left_behind(client: &Client) -> Option<Finding> {
        let services: Value = client.get("/v1/agent/services").fetch().await.ok()?;
        services.get(GATEWAY_SERVICE)?;
        let summary = "a mesh gateway is still registered here, but this command does not start it";
        Some(Finding::new(Code::SetupGateway, summary).fix(
            "Peers may depend on it. Add -gateway ADDRESS, or remove it as docs/peering/gateways.md \
             describes.",
        ))
    }

    /// Registers and starts the gateway of the node at `lan`, and routes peerings through it.
    pub(crate) async fn start(
        &self,
        call: &Invocation<'_>,
        host: &Host,
        processes: &mut Processes,
        http: &ClientFlags,
        token: &Secret<String>,
        lan: IpAddr,
    ) -> Result<Started, Failure> {
        // Save the token and the agent's address in the files that `consul-gateway.service` reads.
        let files = host.data.subdirectory("gateway");
        let agent = http.address.as_deref().unwrap_or("127.0.0.1:8500");
        files.replace("token", token.expose())?;
        files.replace("http-addr", agent)?;
        let token_file = files.path().join("token").display().to_string();
        let token = Some(token.expose().clone());
        let client = call.client(&ClientFlags { token, token_file: None, ..http.clone() })?;
        let is_new = files.read(CONFIGURED)?.is_none();
        let was_running = readiness::is_running(&client, GATEWAY_SERVICE).await;
        let mut started = Started { was_running, ..Started::default() };

        self.register(&client, lan, &token_file, &mut started).await?;
        if started.has_moved && !is_new {
            started.warnings.extend(self.warn_of_stranded_peers(&client).await);
        }
        let arguments = [
            &["connect", "proxy", "-gateway=mesh", "-proxy-id", GATEWAY_SERVICE][..],
            &["-token-file", &token_file, "-http-addr", agent],
        ];
        processes.start_gateway(&arguments.concat(), &self.proxy).await?;
        started.has_earlier_proxy = was_running && self.proxy.is_changed && !host.uses_systemd();
        match processes.watch(wait_until_healthy(&client)).await {
            Ok(()) if is_new => {}
            Ok(()) => return Ok(started),
            Err(failure) if is_new => {
                // Deregister a new gateway that never became healthy, or peers would send their
                // calls to it.
                let path = format!("/v1/agent/service/deregister/{GATEWAY_SERVICE}");
                drop(client.put(&path).send().await);
                return Err(failure);
            }
            // Only warn if a gateway from an earlier run is unhealthy, because failing the command
            // would also stop an agent that runs in the foreground.
            Err(failure) => {
                started.warnings.push(failure.to_string());
                return Ok(started);
            }
        }
        started.warnings =
            processes.watch(route_through_gateways(&client, &mut started.writes)).await?;
        let peerings = client.get("/v1/peerings").fetch::<Vec<Value>>().await.ok();
        if let Some(peers) = live_peers::describe(peerings.as_deref()) {
            self.warn_of_new_routes(&peers, &mut started);
        }
        files.replace(CONFIGURED, "")?;
        Ok(started)
    }

    async fn warn_of_stranded_peers(&self, client: &Client) -> Option<String> {
        let address = self.wan.as_ref()?.to_string();
        let names = match DialingPeer::list(client).await {
            Ok(peers) => lacking(&peers, &address)?,
            Err(_) => "the peers, which could not be listed".to_owned(),
        };
        Some(format!(
            "{address} is not yet confirmed by {names}; a peer that stays disconnected in `consul \
             peering addresses` needs the old address back, or a new token from `consul peering \
             generate-token`"
        ))
    }

    fn warn_of_new_routes(&self, peers: &str, started: &mut Started) {
        let condition = match &self.wan {
            Some(wan) => format!("it can reach {wan}"),
            None => "this cluster dials it and it accepts tunnels".to_owned(),
        };
        started.warnings.push(format!(
            "Calls from an existing peer now fail unless {condition}; run `consul peering doctor` \
             in each peer"
        ));
        if started.writes.contains(&SET_MODE) {
            started.warnings.push(format!(
                "Calls to {peers} now leave through this gateway, and fail unless it can reach \
                 that peer; run `consul peering doctor` here"
            ));
        }
    }

    async fn register(
        &self,
        client: &Client,
        lan: IpAddr,
        token_file: &str,
        started: &mut Started,
    ) -> Result<(), Failure> {
        let body = self.definition(lan);
        let services: Value = client.get("/v1/agent/services").fetch().await.context(CONTEXT)?;
        let wan = |service: &Value| {
            let outbound_only = &service["Proxy"]["Config"][OUTBOUND_ONLY];
            (service["TaggedAddresses"]["wan"].clone(), outbound_only.clone())
        };
        let announced = |service: &Value| service["Proxy"]["Config"][ANNOUNCED_ADDRESS].clone();
        let current = services.get(GATEWAY_SERVICE);
        started.has_moved = current.is_none_or(|it| wan(it) != wan(&body));
        started.was_announced = current.is_some_and(|it| announced(it) == announced(&body));
        let address = self.to_string();
        // Register the gateway even if it already has this WAN address, because that gives the
        // agent the current token for syncing the gateway to the catalog.
        if !started.has_moved || current.is_none_or(|it| announced(it) == address) {
            let request = client.put("/v1/agent/service/register").json(&body);
            return request.send_ok().await.map(drop).context(CONTEXT);
        }
        Err(Failure::new(format!(
            "This agent's mesh gateway is registered at another address than {self}, which peers \
             may be using. Announce a new address first, with -gateway OLD,NEW. To move it at \
             once, which cuts off the peers that dial only this gateway, run `consul services \
             deregister -id {GATEWAY_SERVICE} -token-file {token_file}` while the agent runs, and \
             repeat the command"
        )))
    }

    fn definition(&self, lan: IpAddr) -> Value {
        let is_separate =
            self.is_local && self.wan.as_ref().is_some_and(|wan| wan.host.parse() != Ok(lan));
        let port = self.wan.as_ref().map_or(DEFAULT_PORT, |wan| wan.port);
        let lan = GatewayAddress { host: lan.to_string(), port };
        let mut body = json!({
            "Kind": "mesh-gateway", "Name": GATEWAY_SERVICE, "Port": lan.port,
            "TaggedAddresses": {"lan": lan.to_json()},
            "Check": {"Name": "mesh-gateway listening", "TCP": lan.to_string(), "Interval": "1s"},
        });
        match &self.wan {
            Some(wan) => body["TaggedAddresses"]["wan"] = wan.to_json(),
            None => body["Proxy"] = json!({"Config": {OUTBOUND_ONLY: true}}),
        }
        // If the WAN address is another address of this host, give it its own listener, which does
        // not forward to peers. If it is a host name or a translated address, it can lead to any
        // interface, so the gateway listens on all of them.
        if is_separate {
            body["Proxy"] = json!({"Config": {
                "envoy_gateway_no_default_bind": true, "envoy_gateway_bind_tagged_addresses": true,
            }});
        } else if self.is_local {
            body["Address"] = json!(lan.host);
        }
        if let Some(address) = &self.announced {
            body["Proxy"]["Config"][ANNOUNCED_ADDRESS] = json!(address.to_string());
        }
        body
    }
}

async fn wait_until_healthy(client: &Client) -> Result<(), Failure> {
    readiness::wait_until_configured(client, GATEWAY_SERVICE).await?;
    match readiness::critical_check(client, &[GATEWAY_SERVICE], HEALTH_TIMEOUT).await? {
        None => Ok(()),
        Some(check) => Err(Failure::new(format!(
            "The mesh gateway fails the check {:?}: {}; fix this and repeat the command",
            check.name, check.output
        ))),
    }
}

async fn route_through_gateways(
    client: &Client,
    writes: &mut Vec<&'static str>,
) -> Result<Vec<String>, Failure> {
    let mut warnings = Vec::new();
    let local = json!({"Mode": "local"});
    if !set_if_unset(client, ("proxy-defaults", "global"), "MeshGateway", &local, || {
        writes.push(SET_MODE)
    })
    .await?
    {
        warnings.push(
            "Sidecars call peers without this gateway, because proxy-defaults sets another mode; \
             to use it, set MeshGateway.Mode to \"local\" there",
        );
    }
    let token: Value = client.get("/v1/acl/token/self").fetch().await.context(CONTEXT)?;
    let peering = json!({"PeerThroughMeshGateways": true});
    if token["Partition"].as_str().is_some_and(|partition| partition != DEFAULT) {
        warnings.push(
            "This gateway carries only its partition's calls; for the servers to peer through \
             gateways, a host of the default partition needs -gateway too",
        );
    } else if !set_if_unset(client, ("mesh", "mesh"), "Peering", &peering, || {
        writes.push(SET_PEERING)
    })
    .await?
    {
        warnings.push(
            "The servers peer without this gateway, as the mesh config entry specifies; to use \
             it, set Peering.PeerThroughMeshGateways to true there",
        );
    }
    Ok(warnings.into_iter().map(str::to_owned).collect())
}

/// Sets one block of a config entry with compare-and-set. Returns `false`, and changes nothing, if
/// an operator has given the block another value.
async fn set_if_unset(
    client: &Client,
    (kind, name): (&str, &str),
    block: &str,
    value: &Value,
    on_write: impl FnOnce(),
) -> Result<bool, Failure> {
    let context = &format!("Error updating the {kind} config entry");
    for _ in 0..MAX_CAS_ATTEMPTS {
        let response = client.get(&format!("/v1/config/{kind}/{name}")).send_optional().await;
        let mut entry = match response.context(context)? {
            Some(response) => Value::Object(response.json().context(context)?),
            None if kind == "mesh" => json!({"Kind": kind}),
            None => json!({"Kind": kind, "Name": name}),
        };
        // An empty block counts as unset in `proxy-defaults`, where an unset mode reads that way.
        // In the `mesh` entry, an empty `Peering` block is an explicit `false`.
        let current = &entry[block];
        let is_unset = current.is_null() || (kind != "mesh" && *current == json!({}));
        if !is_unset {
            return Ok(current == value);
        }
        entry[block] = value.clone();
        let index = entry["ModifyIndex"].as_u64().unwrap_or(0);
        let request = client.put("/v1/config").query("cas", index.to_string()).json(&entry);
        if request.fetch::<bool>().await.context(context)? {
            on_write();
            return Ok(true);
        }
    }
    Err("other clients keep changing it; repeat the command").context(context)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn warns_of_outgoing_calls_only_if_it_rerouted_them() {
        let gateway = HostGateway::parse("gw.example", &[]).unwrap().unwrap();
        for (write, is_rerouted) in [(SET_MODE, true), (SET_PEERING, false)] {
            let mut started = Started { writes: vec![write], ..Started::default() };
            gateway.warn_of_new_routes("east", &mut started);
            assert_eq!(started.warnings.concat().contains("Calls to east"), is_rerouted);
        }
    }

    #[test]
    fn second_address_is_only_announced() {
        let gateway = HostGateway::parse("old.example:443,new.example", &[]).unwrap().unwrap();
        let body = gateway.definition([10, 0, 0, 1].into());
        assert_eq!(body["TaggedAddresses"]["wan"], json!({"Address": "old.example", "Port": 443}));
        assert_eq!(body["Proxy"]["Config"][ANNOUNCED_ADDRESS], "new.example:8443");
        for flag in ["a,", ",b", "a,b,c", "outbound,b", "a,none"] {
            assert!(HostGateway::parse(flag, &[]).is_err(), "{flag}");
        }
    }

    #[test]
    fn accepts_only_an_address_that_a_peer_can_dial() {
        let parse = |flag| HostGateway::parse(flag, &[]).map(|it| it.unwrap().to_string());
        assert_eq!(parse("gw.example").unwrap(), "gw.example:8443");
        assert_eq!(parse("203.0.113.5:443").unwrap(), "203.0.113.5:443");
        assert_eq!(parse("fd00::5").unwrap(), "[fd00::5]:8443");
        // Only the flag reserves the word, which a saved record may have as a host name.
        assert_eq!(parse("outbound").unwrap(), "outbound:8443");
        assert_eq!(parse(HostGateway::OUTBOUND).unwrap(), "outbound");
        for flag in [":8443", "8443", "0.0.0.0", "10.0.0.256", "https://gw", "gw:0", "-service"] {
            assert!(parse(flag).is_err(), "{flag}");
        }
    }
}
