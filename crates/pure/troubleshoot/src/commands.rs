//! The commands that a diagnosis prints, with their quoting, tenancy and credential.
//!
//! A command states even the default partition and namespace, because the agent, the token or the
//! environment where it is pasted may select others. A test in `cli` parses every variant.

use std::fmt;

use model::{FullName, Timestamp, tenancy::DEFAULT};
use syntax::shell::{quote_arguments, quoted};

pub use model::peering::Credential;

/// The tenancy that a command selects. `None` omits the flag, and an empty name is the default.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Scope<'a> {
    pub partition: Option<&'a str>,
    pub namespace: Option<&'a str>,
}

impl<'a> Scope<'a> {
    pub const NONE: Self = Self { partition: None, namespace: None };

    pub const fn new(partition: &'a str, namespace: &'a str) -> Self {
        Self { partition: Some(partition), namespace: Some(namespace) }
    }

    pub const fn partition(partition: &'a str) -> Self {
        Self { partition: Some(partition), namespace: None }
    }

    /// Omits the defaults, for a peer that may run Consul CE, which has no tenancy to select.
    #[must_use]
    pub fn without_defaults(self) -> Self {
        let [partition, namespace] = [self.partition, self.namespace]
            .map(|name| name.filter(|name| !matches!(*name, "" | DEFAULT)));
        Self { partition, namespace }
    }

    fn format(self, prefixes: [&str; 2], suffix: &str) -> String {
        let parts = prefixes.into_iter().zip([self.partition, self.namespace]);
        parts
            .filter_map(|(prefix, name)| Some([prefix, &or_default(name?), suffix].concat()))
            .collect()
    }

    fn joined(self) -> String {
        self.format([" -partition=", " -namespace="], "")
    }

    /// Formats the scope for a command that has no such flags.
    fn variables(self) -> String {
        self.format(["CONSUL_PARTITION=", "CONSUL_NAMESPACE="], " ")
    }
}

/// Formats the flags, each after a space.
impl fmt::Display for Scope<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.format([" -partition ", " -namespace "], ""))
    }
}

