//! The probes of each row. A probe holds a copy of its credential, so that it does not depend on
//! the host's agent, proxies or files.

use std::fs;
use std::net::Ipv4Addr;
use std::sync::mpsc::{self, RecvTimeoutError, SyncSender};
use std::time::Duration;

use base64::{Engine, engine::general_purpose::STANDARD};
use product_tests::hosts::Host;
use serde_json::{Value, json};

use super::clients::{self, ConsulRpc, NativeRpc, Outcome, Tls, require};
use super::clusters::{Callee, Clusters, management_token, request, request_as, trust_domain};
use super::table::Access;

const NULL: &Value = &Value::Null;

/// One use of a credential, which can be repeated.
pub(super) struct Probe<'c> {
    pub(super) label: String,
    /// `true` if all attempts use one connection, which a restart ends.
    pub(super) is_open: bool,
    attempt: Box<dyn Fn() -> Outcome + 'c>,
}

impl<'c> Probe<'c> {
    fn new(label: impl Into<String>, attempt: impl Fn() -> Outcome + 'c) -> Self {
        Self { label: label.into(), is_open: false, attempt: Box::new(attempt) }
    }

    /// Repeats `exchange` on a thread, so that no idle timeout ends the connection.
    fn open(
        label: impl Into<String>,
        mut exchange: impl FnMut() -> Outcome + Send + 'static,
    ) -> Self {
        let (attempts, receiver) = mpsc::sync_channel::<SyncSender<()>>(0);
        std::thread::spawn(move || {
            loop {
                let attempt = receiver.recv_timeout(Duration::from_secs(2));
                if matches!(attempt, Err(RecvTimeoutError::Disconnected)) || exchange().is_err() {
                    break;
                }
                if let Ok(success) = attempt {
                    _ = success.send(());
                }
            }
        });
        let probe = Self::new(label, move || {
            let (success, outcome) = mpsc::sync_channel(1);
            let is_open = attempts.send(success).is_ok() && outcome.recv().is_ok();
            require(is_open, "the connection is closed, or its request was refused")
        });
        Self { is_open: true, ..probe }
    }

    pub(super) fn attempt(&self) -> Outcome {
        (self.attempt)().map_err(|error| format!("{}: {error}", self.label).into())
    }
}

/// The host whose credentials are copied, and from which they are used.
#[derive(Clone, Copy)]
pub(super) struct Holder<'c> {
    pub(super) clusters: &'c Clusters,
    pub(super) host: &'c Host,
}

