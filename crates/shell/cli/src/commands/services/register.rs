//! `consul services register`.

use std::collections::BTreeMap;

use serde_json::{Map, Value, json};

use super::definition::{Definition, load_definitions};
use crate::client::flags::{ClientFlags, FlagGroups};
use crate::goflag::FlagSet;
use crate::help::HelpPage;
use crate::report::{Failure, Report, ResultExt};
use crate::subcommand::{Invocation, PositionalArgs, Subcommand};

#[derive(Default)]
pub(crate) struct Register {
    http: ClientFlags,
    kind: String,
    id: String,
    name: String,
    address: String,
    port: i64,
    socket: String,
    tags: Vec<String>,
    meta: BTreeMap<String, String>,
    tagged_addresses: BTreeMap<String, String>,
}

impl Subcommand for Register {
    const PAGE: HelpPage = HelpPage {
        path: "services register",
        synopsis: "Register services on the local agent",
        usage: &["[options] [FILE...]"],
        about: &[
            "Register services with the local agent. You can define a single service with flags, \
             or pass one or more service definition files in the agent's configuration format. \
             If the files define exactly one service, the flag values are merged into its \
             definition. If they define several services, the service flags are ignored.",
            "$ consul services register -name web -port 8080",
            "$ consul services register web.hcl db.json",
        ],
    };
    const ARGUMENTS: PositionalArgs = PositionalArgs::Accepted;

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, FlagGroups::SERVER_TENANCY);
        set.string(&mut self.id, "id", "ID of the service instance. Default: the service name.");
        set.string(&mut self.name, "name", "Name of the service.");
        set.string(
            &mut self.address,
            "address",
            "Address of the service. Default: the node's address.",
        );
        set.int(
            &mut self.port,
            "port",
            "Port that the service listens on. For named ports, use a file with `ports`.",
        );
        set.string(
            &mut self.socket,
            "socket",
            "Path of the Unix socket that the service listens on, instead of an address and port.",
        );
        set.pairs(
            &mut self.meta,
            "meta",
            "Service metadata, in the form key=value. Can be repeated.",
        );
        set.list(&mut self.tags, "tag", "Tag to add to the service. Can be repeated.");
        set.pairs(
            &mut self.tagged_addresses,
            "tagged-address",
            "Tagged address of the service, in the form name=host:port. Can be repeated.",
        );
        set.string(
            &mut self.kind,
            "kind",
            "Kind of the service, such as mesh-gateway. Set this only for proxies and gateways.",
        );
    }

    async fn run(self, call: &mut Invocation<'_>) -> Result<Report, Failure> {
        let tagged = self.parse_tagged_addresses().context("Invalid Tagged Address")?;
        let definitions = match (call.args.is_empty(), self.name.is_empty()) {
            (true, true) => {
                let text = "Service registration requires at least one argument or flags.";
                return Err(Failure::new(text));
            }
            (false, false) => {
                let text = "Service registration requires arguments or -id, not both.";
                return Err(Failure::new(text));
            }
            (true, false) => vec![self.definition_from_flags(&tagged)],
            (false, true) => {
                let mut definitions = load_definitions(call)?;
                if let Some(warning) = self.merge_flags(&mut definitions, &tagged) {
                    call.print_stderr(&warning);
                }
                definitions
            }
        };
        let client = call.client(&self.http)?;
        for definition in definitions {
            let name = definition.name();
            let response = client
                .put("/v1/agent/service/register")
                .json(&definition.body)
                .send_ok()
                .await
                .context(&format!("Error registering service \"{name}\""))?;
            let report = Report::line(format!("Registered service: {name}"));
            call.print(&report.warnings(response.warnings()));
        }
        Ok(Report::silent())
    }
}

/// Error for a `-tagged-address` value that is not `host:port`.
#[derive(Debug, thiserror::Error)]
#[error("invalid address {0:?}; expected host:port")]
struct TaggedAddressError(String);

impl Register {
    fn parse_tagged_addresses(&self) -> Result<Map<String, Value>, TaggedAddressError> {
        let parse = |(name, text): (&String, &String)| {
            let invalid = || TaggedAddressError(text.clone());
            let (host, port) = text.rsplit_once(':').ok_or_else(invalid)?;
            let port: u16 = port.parse().map_err(|_| invalid())?;
            let host = host.trim_start_matches('[').trim_end_matches(']');
            Ok((name.clone(), json!({ "Address": host, "Port": port })))
        };
        self.tagged_addresses.iter().map(parse).collect()
    }

    /// Merges the flags into the service definition if the files define exactly one. Otherwise,
    /// returns a warning if any flags were ignored.
    fn merge_flags(
        &self,
        definitions: &mut [Definition],
        tagged: &Map<String, Value>,
    ) -> Option<String> {
        let mut flags = self.definition_from_flags(tagged).body;
        let flags = flags.as_object_mut().map(std::mem::take).unwrap_or_default();
        let flags: Map<_, _> = flags.into_iter().filter(|(name, _)| name != "Name").collect();
        match definitions {
            _ if flags.is_empty() => None,
            [single] => {
                single.merge(flags);
                None
            }
            several => Some(format!(
                "Warning: the service flags are ignored, because they describe one service and the files define {}; to apply them, register one service at a time",
                several.len()
            )),
        }
    }

    fn definition_from_flags(&self, tagged: &Map<String, Value>) -> Definition {
        let mut body = json!({ "Name": self.name });
        let fields = [
            ("Kind", json!(self.kind)),
            ("ID", json!(self.id)),
            ("Tags", json!(self.tags)),
            ("Address", json!(self.address)),
            ("Port", json!(self.port)),
            ("SocketPath", json!(self.socket)),
            ("Meta", json!(self.meta)),
            ("TaggedAddresses", json!(tagged)),
        ];
        for (name, value) in fields {
            let is_set = match &value {
                Value::String(text) => !text.is_empty(),
                Value::Array(items) => !items.is_empty(),
                Value::Object(object) => !object.is_empty(),
                number => number != &json!(0),
            };
            if is_set {
                body[name] = value;
            }
        }
        Definition { body }
    }
}
