//! `consul tls ca create`.

use pki::AgentAuthority;

use super::pair::Names;
use super::{lifetime, now, require_name};
use crate::goflag::FlagSet;
use crate::help::Page;
use crate::report::{Doing, Failure, Report};
use crate::verb::{Call, Verb};

pub(crate) struct CaCreate {
    days: i64,
    name_constraint: bool,
    domain: String,
    cluster_id: String,
    common_name: String,
    additional: Vec<String>,
}

impl Default for CaCreate {
    fn default() -> Self {
        Self {
            days: 1825,
            name_constraint: false,
            domain: "consul".to_owned(),
            cluster_id: String::new(),
            common_name: String::new(),
            additional: Vec::new(),
        }
    }
}

impl Verb for CaCreate {
    const PAGE: Page = Page {
        path: "tls ca create",
        synopsis: "Makes an authority that signs certificates of agents",
        usage: &["[options]"],
        about: &[
            "Makes an authority in two files of this directory: DOMAIN-agent-ca.pem, which agents \
             and clients get to see, and DOMAIN-agent-ca-key.pem, which signs and stays secret. \
             Files that exist are left alone.",
            "$ consul tls ca create",
        ],
    };

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        set.int(&mut self.days, "days", "How many days it holds. Default: 1825, five years.");
        set.string(&mut self.domain, "domain", "The domain of the agents. Default: consul.");
        set.switch(
            &mut self.name_constraint,
            "name-constraint",
            "Let it sign only for localhost, the domain, and what -additional-name-constraint adds.",
        );
        set.list(
            &mut self.additional,
            "additional-name-constraint",
            "Another domain for -name-constraint. May be given several times.",
        );
        set.string(
            &mut self.cluster_id,
            "cluster-id",
            "The cluster's ID, which then stands in the certificate as spiffe://ID.DOMAIN.",
        );
        set.string(&mut self.common_name, "common-name", "Its name. Default: Consul Agent CA.");
    }

    async fn run(self, call: &mut Call<'_>) -> Result<Report, Failure> {
        require_name("domain", &self.domain)?;
        let names = Names::of(&format!("{}-agent-ca", self.domain));
        if let Some(name) = names.taken(call.environment) {
            return Err(Failure::new(format!("{name} already exists.")));
        }
        let uri = match self.cluster_id.as_str() {
            "" => None,
            id => Some(format!("spiffe://{}.{}", id.to_lowercase(), self.domain)),
        };
        let mut permitted_domains = Vec::new();
        if self.name_constraint {
            permitted_domains = self.additional;
            permitted_domains.extend([self.domain, "localhost".to_owned()]);
        }
        let wanted = AgentAuthority {
            common_name: self.common_name,
            // As officially, 0 is the default of certificates.
            lifetime: lifetime(if self.days == 0 { 365 } else { self.days })?,
            permitted_domains,
            uri,
        };
        let pair = pki::new_agent_authority(&wanted, now()).doing("Error making the CA")?;
        names.write(call.environment, &pair)?;
        Ok(Report::lines([
            format!("==> Saved {}", names.certificate),
            format!("==> Saved {}", names.key),
        ]))
    }
}