impl<'c> Holder<'c> {
    /// Copies the current credential of a row, and returns its probes if each has succeeded.
    pub(super) fn working_probes(self, access: Access) -> Outcome<Vec<Probe<'c>>> {
        let probes = self.probes(access)?;
        assert!(!probes.is_empty(), "{access:?} has no probe");
        probes.iter().try_for_each(Probe::attempt)?;
        Ok(probes)
    }

    fn probes(self, access: Access) -> Outcome<Vec<Probe<'c>>> {
        let Clusters { east, west, spare, callees, peer_callees, .. } = self.clusters;
        let own_leaf = || leaf(self.host, &self.token("Service web")?);
        Ok(match access {
            Access::AgentToken => self.agent_token()?,
            Access::DnsToken => self.dns_token()?,
            Access::ServiceToken => self.service_token()?,
            Access::GatewayToken => self.gateway_token()?,
            Access::ManualToken => self.requests(&self.manual_token()?)?,
            Access::ManualCertificate => {
                self.new_calls(callees, &leaf(self.host, &self.manual_token()?)?, "")
            }
            Access::NewCall => self.new_calls(callees, &own_leaf()?, ""),
            Access::OpenHttp => self.open_calls(callees, true, &own_leaf()?)?,
            Access::OpenTcp => self.open_calls(callees, false, &own_leaf()?)?,
            Access::NewPeerCall => self.new_calls(peer_callees, &own_leaf()?, ""),
            Access::OpenPeerHttp => self.open_calls(peer_callees, true, &own_leaf()?)?,
            Access::OpenPeerTcp => self.open_calls(peer_callees, false, &own_leaf()?)?,
            Access::GatewayCertificate => self.forwarded_calls()?,
            Access::NewRpc => self.new_rpc()?,
            Access::OpenRpc => self.open_rpc()?,
            Access::ServerCertificate => self.raft()?,
            Access::ServerData => self.requests(&management_token(east))?,
            Access::GossipKey => self.gossip()?,
            Access::JoinToken => {
                let token = fs::read_to_string(self.host.home.join("join.token"))?;
                vec![Probe::new("join", move || {
                    let output = spare.run(&format!("consul cluster join -dry-run {token}"));
                    require(output.code == Some(0), &output.text())
                })]
            }
            Access::Discovery => vec![
                Probe::new("DNS", move || clients::resolve(east, "web", self.host.address)),
                self.listing(east, "/v1/catalog/service/web"),
                self.listing(east, "/v1/catalog/connect/web"),
            ],
            Access::PeerDiscovery => vec![self.listing(west, "/v1/catalog/service/web?peer=east")],
            Access::OpenCallee => self.open_callees()?,
            Access::SharedCaCertificate => {
                let direct: Vec<Callee> =
                    callees.iter().filter(|it| !it.is_http).cloned().collect();
                self.new_calls(&direct, &leaf(west, &management_token(west))?, "")
            }
            Access::SharedCaKey => {
                self.new_calls(callees, &leaf(spare, &management_token(spare))?, "")
            }
        })
    }

    /// Returns the secret of the host's newest token for a purpose.
    fn token(self, purpose: &str) -> Outcome<String> {
        let tokens = request(&self.clusters.east, "GET", "/v1/acl/tokens", NULL)?;
        let description = format!("{purpose} on node {}", self.host.name);
        let tokens = tokens.as_array().into_iter().flatten();
        let own = tokens.filter(|token| token["Description"] == description.as_str());
        let newest = own.max_by_key(|token| token["CreateIndex"].as_u64());
        let secret = newest.and_then(|token| token["SecretID"].as_str());
        Ok(secret.ok_or_else(|| format!("no token is called {description:?}"))?.to_owned())
    }

    fn manual_token(self) -> Outcome<String> {
        let token = json!({
            "Description": format!("Manual on node {}", self.host.name),
            "ServiceIdentities": [{"ServiceName": "web"}],
        });
        request(&self.clusters.east, "PUT", "/v1/acl/token", &token)?;
        self.token("Manual")
    }

    fn bystander(self) -> Self {
        Self { host: &self.clusters.bystander, ..self }
    }

    fn request_agent_certificate(self, token: &str) -> Outcome<String> {
        let east = &self.clusters.east;
        let domain = trust_domain(east)?;
        let uri = format!("spiffe://{domain}/agent/client/dc/east/id/{}", self.host.name);
        ConsulRpc::enroll(self.host, east)?.sign("AutoEncrypt.Sign", token, &uri)
    }

    /// An agent keeps its certificate only in memory, so this obtains another in the same way.
    fn agent_certificate(self) -> Outcome<String> {
        self.request_agent_certificate(&self.token("Agent")?)
    }

    /// Connects with the bystander's certificate, so that only the token of a call counts.
    fn rpc_as_bystander(self) -> Outcome<impl Fn() -> Outcome<ConsulRpc> + 'c> {
        let certificate = self.bystander().agent_certificate()?;
        let Clusters { east, bystander, .. } = self.clusters;
        Ok(move || ConsulRpc::connect(bystander, east, &certificate))
    }

    /// Uses a token over HTTP and Consul's RPC. A client agent passes it on over the native RPC.
    fn requests(self, token: &str) -> Outcome<Vec<Probe<'c>>> {
        let mut probes = Vec::new();
        for agent in self.clusters.servers().chain([&self.clusters.bystander]) {
            let token = token.to_owned();
            probes.push(Probe::new(format!("HTTP at {}", agent.name), move || {
                request_as(agent, &token, "GET", "/v1/catalog/nodes", NULL).map(drop)
            }));
        }
        let connect = self.rpc_as_bystander()?;
        let body = json!({"Token": token});
        probes.push(Probe::new("Consul's RPC", move || {
            connect()?.call("Catalog.ListNodes", &body).map(drop)
        }));
        Ok(probes)
    }

    fn agent_token(self) -> Outcome<Vec<Probe<'c>>> {
        let token = self.token("Agent")?;
        let mut probes = self.requests(&token)?;
        probes.push(Probe::new("a certificate request", move || {
            self.request_agent_certificate(&token).map(drop)
        }));
        Ok(probes)
    }

    fn dns_token(self) -> Outcome<Vec<Probe<'c>>> {
        let Clusters { east, bystander, .. } = self.clusters;
        let token = self.token("DNS")?;
        let mut probes = self.requests(&token)?;
        probes.push(Probe::new("DNS", move || {
            let body = json!({"Token": token});
            request_as(bystander, &management_token(east), "PUT", "/v1/agent/token/dns", &body)?;
            clients::resolve(bystander, "consul", east.address)
        }));
        Ok(probes)
    }

    fn service_token(self) -> Outcome<Vec<Probe<'c>>> {
        let Clusters { east, bystander, .. } = self.clusters;
        let token = self.token("Service web")?;
        let mut probes = self.requests(&token)?;
        let copy = token.clone();
        probes.push(Probe::new("a certificate request", move || leaf(bystander, &copy).map(drop)));
        probes.push(Probe::new("xDS", move || {
            // Register the proxy only briefly, because a removal would wait for it.
            let proxy = json!({
                "Kind": "connect-proxy", "Name": "web-sidecar-proxy", "ID": "copy", "Port": 21_999,
                "Proxy": {"DestinationServiceName": "web", "LocalServicePort": 9_001},
                "Check": {"TTL": "1h"},
            });
            request(east, "PUT", "/v1/agent/service/register", &proxy)?;
            let outcome = clients::discover_clusters(east, "copy", &token);
            request(east, "PUT", "/v1/agent/service/deregister/copy", NULL)?;
            outcome
        }));
        Ok(probes)
    }

    fn gateway_token(self) -> Outcome<Vec<Probe<'c>>> {
        let token = self.token("Mesh gateway")?;
        let mut probes = self.requests(&token)?;
        let connect = self.rpc_as_bystander()?;
        let uri = self.gateway_uri()?;
        probes.push(Probe::new("a certificate request", move || {
            connect()?.sign("ConnectCA.Sign", &token, &uri).map(drop)
        }));
        Ok(probes)
    }

    fn gateway_uri(self) -> Outcome<String> {
        Ok(format!("spiffe://{}/gateway/mesh/dc/east", trust_domain(&self.clusters.east)?))
    }

    /// Calls the HTTP services as a gateway does for the `web` of the peer.
    fn forwarded_calls(self) -> Outcome<Vec<Probe<'c>>> {
        let uri = self.gateway_uri()?;
        let token = self.token("Mesh gateway")?;
        let connect = self.rpc_as_bystander()?;
        let pem = connect()?.sign("ConnectCA.Sign", &token, &uri)?;
        let header = format!(
            "x-forwarded-client-cert: By={uri};Hash=0;Cert=\"\";Chain=\"\";Subject=\"\";\
             URI=spiffe://{}/ns/default/dc/west/svc/web\r\n",
            trust_domain(&self.clusters.west)?
        );
        let callees = self.clusters.callees.iter().filter(|callee| callee.is_http);
        Ok(self.new_calls(&callees.cloned().collect::<Vec<_>>(), &pem, &header))
    }

    fn dial(self, callee: &Callee, pem: &str) -> Outcome<Tls> {
        let socket = clients::connect(self.host, callee.address, callee.port)?;
        clients::start_tls(socket, &callee.server_name, pem)
    }

    fn new_calls(self, callees: &[Callee], pem: &str, headers: &str) -> Vec<Probe<'c>> {
        let mut probes = Vec::new();
        for callee in callees.iter().cloned() {
            let pem = pem.to_owned();
            let headers = headers.to_owned();
            probes.push(Probe::new(callee.label.clone(), move || {
                clients::get(&mut self.dial(&callee, &pem)?, &headers).map(drop)
            }));
        }
        probes
    }

    fn open_calls(self, callees: &[Callee], is_http: bool, pem: &str) -> Outcome<Vec<Probe<'c>>> {
        let mut probes = Vec::new();
        for callee in callees.iter().filter(|callee| callee.is_http == is_http) {
            let mut stream = self.dial(callee, pem)?;
            probes
                .push(Probe::open(&callee.label, move || clients::get(&mut stream, "").map(drop)));
        }
        Ok(probes)
    }

    /// Opens a connection through each kind of proxy to this host's instance of `web`.
    fn open_callees(self) -> Outcome<Vec<Probe<'c>>> {
        let mut probes = Vec::new();
        for (kind, port) in &self.clusters.upstreams {
            let mut found = (0..10).filter_map(|_| {
                let mut stream =
                    clients::connect(&self.clusters.east, Ipv4Addr::LOCALHOST, *port).ok()?;
                (clients::get(&mut stream, "").ok()? == self.host.name).then_some(stream)
            });
            let mut stream = found.next().ok_or("no call has reached the host")?;
            probes.push(Probe::open(*kind, move || clients::get(&mut stream, "").map(drop)));
        }
        Ok(probes)
    }

    fn new_rpc(self) -> Outcome<Vec<Probe<'c>>> {
        let pem = self.agent_certificate()?;
        let mut probes = Vec::new();
        for server in self.clusters.servers() {
            let copy = pem.clone();
            probes.push(Probe::new(format!("Consul's RPC at {}", server.name), move || {
                ConsulRpc::connect(self.host, server, &copy)?.ping()
            }));
            let copy = pem.clone();
            probes.push(Probe::new(format!("native RPC at {}", server.name), move || {
                NativeRpc::connect(self.host, server, &copy, false)?.ping()
            }));
        }
        Ok(probes)
    }

    fn open_rpc(self) -> Outcome<Vec<Probe<'c>>> {
        let pem = self.agent_certificate()?;
        let mut consul = ConsulRpc::connect(self.host, &self.clusters.east, &pem)?;
        let mut native = NativeRpc::connect(self.host, &self.clusters.east, &pem, false)?;
        Ok(vec![
            Probe::open("Consul's RPC", move || consul.ping()),
            Probe::open("native RPC", move || native.ping()),
        ])
    }

    /// Connects in the role of a server. The first server stands in for a client agent.
    fn raft(self) -> Outcome<Vec<Probe<'c>>> {
        let file = |host: &Host| host.data_dir().join("agent-tls/server.pem");
        let host = if file(self.host).exists() { self.host } else { &self.clusters.east };
        let pem = fs::read_to_string(file(host))?;
        let probe = |server: &'c Host| {
            let pem = pem.clone();
            Probe::new(&server.name, move || NativeRpc::connect(host, server, &pem, true)?.ping())
        };
        Ok(self.clusters.servers().map(probe).collect())
    }

    fn gossip(self) -> Outcome<Vec<Probe<'c>>> {
        let keys = fs::read_to_string(self.host.data_dir().join("serf/local.keyring"))?;
        let keys: Vec<String> = serde_json::from_str(&keys)?;
        let key = STANDARD.decode(&keys[0])?;
        let probe = |member: &'c Host| {
            let key = key.clone();
            Probe::new(&member.name, move || clients::ping_gossip(self.host, member, &key))
        };
        Ok(self.clusters.servers().chain([&self.clusters.bystander]).map(probe).collect())
    }

    fn listing(self, server: &'c Host, path: &'static str) -> Probe<'c> {
        Probe::new(path, move || {
            let rows = request(server, "GET", path, NULL)?;
            let mut rows = rows.as_array().into_iter().flatten();
            require(rows.any(|row| row["Node"] == self.host.name.as_str()), "it is not listed")
        })
    }
}

/// Returns the certificate and key of `web` that an agent gives to a token.
fn leaf(agent: &Host, token: &str) -> Outcome<String> {
    let leaf = request_as(agent, token, "GET", "/v1/agent/connect/ca/leaf/web", NULL)?;
    Ok(["CertPEM", "PrivateKeyPEM"].map(|field| leaf[field].as_str().unwrap()).join("\n"))
}
