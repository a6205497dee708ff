//! The upstreams of `connect run` and `install`.

use std::collections::BTreeSet;
use std::net::IpAddr;

use mesh::BindAddress;
use model::mesh::port;
use model::{FullName, Tenancy};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use syntax::strconv::quote;

use super::application_ports::ApplicationPorts;
use crate::client::Client;
use crate::commands::connect::named_ports;
use crate::commands::connect::proxy::from_flags::{parse_upstream, split_port_name};
use crate::output::terminal::escape_line;
use crate::report::{Failure, ResultExt};

pub(super) const LOOPBACK: &str = "127.0.0.1";

/// The fields of an upstream that `-upstream` sets.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(super) struct Upstream {
    pub(super) destination_name: String,
    pub(super) destination_peer: String,
    /// Empty for the caller's, like the namespace.
    #[serde(skip_serializing_if = "String::is_empty")]
    destination_partition: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub(super) destination_namespace: String,
    /// Name of a port of the destination, in lowercase. Empty for its default port.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub(super) destination_port: String,
    destination_type: String,
    local_bind_address: String,
    pub(super) local_bind_port: u16,
}

impl Upstream {
    /// Parses `-upstream`. [`check_ports`] validates the port's name, because its error lists the
    /// destination's ports.
    pub(super) fn parse(input: &str) -> Result<Self, Failure> {
        // `SERVICE:ADDRESS:PORT` has as many fields as `SERVICE:PORT:NAME`, and takes precedence.
        let unnamed = Self::parse_unnamed(input);
        let Some((rest, port)) = split_port_name(input).filter(|_| unnamed.is_err()) else {
            return unnamed;
        };
        let upstream = Self::parse_unnamed(rest)?;
        if !upstream.is_service() {
            return Err(Failure::new(format!(
                "Invalid -upstream {}: a prepared query has no named ports; name the service",
                escape_line(input)
            )));
        }
        Ok(Self { destination_port: port.to_ascii_lowercase(), ..upstream })
    }

    fn parse_unnamed(input: &str) -> Result<Self, Failure> {
        let omitted = Tenancy { partition: "".into(), namespace: "".into() };
        let spec = parse_upstream(input, &omitted).context("Invalid -upstream")?;
        let is_loopback = |host: &str| host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback());
        match &spec.listen {
            BindAddress::Tcp(listen) if is_loopback(&listen.address) => Ok(Self {
                destination_name: spec.name.to_string(),
                destination_peer: spec.peer.to_string(),
                destination_partition: spec.tenancy.partition.to_string(),
                destination_namespace: spec.tenancy.namespace.to_string(),
                destination_port: String::new(),
                destination_type: if spec.is_query { "prepared_query" } else { "service" }.into(),
                local_bind_address: listen.address.to_string(),
                local_bind_port: listen.port,
            }),
            _ => Err(Failure::new(format!(
                "Invalid -upstream {input}: the address is not a loopback IP address, so other \
                 hosts could call as this service; give only the port"
            ))),
        }
    }

    /// Reads the upstreams of a registered sidecar.
    pub(super) fn registered(sidecar: &Value) -> serde_json::Result<BTreeSet<Self>> {
        let upstreams = Option::<Vec<Self>>::deserialize(&sidecar["Proxy"]["Upstreams"])?;
        let normalized = upstreams.into_iter().flatten().map(|mut upstream| {
            if upstream.local_bind_address.is_empty() {
                LOOPBACK.clone_into(&mut upstream.local_bind_address);
            }
            upstream.destination_port.make_ascii_lowercase();
            upstream
        });
        Ok(normalized.collect())
    }

    /// Returns the value of `-upstream`, or `None` if the flag cannot express this upstream.
    pub(super) fn flag(&self) -> Option<String> {
        let is_default = self.local_bind_address == LOOPBACK;
        let listen = if is_default { self.local_bind_port.to_string() } else { self.address() };
        let text = format!("{}:{listen}{}", self.destination(), self.port_suffix());
        // A slash in the service's own name would be read as the end of a namespace.
        (!self.destination_name.contains('/') && Self::parse(&text).is_ok()).then_some(text)
    }

    pub(super) fn is_service(&self) -> bool {
        self.destination_type != "prepared_query"
    }

    /// Returns the destination as `consul troubleshoot call` accepts it.
    pub(super) fn destination(&self) -> String {
        if self.is_service() {
            self.full_name().to_string()
        } else {
            format!("{}.query", self.destination_name)
        }
    }

    /// Returns `DESTINATION[:PORTNAME]`, which identifies the upstream among those of a sidecar.
    pub(super) fn label(&self) -> String {
        self.destination() + &self.port_suffix()
    }

    /// Compares with a [label](Self::label), whose port name may be in any case.
    pub(super) fn has_label(&self, label: &str) -> bool {
        let suffix = label.strip_prefix(&self.destination());
        suffix.is_some_and(|suffix| suffix.eq_ignore_ascii_case(&self.port_suffix()))
    }

    fn port_suffix(&self) -> String {
        match self.destination_port.as_str() {
            "" => String::new(),
            port => format!(":{port}"),
        }
    }

    pub(super) fn full_name(&self) -> FullName<'_> {
        FullName {
            peer: &self.destination_peer,
            partition: &self.destination_partition,
            namespace: &self.destination_namespace,
            name: &self.destination_name,
        }
    }

    pub(super) fn address(&self) -> String {
        let address = self.local_bind_address.as_str().into();
        mesh::HostPort { address, port: self.local_bind_port }.to_string()
    }
}

