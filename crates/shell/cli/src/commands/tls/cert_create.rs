//! `consul tls cert create`.

use std::net::IpAddr;

use model::Secret;
use pki::AgentCertificate;

use super::pair::Names;
use super::{lifetime, now, require_name};
use crate::environment::Environment;
use crate::goflag::FlagSet;
use crate::help::Page;
use crate::input::reason;
use crate::report::{Doing, Failure, Report};
use crate::verb::{Call, Verb};

/// How many certificates of one name a directory can hold.
const MOST: u32 = 10_000;

const WARNING: &str = "==> WARNING: whoever has the certificate of a server and its key can act as one, and read\n    \
    all that the cluster knows. Keep them on servers only, as safe as the key of the CA.";

pub(crate) struct CertCreate {
    ca: String,
    key: String,
    server: bool,
    client: bool,
    cli: bool,
    node: String,
    days: i64,
    datacenter: String,
    domain: String,
    dns_names: Vec<String>,
    addresses: Vec<String>,
}

impl Default for CertCreate {
    fn default() -> Self {
        Self {
            ca: "#DOMAIN#-agent-ca.pem".to_owned(),
            key: "#DOMAIN#-agent-ca-key.pem".to_owned(),
            server: false,
            client: false,
            cli: false,
            node: String::new(),
            days: 365,
            datacenter: "dc1".to_owned(),
            domain: "consul".to_owned(),
            dns_names: Vec::new(),
            addresses: Vec::new(),
        }
    }
}

impl Verb for CertCreate {
    const PAGE: Page = Page {
        path: "tls cert create",
        synopsis: "Makes a certificate for an agent or a client",
        usage: &["-server|-client|-cli [options]"],
        about: &[
            "Makes a certificate and its key, signed by the authority of `consul tls ca create`, \
             in two files of this directory: DATACENTER-server-DOMAIN-0.pem and \
             DATACENTER-server-DOMAIN-0-key.pem, with the next free number.",
            "$ consul tls cert create -server -additional-dnsname consul.example.com",
            "The agent's configuration then has:",
            "$ tls { https { cert_file = \"…-0.pem\" key_file = \"…-0-key.pem\" } }",
        ],
    };

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        set.string(
            &mut self.ca,
            "ca",
            "The authority's certificate. Default: DOMAIN-agent-ca.pem.",
        );
        set.string(&mut self.key, "key", "The authority's key. Default: DOMAIN-agent-ca-key.pem.");
        set.switch(&mut self.server, "server", "Make one for a server.");
        set.switch(&mut self.client, "client", "Make one for a client agent.");
        set.switch(&mut self.cli, "cli", "Make one for the command line.");
        set.string(
            &mut self.node,
            "node",
            "With -server: the node's name, for NODE.server.DATACENTER.DOMAIN.",
        );
        set.int(&mut self.days, "days", "How many days it holds. Default: 365.");
        set.string(&mut self.datacenter, "dc", "The datacenter. Default: dc1.");
        set.string(&mut self.domain, "domain", "The domain. Default: consul.");
        set.list(
            &mut self.dns_names,
            "additional-dnsname",
            "A name besides localhost. May be given several times.",
        );
        set.list(
            &mut self.addresses,
            "additional-ipaddress",
            "An address besides 127.0.0.1. May be given several times.",
        );
    }

    async fn run(self, call: &mut Call<'_>) -> Result<Report, Failure> {
        let kind = self.kind()?;
        let wanted = self.wanted(kind)?;
        let base = format!("{}-{kind}-{}", self.datacenter, self.domain);
        let free = (0..MOST)
            .map(|number| Names::of(&format!("{base}-{number}")))
            .find(|names| names.taken(call.environment).is_none());
        let Some(names) = free else {
            return Err(Failure::new("Could not find a filename that doesn't already exist"));
        };
        let (ca, key) = (self.file_of(&self.ca), self.file_of(&self.key));
        let authority = read(call.environment, "CA", &ca)?;
        let authority_key = Secret::new(read(call.environment, "CA key", &key)?);
        let pair = pki::issue_agent_certificate(&authority, &authority_key, &wanted, now())
            .doing(&format!("Error signing with {ca} and {key}"))?;
        names.write(call.environment, &pair)?;
        let warning = (kind == "server").then(|| WARNING.to_owned());
        Ok(Report::blocks(warning.into_iter().chain([
            format!("==> Using {ca} and {key}"),
            format!("==> Saved {}", names.certificate),
            format!("==> Saved {}", names.key),
        ])))
    }
}

impl CertCreate {
    fn kind(&self) -> Result<&'static str, Failure> {
        let refused = |text| Err(Failure::new(text));
        for (file, text) in
            [(&self.ca, "Please provide the ca"), (&self.key, "Please provide the key")]
        {
            if file.is_empty() {
                return refused(text);
            }
        }
        let kind = match (self.server, self.client, self.cli) {
            (true, false, false) => "server",
            (false, true, false) => "client",
            (false, false, true) => "cli",
            _ => return refused("Please provide either -server, -client, or -cli"),
        };
        if !self.node.is_empty() && kind != "server" {
            return refused("-node requires -server");
        }
        require_name("dc", &self.datacenter)?;
        require_name("domain", &self.domain)?;
        Ok(kind)
    }

    fn wanted(&self, kind: &str) -> Result<AgentCertificate, Failure> {
        let name = format!("{kind}.{}.{}", self.datacenter, self.domain);
        let given = |list: &[String]| -> Vec<String> {
            let trimmed = list.iter().map(|item| item.trim().to_owned());
            trimmed.filter(|item| !item.is_empty()).collect()
        };
        // As officially, those for the command line have no more names: nobody dials it.
        let for_agents = kind != "cli";
        let (mut dns_names, mut addresses) = (Vec::new(), Vec::new());
        if for_agents {
            dns_names = given(&self.dns_names);
            for typed in given(&self.addresses) {
                let address: IpAddr = typed.parse().map_err(|_| {
                    Failure::new(format!("-additional-ipaddress {typed:?} is no IP address"))
                })?;
                addresses.push(address);
            }
            addresses.push([127, 0, 0, 1].into());
        }
        if !self.node.is_empty() {
            dns_names.push(format!("{}.{name}", self.node));
        }
        dns_names.extend([name.clone(), "localhost".to_owned()]);
        let lifetime = lifetime(self.days)?;
        Ok(AgentCertificate { common_name: name, dns_names, addresses, lifetime, for_agents })
    }

    /// The path that is meant by default contains the domain.
    fn file_of(&self, path: &str) -> String {
        path.replacen("#DOMAIN#", &self.domain, 1)
    }
}

fn read(environment: &Environment, what: &str, path: &str) -> Result<String, Failure> {
    std::fs::read_to_string(environment.path(path)).map_err(|error| {
        let advice = match error.kind() {
            std::io::ErrorKind::NotFound => "; make one with `consul tls ca create`",
            _ => "",
        };
        Failure::new(format!("Error reading {what}: open {path}: {}{advice}", reason(&error)))
    })
}
