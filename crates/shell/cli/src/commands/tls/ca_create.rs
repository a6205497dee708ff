//! `consul tls ca create`.

use pki::AgentCaParams;

use super::pair::CertFileNames;
use super::{lifetime_from_days, unix_now, validate_name};
use crate::goflag::FlagSet;
use crate::help::HelpPage;
use crate::report::{Failure, Report, ResultExt};
use crate::subcommand::{Invocation, Subcommand};

pub(crate) struct CaCreate {
    days: i64,
    name_constraint: bool,
    domain: String,
    cluster_id: String,
    common_name: String,
    additional_constraints: Vec<String>,
}

impl Default for CaCreate {
    fn default() -> Self {
        Self {
            days: 1825,
            name_constraint: false,
            domain: "consul".to_owned(),
            cluster_id: String::new(),
            common_name: String::new(),
            additional_constraints: Vec::new(),
        }
    }
}

impl Subcommand for CaCreate {
    const PAGE: HelpPage = HelpPage {
        path: "tls ca create",
        synopsis: "Create a CA for agent certificates",
        usage: &["[options]"],
        about: &[
            "Create a certificate authority (CA). The command writes the CA certificate to \
             DOMAIN-agent-ca.pem and its private key to DOMAIN-agent-ca-key.pem in the current \
             directory. Distribute the certificate to agents and clients, and keep the private \
             key secret. Existing files are never overwritten.",
            "$ consul tls ca create",
        ],
    };

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        set.int(
            &mut self.days,
            "days",
            "Validity period of the CA, in days. Default: 1825 (five years).",
        );
        set.string(&mut self.domain, "domain", "DNS domain of the cluster. Default: consul.");
        set.switch(
            &mut self.name_constraint,
            "name-constraint",
            "Add X.509 name constraints, so that the CA can issue certificates only for \
             localhost and for the domains specified by -domain and -additional-name-constraint.",
        );
        set.list(
            &mut self.additional_constraints,
            "additional-name-constraint",
            "Additional DNS domain for which the CA may issue certificates. Used with \
             -name-constraint. Can be repeated.",
        );
        set.string(
            &mut self.cluster_id,
            "cluster-id",
            "Cluster ID to include in the certificate, as the URI spiffe://ID.DOMAIN.",
        );
        set.string(
            &mut self.common_name,
            "common-name",
            "Common name of the CA. Default: Consul Agent CA.",
        );
    }

    async fn run(self, call: &mut Invocation<'_>) -> Result<Report, Failure> {
        validate_name("domain", &self.domain)?;
        let names = CertFileNames::from_base(&format!("{}-agent-ca", self.domain));
        if let Some(name) = names.find_existing(call.environment) {
            return Err(Failure::new(format!("{name} already exists.")));
        }
        let uri = match self.cluster_id.as_str() {
            "" => None,
            id => Some(format!("spiffe://{}.{}", id.to_lowercase(), self.domain)),
        };
        let mut permitted_domains = Vec::new();
        if self.name_constraint {
            permitted_domains = self.additional_constraints;
            permitted_domains.extend([self.domain, "localhost".to_owned()]);
        }
        let params = AgentCaParams {
            common_name: self.common_name,
            // As in Consul, `-days=0` selects one year, the default lifetime of leaf certificates.
            lifetime: lifetime_from_days(if self.days == 0 { 365 } else { self.days })?,
            permitted_domains,
            uri,
        };
        let pair = pki::new_agent_ca(&params, unix_now()).context("Error creating the CA")?;
        names.write(call.environment, &pair)?;
        Ok(Report::lines([
            format!("==> Saved {}", names.certificate),
            format!("==> Saved {}", names.key),
        ]))
    }
}
