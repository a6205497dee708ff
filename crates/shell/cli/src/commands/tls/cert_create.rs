//! `consul tls cert create`.

use std::net::IpAddr;

use model::Secret;
use pki::AgentCertParams;

use super::pair::CertFileNames;
use super::{lifetime_from_days, unix_now, validate_name};
use crate::environment::Environment;
use crate::goflag::FlagSet;
use crate::help::HelpPage;
use crate::input::describe_io_error;
use crate::report::{Failure, Report, ResultExt};
use crate::subcommand::{Invocation, Subcommand};

/// Maximum number of certificates with the same base name in a directory.
const MAX_CERT_FILES: u32 = 10_000;

const SERVER_CERT_WARNING: &str = "==> WARNING: anyone with a server certificate and its key can \
    act as a server and read all\n    cluster state. Keep them on servers only, and protect them \
    like the CA key.";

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

impl Subcommand for CertCreate {
    const PAGE: HelpPage = HelpPage {
        path: "tls cert create",
        synopsis: "Create a certificate for a server, client agent or the CLI",
        usage: &["-server|-client|-cli [options]"],
        about: &[
            "Create a certificate and private key, using a CA that you created with `consul tls \
             ca create`. Both files are written to the current directory. Their names include a \
             sequence number so that existing files are not overwritten, for example \
             DATACENTER-server-DOMAIN-0.pem and DATACENTER-server-DOMAIN-0-key.pem.",
            "$ consul tls cert create -server -additional-dnsname consul.example.com",
            "To use the certificate for the HTTPS API, set tls.https.cert_file and \
             tls.https.key_file in the agent's configuration to the paths of the two files.",
        ],
    };

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        set.string(&mut self.ca, "ca", "Path to the CA certificate. Default: DOMAIN-agent-ca.pem.");
        set.string(
            &mut self.key,
            "key",
            "Path to the CA's private key. Default: DOMAIN-agent-ca-key.pem.",
        );
        set.switch(&mut self.server, "server", "Create a server certificate.");
        set.switch(&mut self.client, "client", "Create a certificate for a client agent.");
        set.switch(&mut self.cli, "cli", "Create a client certificate for the CLI.");
        set.string(
            &mut self.node,
            "node",
            "Node name of the server. Adds the DNS name NODE.server.DATACENTER.DOMAIN to the \
             certificate. Used with -server.",
        );
        set.int(
            &mut self.days,
            "days",
            "Validity period of the certificate, in days. Default: 365.",
        );
        set.string(
            &mut self.datacenter,
            "dc",
            "Datacenter to use in the certificate's DNS names. Default: dc1.",
        );
        set.string(
            &mut self.domain,
            "domain",
            "Consul domain to use in the certificate's DNS names. Default: consul.",
        );
        set.list(
            &mut self.dns_names,
            "additional-dnsname",
            "DNS name to add to the certificate's subject alternative names, in addition to \
             localhost. Can be repeated.",
        );
        set.list(
            &mut self.addresses,
            "additional-ipaddress",
            "IP address to add to the certificate's subject alternative names, in addition to \
             127.0.0.1. Can be repeated.",
        );
    }

    async fn run(self, call: &mut Invocation<'_>) -> Result<Report, Failure> {
        let kind = self.validate_cert_type()?;
        let cert_params = self.cert_params(kind)?;
        let base = format!("{}-{kind}-{}", self.datacenter, self.domain);
        let available = (0..MAX_CERT_FILES)
            .map(|number| CertFileNames::from_base(&format!("{base}-{number}")))
            .find(|names| names.find_existing(call.environment).is_none());
        let Some(names) = available else {
            return Err(Failure::new("Could not find a filename that doesn't already exist"));
        };
        let ca = self.expand_domain(&self.ca);
        let key = self.expand_domain(&self.key);
        let authority = read_pem_file(call.environment, "CA", &ca)?;
        let authority_key = Secret::new(read_pem_file(call.environment, "CA key", &key)?);
        let pair =
            pki::issue_agent_certificate(&authority, &authority_key, &cert_params, unix_now())
                .context(&format!("Error signing with {ca} and {key}"))?;
        names.write(call.environment, &pair)?;
        let warning = (kind == "server").then(|| SERVER_CERT_WARNING.to_owned());
        Ok(Report::blocks(warning.into_iter().chain([
            format!("==> Using {ca} and {key}"),
            format!("==> Saved {}", names.certificate),
            format!("==> Saved {}", names.key),
        ])))
    }
}

impl CertCreate {
    fn validate_cert_type(&self) -> Result<&'static str, Failure> {
        let invalid = |text| Err(Failure::new(text));
        for (file, text) in
            [(&self.ca, "Please provide the ca"), (&self.key, "Please provide the key")]
        {
            if file.is_empty() {
                return invalid(text);
            }
        }
        let kind = match (self.server, self.client, self.cli) {
            (true, false, false) => "server",
            (false, true, false) => "client",
            (false, false, true) => "cli",
            _ => return invalid("Please provide either -server, -client, or -cli"),
        };
        if !self.node.is_empty() && kind != "server" {
            return invalid("-node requires -server");
        }
        validate_name("dc", &self.datacenter)?;
        validate_name("domain", &self.domain)?;
        Ok(kind)
    }

    fn cert_params(&self, kind: &str) -> Result<AgentCertParams, Failure> {
        let name = format!("{kind}.{}.{}", self.datacenter, self.domain);
        let non_empty = |list: &[String]| -> Vec<String> {
            let trimmed = list.iter().map(|item| item.trim().to_owned());
            trimmed.filter(|item| !item.is_empty()).collect()
        };
        // As in Consul, CLI certificates get no additional subject alternative names, because the
        // CLI never acts as a server.
        let for_agents = kind != "cli";
        let mut dns_names = Vec::new();
        let mut addresses = Vec::new();
        if for_agents {
            dns_names = non_empty(&self.dns_names);
            for text in non_empty(&self.addresses) {
                let address: IpAddr = text.parse().map_err(|_| {
                    Failure::new(format!("-additional-ipaddress {text:?} is not an IP address"))
                })?;
                addresses.push(address);
            }
            addresses.push([127, 0, 0, 1].into());
        }
        if !self.node.is_empty() {
            dns_names.push(format!("{}.{name}", self.node));
        }
        dns_names.extend([name.clone(), "localhost".to_owned()]);
        let lifetime = lifetime_from_days(self.days)?;
        Ok(AgentCertParams { common_name: name, dns_names, addresses, lifetime, for_agents })
    }

    /// Substitutes the domain for `#DOMAIN#` in a path.
    fn expand_domain(&self, path: &str) -> String {
        path.replacen("#DOMAIN#", &self.domain, 1)
    }
}

fn read_pem_file(environment: &Environment, what: &str, path: &str) -> Result<String, Failure> {
    std::fs::read_to_string(environment.resolve_path(path)).map_err(|error| {
        let hint = match error.kind() {
            std::io::ErrorKind::NotFound => "; create one with `consul tls ca create`",
            _ => "",
        };
        Failure::new(format!(
            "Error reading {what}: open {path}: {}{hint}",
            describe_io_error(&error)
        ))
    })
}
