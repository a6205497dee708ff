//! `consul kv export`.

use serde_json::{Value, json};

use crate::client::flags::{ClientFlags, FlagGroups};
use crate::goflag::FlagSet;
use crate::help::HelpPage;
use crate::output::go_json::Layout;
use crate::report::{Failure, Report, ResultExt};
use crate::subcommand::{Invocation, PositionalArgs, Subcommand};

use super::pair;

#[derive(Default)]
pub(crate) struct Export {
    http: ClientFlags,
}

impl Subcommand for Export {
    const PAGE: HelpPage = HelpPage {
        path: "kv export",
        synopsis: "Export keys as JSON",
        usage: &["[KEY_OR_PREFIX]"],
        about: &[
            "Export the key/value pairs under the given prefix as JSON, with base64-encoded \
             values. If you omit the prefix, the entire KV store is exported. Use `consul kv \
             import` to load the output.",
            "$ consul kv export config/ > config.json",
        ],
    };
    const ARGUMENTS: PositionalArgs = PositionalArgs::Accepted;

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, FlagGroups::SERVER_TENANCY);
    }

    async fn run(self, call: &mut Invocation<'_>) -> Result<Report, Failure> {
        let prefix = super::key_argument(call)?;
        let client = call.client(&self.http)?;
        let pairs = pair::list(&client, &prefix).await.context("Error querying Consul agent")?;
        let rows: Vec<Value> = pairs
            .iter()
            .map(|pair| {
                let mut row =
                    json!({ "key": pair.key, "flags": pair.flags, "value": pair.base64() });
                for (name, tenant) in
                    [("namespace", &pair.namespace), ("partition", &pair.partition)]
                {
                    if let Some(tenant) = tenant.as_ref().filter(|tenant| !tenant.is_empty()) {
                        row[name] = json!(tenant);
                    }
                }
                row
            })
            .collect();
        Ok(Report::json(&rows.into(), Layout::Indented("\t")))
    }
}
