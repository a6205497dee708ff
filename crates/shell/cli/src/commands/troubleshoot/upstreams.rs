//! `consul troubleshoot upstreams`.

use std::collections::BTreeSet;

use troubleshoot::proxies::upstreams::Upstream;

use super::source::{Source, SourceFlags, agent_upstreams};
use crate::goflag::FlagSet;
use crate::help::HelpPage;
use crate::output::{columns, terminal};
use crate::report::{Failure, Report};
use crate::subcommand::{Invocation, Subcommand};

const ADVICE: &str = "  If a transparent upstream is missing:
  -> Check the intentions. The proxy gets only the upstreams that its service may call.
  -> Look up the upstream's name in DNS. The address must be one of those above.";

#[derive(Default)]
pub(crate) struct Upstreams {
    source: SourceFlags,
}

impl Subcommand for Upstreams {
    const PAGE: HelpPage = HelpPage {
        path: "troubleshoot upstreams",
        synopsis: "List the upstreams of a local proxy",
        usage: &["[options]"],
        about: &[
            "List the identifiers of a proxy's explicit upstreams, and the addresses of its \
             transparent ones. Pass one of them to `consul troubleshoot proxy`. For Envoy:",
            "$ consul troubleshoot upstreams -envoy-admin-endpoint localhost:19000",
            "For any proxy on the local agent, including the built-in one:",
            "$ consul troubleshoot upstreams -sidecar-for web",
        ],
    };

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.source.bind(set);
    }

    async fn run(self, call: &mut Invocation<'_>) -> Result<Report, Failure> {
        let upstreams = match self.source.resolve(call).await? {
            Source::Envoy(admin) => admin.upstreams().await?.1,
            Source::Agent(client, id) => agent_upstreams(&client, &id).await?.ok_or_else(|| {
                Failure::new(format!(
                    "Proxy {id:?} is not connected to the agent; see `consul troubleshoot proxies`"
                ))
            })?,
        };
        Ok(Report::text(format_upstreams(&upstreams)))
    }
}

fn format_upstreams(upstreams: &[Upstream]) -> String {
    let ids = upstreams.iter().map(|one| &*one.envoy_id).filter(|id| !id.is_empty());
    let ids: BTreeSet<&str> = ids.collect();
    let transparent: Vec<&Upstream> = upstreams.iter().filter(|one| !one.ips.is_empty()).collect();
    let mut lines = vec![format!("==> Upstreams (explicit upstreams only) ({})\n", ids.len())];
    lines.extend(ids.iter().map(|id| format!("  {}", terminal::escape_line(id))));
    lines.push(format!("==> Upstream IPs (transparent proxy only) ({})", transparent.len()));
    let rows = transparent.iter().map(|one| {
        let clusters: Vec<&str> = one.clusters.keys().map(String::as_str).collect();
        // Consul's "Virtual" column tells whether the upstream has HTTP routes.
        [one.ips.join(", "), one.is_http.to_string(), clusters.join(", ")]
    });
    let header = ["IPs", "Virtual", "Cluster Names"].map(str::to_owned);
    lines.push(columns::table([header].into_iter().chain(rows)));
    format!("{}\n\n{ADVICE}", lines.join("\n"))
}

#[cfg(test)]
mod tests {
    use troubleshoot::proxies::upstreams::ClusterHealth;

    use super::*;

    #[test]
    fn lists_explicit_and_transparent_upstreams_separately() {
        let clusters = [("api.default".to_owned(), ClusterHealth::Healthy)].into();
        let text = format_upstreams(&[
            Upstream { envoy_id: "db".into(), ..Upstream::default() },
            Upstream { ips: vec!["240.0.0.1".into()], clusters, ..Upstream::default() },
        ]);
        let expected = "==> Upstreams (explicit upstreams only) (1)\n\n  db\n\
                        ==> Upstream IPs (transparent proxy only) (1)\n\
                        IPs        Virtual  Cluster Names\n\
                        240.0.0.1  false    api.default\n";
        assert!(text.starts_with(expected), "{text}");
    }
}