/// A shell command line. Fields are unquoted, and `Display` quotes them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Command<'a> {
    Doctor,
    Members,
    Monitor,
    Proxies,
    Services(Scope<'a>),
    CriticalChecks(Scope<'a>),
    /// An omitted part of a name is the default. An empty `node` selects all of the source's.
    Trace {
        source: FullName<'a>,
        destination: FullName<'a>,
        dns: bool,
        node: &'a str,
        /// Empty for all of the ports that the source calls.
        port: &'a str,
    },
    TestPort {
        host: &'a str,
        port: &'a str,
    },
    /// An empty `name` is omitted; a quota then applies to all peers together.
    Peering {
        verb: PeeringVerb,
        scope: Scope<'a>,
        name: &'a str,
    },
    /// Adds `service`, as `[NAMESPACE/]NAME`, to the peer's own allow-list.
    AddImport {
        scope: Scope<'a>,
        peer: &'a str,
        service: &'a str,
    },
    ExportToPeer {
        scope: Scope<'a>,
        service: &'a str,
        peer: &'a str,
    },
    ExportToPartition {
        scope: Scope<'a>,
        service: &'a str,
        consumer: &'a str,
    },
    Allow {
        source: FullName<'a>,
        destination: FullName<'a>,
    },
    ListConfig {
        scope: Scope<'a>,
        kind: &'a str,
    },
    ReadConfig {
        scope: Scope<'a>,
        kind: &'a str,
        name: &'a str,
    },
    ConfigHistory {
        scope: Scope<'a>,
        kind: &'a str,
        name: &'a str,
    },
    /// Writes the entry's previous version.
    RollBackConfig {
        scope: Scope<'a>,
        kind: &'a str,
        name: &'a str,
    },
    /// Writes the entry only if it still has `index`, which is 0 for a new one.
    WriteConfig {
        scope: Scope<'a>,
        json: &'a str,
        index: u64,
    },
    /// Saves the exports in the file that [`Self::WriteExports`] reads.
    SaveExports(Scope<'a>),
    WriteExports(Scope<'a>),
    /// Shows the policy instead if it exists, as it does after the repair of another gateway.
    CreatePolicy {
        scope: Scope<'a>,
        name: &'a str,
        rules: &'a str,
    },
    /// An empty `policy` is omitted.
    CreateToken {
        scope: Scope<'a>,
        services: &'a [&'a str],
        policy: &'a str,
    },
    DeleteToken {
        scope: Scope<'a>,
        accessor: &'a str,
    },
    SetDnsToken(Scope<'a>),
    SetAgentToken {
        scope: Scope<'a>,
        node: &'a str,
        datacenter: &'a str,
    },
    EndNodeMaintenance,
    EndServiceMaintenance {
        namespace: &'a str,
        id: &'a str,
    },
    /// `gateway` is a kind such as `mesh`, or empty for a sidecar.
    StartProxy {
        scope: Scope<'a>,
        id: &'a str,
        gateway: &'a str,
        is_envoy: bool,
    },
    ForceLeave {
        scope: Scope<'a>,
        node: &'a str,
    },
    RemoveHost {
        scope: Scope<'a>,
        node: &'a str,
        force: bool,
    },
    RevokeJoinToken {
        scope: Scope<'a>,
        id: &'a str,
    },
    ApproveServer {
        address: &'a str,
    },
}

/// A subcommand of `consul peering`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PeeringVerb {
    List,
    Doctor,
    Retry,
    Resume,
    Delete,
    /// Incomplete without the flag of a term, so it is only for prose.
    SetTerms,
    EndAt(Timestamp),
    GenerateToken,
    /// Generates a token into the file that [`Self::Establish`] reads.
    SaveToken,
    Establish,
    MaxInstances(u64),
    MaxBytes(u64),
    MaxBytesPerSecond(u64),
}

impl<'a> Command<'a> {
    /// Traces a call through the mesh, from all of the source's nodes.
    pub const fn trace(source: FullName<'a>, destination: FullName<'a>) -> Self {
        Self::trace_port(source, destination, "")
    }

    pub const fn trace_port(
        source: FullName<'a>,
        destination: FullName<'a>,
        port: &'a str,
    ) -> Self {
        Self::Trace { source, destination, dns: false, node: "", port }
    }

    pub const fn credential(&self) -> Credential {
        match self {
            Self::Doctor
            | Self::TestPort { .. }
            | Self::Peering { verb: PeeringVerb::Doctor, .. } => Credential::AnyHost,
            Self::EndNodeMaintenance
            | Self::EndServiceMaintenance { .. }
            | Self::StartProxy { .. } => Credential::Host,
            Self::Trace { node, .. } if !node.is_empty() => Credential::Host,
            Self::SetDnsToken(_) | Self::SetAgentToken { .. } => Credential::OperatorOnHost,
            _ => Credential::Operator,
        }
    }
}

impl fmt::Display for Command<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let arguments = match *self {
            Self::Doctor => "doctor".to_owned(),
            Self::Members => "members".to_owned(),
            Self::Monitor => "monitor -log-level=debug".to_owned(),
            Self::Proxies => "troubleshoot proxies".to_owned(),
            Self::Services(scope) => format!("catalog services{scope}"),
            Self::CriticalChecks(scope) => {
                f.write_str(&scope.variables())?;
                "watch -type checks -state critical".to_owned()
            }
            Self::Trace { source, destination, dns, node, port } => {
                let (dns, node) = (if dns { " -dns" } else { "" }, optional("node=", node));
                let port = optional("port=", port);
                format!(
                    "troubleshoot call{dns}{node}{port} {}",
                    pair_arguments(source, destination)
                )
            }
            Self::TestPort { host, port } => {
                return write!(f, "nc -vz -w 5 {}", quote_arguments(&[host, port]));
            }
            Self::Peering { verb, scope, name } => peering_arguments(verb, scope, name),
            Self::AddImport { scope, peer, service } => {
                let terms = peering_arguments(PeeringVerb::SetTerms, scope, peer);
                format!("{terms} -import-add {}", quoted(service))
            }
            Self::ExportToPeer { scope, service, peer } => {
                let [service, peer] = [service, peer].map(quoted);
                format!("services export{scope} -name {service} -consumer-peers {peer}")
            }
            Self::ExportToPartition { scope, service, consumer } => {
                let (scope, [service, consumer]) =
                    (scope.joined(), [service, consumer].map(quoted));
                format!("services export{scope} -name={service} -consumer-partitions={consumer}")
            }
            Self::Allow { source, destination } => {
                format!("intention create -replace {}", pair_arguments(source, destination))
            }
            Self::ListConfig { scope, kind } => {
                format!("config list -kind {}{scope}", quoted(kind))
            }
            Self::ReadConfig { scope, kind, name } => {
                format!("config read{scope} -kind {} -name {}", quoted(kind), quoted(name))
            }
            Self::ConfigHistory { scope, kind, name } => {
                format!("config history -kind {} -name {}{scope}", quoted(kind), quoted(name))
            }
            Self::RollBackConfig { scope, kind, name } => {
                format!("config rollback -kind {} -name {}{scope}", quoted(kind), quoted(name))
            }
            Self::WriteConfig { scope, json, index } => {
                write!(f, "printf %s {} | ", quoted(json))?;
                format!("config write{} -cas -modify-index={index} -", scope.joined())
            }
            Self::SaveExports(scope) => {
                let name = or_default(scope.partition.unwrap_or_default());
                format!("config read{scope} -kind exported-services -name {name} > exports.json")
            }
            Self::WriteExports(scope) => format!("config write{scope} exports.json"),
            Self::CreatePolicy { scope, name, rules } => {
                let [name, rules] = [name, rules].map(quoted);
                let policy = format!("{} -name={name}", scope.joined());
                format!(
                    "acl policy create{policy} -rules={rules} || consul acl policy read{policy}"
                )
            }
            Self::CreateToken { scope, services, policy } => {
                let identities = services.iter().map(|it| optional("service-identity=", it));
                let flags: String = identities.chain([optional("policy-name=", policy)]).collect();
                format!("acl token create{}{flags}", scope.joined())
            }
            Self::DeleteToken { scope, accessor } => {
                format!("acl token delete{} -accessor-id {}", scope.joined(), quoted(accessor))
            }
            Self::SetDnsToken(scope) => {
                let flags = "-description=DNS -namespace=default -templated-policy=builtin/dns";
                return f.write_str(&set_agent_token("dns", flags, scope));
            }
            Self::SetAgentToken { scope, node, datacenter } => {
                let identity = quoted(&format!("{node}:{datacenter}"));
                let flags = format!("-description=Agent -node-identity={identity}");
                return f.write_str(&set_agent_token("agent", &flags, scope));
            }
            Self::EndNodeMaintenance => "maint -disable".to_owned(),
            Self::EndServiceMaintenance { namespace, id } => {
                f.write_str(&Scope { partition: None, namespace: Some(namespace) }.variables())?;
                format!("maint -disable -service {}", quoted(id))
            }
            Self::StartProxy { scope, id, gateway, is_envoy } => {
                let program = if is_envoy { "envoy" } else { "proxy" };
                let gateway = optional("gateway ", gateway);
                format!("connect {program}{gateway} -proxy-id {}{}", quoted(id), scope.joined())
            }
            Self::ForceLeave { scope, node } => {
                format!("force-leave{} {}", scope.joined(), quote_arguments(&[node]))
            }
            Self::RemoveHost { scope, node, force } => {
                let force = if force { " -force" } else { "" };
                format!("cluster remove{force}{scope} {}", quote_arguments(&[node]))
            }
            Self::RevokeJoinToken { scope, id } => {
                format!("cluster token revoke{scope} {}", quote_arguments(&[id]))
            }
            Self::ApproveServer { address } => {
                format!("operator raft approve-peer -address={}", quoted(address))
            }
        };
        write!(f, "consul {arguments}")
    }
}

