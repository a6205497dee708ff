//! `consul kv export`.

use serde_json::{Value, json};

use crate::client::flags::{ClientFlags, Groups};
use crate::goflag::FlagSet;
use crate::help::Page;
use crate::output::go_json::Layout;
use crate::report::{Doing, Failure, Report};
use crate::verb::{Arguments, Call, Verb};

use super::pair;

#[derive(Default)]
pub(crate) struct Export {
    http: ClientFlags,
}

impl Verb for Export {
    const PAGE: Page = Page {
        path: "kv export",
        synopsis: "Export keys as JSON",
        usage: &["[KEY_OR_PREFIX]"],
        about: &[
            "Print all keys with the given prefix, or the entire store, as JSON with \
             base64-encoded values. Use `consul kv import` to load the output.",
            "$ consul kv export config/ > config.json",
        ],
    };
    const ARGUMENTS: Arguments = Arguments::Taken;

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, Groups::CSM);
    }

    async fn run(self, call: &mut Call<'_>) -> Result<Report, Failure> {
        let prefix = super::key(call)?;
        let client = call.client(&self.http)?;
        let pairs = pair::list(&client, &prefix).await.doing("Error querying Consul agent")?;
        let rows: Vec<Value> = pairs
            .iter()
            .map(|pair| {
                let mut row =
                    json!({ "key": pair.key, "flags": pair.flags, "value": pair.base64() });
                for (name, place) in
                    [("namespace", &pair.namespace), ("partition", &pair.partition)]
                {
                    if let Some(place) = place.as_ref().filter(|place| !place.is_empty()) {
                        row[name] = json!(place);
                    }
                }
                row
            })
            .collect();
        Ok(Report::json(&rows.into(), Layout::Indented("\t")))
    }
}