/// Fails if an upstream of the service `caller`, whose ports are `own`, names an invalid or a
/// repeated port, or a new upstream names one that its destination lacks.
///
/// The command also restarts a sidecar, so a `registered` upstream must not fail it, and is left to
/// the trace. So is one whose destination is not visible, which may be installed later.
pub(super) async fn check_ports(
    client: &Client,
    caller: &str,
    own: &ApplicationPorts,
    upstreams: &BTreeSet<Upstream>,
    registered: &BTreeSet<Upstream>,
) -> Result<(), Failure> {
    for upstream in upstreams.iter().filter(|it| !it.destination_port.is_empty()) {
        let label = upstream.label();
        let is_repeated = upstreams.iter().filter(|it| it.has_label(&label)).count() > 1;
        if !is_repeated && registered.iter().any(|it| it.has_label(&label)) {
            continue;
        }
        let mut listed = named_ports::fetch(client, upstream.full_name()).await;
        if let Some(listed) = listed.as_mut().filter(|_| upstream.destination() == caller) {
            listed.extend(own.named().iter().map(|port| port.name.to_string()));
        }
        check_port(upstream, is_repeated, listed.as_ref())?;
    }
    Ok(())
}

/// `listed` has the destination's ports, if it is visible.
fn check_port(
    upstream: &Upstream,
    is_repeated: bool,
    listed: Option<&BTreeSet<String>>,
) -> Result<(), Failure> {
    let name = &upstream.destination_port;
    let problem = if let Some(problem) = port::name_problem(name) {
        problem
    } else if is_repeated {
        format!("the port name {} is repeated; use each name once", quote(name))
    } else if listed.is_some_and(|listed| !listed.contains(name)) {
        format!("unknown port name {}; correct or omit it, or add the port first", quote(name))
    } else {
        return Ok(());
    };
    let destination = escape_line(&upstream.destination());
    let ports = match listed {
        None => format!("the ports of {destination} are not visible"),
        Some(listed) if listed.is_empty() => format!("{destination} has no named ports"),
        Some(listed) => format!("ports of {destination}: {}", named_ports::join(listed)),
    };
    Err(Failure::new(format!("Invalid -upstream: {problem} ({ports})")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn last_field_is_a_port_name_only_after_a_local_port() {
        for (input, label, address) in [
            ("api:9100", "api", "127.0.0.1:9100"),
            ("api::9100", "api", "127.0.0.1:9100"),
            ("api:127.0.0.2:9100", "api", "127.0.0.2:9100"),
            ("api:[::1]:9100", "api", "[::1]:9100"),
            ("api:9100:GRPC", "api:grpc", "127.0.0.1:9100"),
            ("api:9100:8080", "api:8080", "127.0.0.1:9100"),
            ("peer:9100:grpc", "peer:grpc", "127.0.0.1:9100"),
            ("peer:east/api:[::1]:9100:grpc", "peer:east/api:grpc", "[::1]:9100"),
        ] {
            let upstream = Upstream::parse(input).unwrap();
            assert_eq!((&*upstream.label(), &*upstream.address()), (label, address), "{input}");
            assert_eq!(Upstream::parse(&upstream.flag().unwrap()).unwrap(), upstream, "{input}");
        }
        for input in ["api:grpc", "api:1:", "api:grpc:1", "api:0.0.0.0:1:a", "q.query:1:a"] {
            assert!(Upstream::parse(input).is_err(), "{input}");
        }
    }

    #[test]
    fn wrong_port_name_gets_the_destinations_ports() {
        let check = |input, is_repeated, listed: Option<&[&str]>| {
            let listed = listed.map(|names| names.iter().map(ToString::to_string).collect());
            check_port(&Upstream::parse(input).unwrap(), is_repeated, listed.as_ref())
                .map_err(|failure| failure.to_string())
        };
        let both = Some(&["http", "grpc"][..]);
        assert_eq!(check("api:1:GRPC", false, both), Ok(()));
        assert_eq!(check("api:1:admin", false, None), Ok(()));
        for (input, is_repeated, problem) in [
            ("api:1:admin", false, "unknown port name \"admin\""),
            ("api:1:a\nb", false, "invalid port name \"a\\nb\""),
            ("api:1:grpc", true, "\"grpc\" is repeated"),
        ] {
            let error = check(input, is_repeated, both).unwrap_err();
            assert!(error.contains(problem), "{error}");
            assert!(error.ends_with("(ports of api: grpc, http)"), "{error}");
        }
        assert!(check("api:1:a_b", false, None).is_err());
        assert!(check("api:1:grpc", false, Some(&[])).unwrap_err().contains("no named ports"));
    }
}