fn peering_arguments(verb: PeeringVerb, scope: Scope<'_>, name: &str) -> String {
    let total = if name.is_empty() { " -total" } else { "" };
    let size = |flag: &str, bytes: u64| format!("{total} -{flag} {}MiB", bytes.div_ceil(1 << 20));
    let (verb, rest) = match verb {
        PeeringVerb::List => ("list", String::new()),
        PeeringVerb::Doctor => ("doctor", String::new()),
        PeeringVerb::Retry => ("retry", String::new()),
        PeeringVerb::Resume => ("resume", String::new()),
        PeeringVerb::Delete => ("delete", String::new()),
        PeeringVerb::SetTerms => ("terms set", String::new()),
        PeeringVerb::EndAt(end) => ("terms set", format!(" -ends {end}")),
        PeeringVerb::GenerateToken => ("generate-token", String::new()),
        PeeringVerb::SaveToken => ("generate-token", " > token".to_owned()),
        PeeringVerb::Establish => ("establish", " -peering-token @token".to_owned()),
        PeeringVerb::MaxInstances(count) => {
            ("quota set", format!("{total} -max-instances {count}"))
        }
        PeeringVerb::MaxBytes(bytes) => ("quota set", size("max-bytes", bytes)),
        PeeringVerb::MaxBytesPerSecond(bytes) => ("quota set", size("max-bytes-per-second", bytes)),
    };
    format!("peering {verb}{scope}{}{rest}", optional("name ", name))
}

/// Returns a command that creates a token with `flags`, and sets it as the agent token `kind`.
///
/// The secret appears in no program's command line. The command stops if the creation fails,
/// because empty input would clear the agent's token.
fn set_agent_token(kind: &str, flags: &str, scope: Scope<'_>) -> String {
    let scope = scope.joined();
    format!(
        "(token=$(consul acl token create {flags}{scope}) && printf '%s\\n' \"$token\" \
         | awk '$1 == \"SecretID:\" {{ print $2 }}' | consul acl set-agent-token {kind} -)"
    )
}

/// Formats a flag, which ends with its separator, unless `value` is empty.
fn optional(flag: &str, value: &str) -> String {
    if value.is_empty() { String::new() } else { format!(" -{flag}{}", quoted(value)) }
}

fn or_default(name: &str) -> String {
    quoted(if name.is_empty() { DEFAULT } else { name })
}

/// Formats ` -FLAG VALUE`. An empty `value` is the default, as in a response. A `flag` that ends
/// with `=` is joined to its value.
pub fn tenancy_flag(flag: &str, value: &str) -> String {
    let gap = if flag.ends_with('=') { "" } else { " " };
    format!(" -{flag}{gap}{}", or_default(value))
}

/// Formats the flags that select a partition and a namespace, each after a space.
pub fn tenancy_flags(partition: &str, namespace: &str) -> String {
    Scope::new(partition, namespace).joined()
}

/// Formats a source and a destination as arguments. An omitted part is the default.
fn pair_arguments(source: FullName<'_>, destination: FullName<'_>) -> String {
    let [source, destination] =
        [source, destination].map(|name| name.or_tenancy(DEFAULT, DEFAULT).to_string());
    quote_arguments(&[&source, &destination])
}
