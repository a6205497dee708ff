//! `consul keyring`.

use std::collections::BTreeMap;

use serde::Deserialize;
use serde_json::json;

use crate::client::Client;
use crate::client::flags::{ClientFlags, FlagGroups};
use crate::goflag::FlagSet;
use crate::help::HelpPage;
use crate::report::{Failure, Report, ResultExt};
use crate::subcommand::{Invocation, Subcommand, help_page};

const KEYRING_PATH: &str = "/v1/operator/keyring";

#[derive(Default)]
pub(crate) struct Keyring {
    http: ClientFlags,
    install: String,
    use_key: String,
    remove: String,
    list: bool,
    list_primary: bool,
    relay_factor: i64,
    local_only: bool,
}

/// The keyring of one gossip pool.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct PoolKeyring {
    #[serde(rename = "WAN", default)]
    is_wan: bool,
    #[serde(default)]
    datacenter: String,
    #[serde(default)]
    messages: Option<BTreeMap<String, String>>,
    #[serde(default)]
    keys: Option<BTreeMap<String, u64>>,
    #[serde(default)]
    primary_keys: Option<BTreeMap<String, u64>>,
    #[serde(default)]
    num_nodes: u64,
}

impl Subcommand for Keyring {
    const PAGE: HelpPage = HelpPage {
        path: "keyring",
        synopsis: "Manage gossip encryption keys",
        usage: &["-list | -install KEY | -use KEY | -remove KEY"],
        about: &[
            "List and rotate the keys that encrypt gossip traffic. To rotate keys, add the new \
             key with -install, make it the primary key with -use, and then delete the old key \
             with -remove.",
            "$ consul keyring -install \"$(consul keygen)\"",
        ],
    };

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, FlagGroups::CLIENT);
        set.string(&mut self.install, "install", "Install this key on all agents.");
        set.string(
            &mut self.use_key,
            "use",
            "Make this key the primary key, which is used to encrypt outgoing messages. The key \
             must already be installed.",
        );
        set.string(
            &mut self.remove,
            "remove",
            "Remove this key from all agents. The primary key cannot be removed.",
        );
        set.switch(
            &mut self.list,
            "list",
            "List all installed keys and the number of agents on which each key is installed.",
        );
        let primary = "List the primary keys in use.";
        set.switch(&mut self.list_primary, "list-primary", primary);
        let relays = "Number of additional agents that relay each agent's response, for \
            redundancy. Must be between 0 and 5. Default: 0.";
        set.int(&mut self.relay_factor, "relay-factor", relays);
        let local = "List only the keys of the local datacenter, omitting the WAN gossip pool. \
            Used with -list.";
        set.switch(&mut self.local_only, "local-only", local);
    }

    async fn run(self, call: &mut Invocation<'_>) -> Result<Report, Failure> {
        let key_args = [&self.install, &self.use_key, &self.remove];
        let actions = key_args.iter().filter(|text| !text.is_empty()).count()
            + usize::from(self.list)
            + usize::from(self.list_primary);
        match actions {
            0 => return Err(Failure::new(help_page::<Self>())),
            1 => {}
            _ => return Err(Failure::new("Only a single action is allowed")),
        }
        if !(0..=5).contains(&self.relay_factor) {
            let text = "Error parsing relay factor: Relay factor must be in range: [0, 5]";
            return Err(Failure::new(text));
        }
        if self.local_only && !self.list {
            let text = "Error validating local-only: local-only can only be set for list requests";
            return Err(Failure::new(text));
        }
        let client = call.client(&self.http)?;
        if self.list || self.list_primary {
            return self.list_keys(call, &client).await;
        }
        let (progress, method, key) = if !self.install.is_empty() {
            ("Installing new gossip encryption key...", "POST", &self.install)
        } else if !self.use_key.is_empty() {
            ("Changing primary gossip encryption key...", "PUT", &self.use_key)
        } else {
            ("Removing gossip encryption key...", "DELETE", &self.remove)
        };
        call.print(&Report::text(format!("==> {progress}")));
        let request = match method {
            "POST" => client.post(KEYRING_PATH),
            "PUT" => client.put(KEYRING_PATH),
            _ => client.delete(KEYRING_PATH),
        };
        let relays = Some(self.relay_factor).filter(|relays| *relays > 0);
        let relays = relays.map(|relays| relays.to_string()).unwrap_or_default();
        let request = request.query_if_set("relay-factor", &relays).json(&json!({"Key": key}));
        let response = request.send_ok().await.context("error")?;
        Ok(Report::silent().warnings(response.warnings()))
    }
}

impl Keyring {
    async fn list_keys(
        &self,
        call: &mut Invocation<'_>,
        client: &Client,
    ) -> Result<Report, Failure> {
        let qualifier = if self.list { "" } else { "primary " };
        call.print(&Report::text(format!("==> Gathering installed {qualifier}encryption keys...")));
        let request = client.get(KEYRING_PATH);
        let request = if self.local_only { request.query("local-only", "true") } else { request };
        let response = request.send_ok().await.context("error")?;
        let pools: Vec<PoolKeyring> = response.json().context("error")?;
        Ok(Report::blocks(pools.iter().map(|pool| pool.to_text(self.list)))
            .warnings(response.warnings()))
    }
}

impl PoolKeyring {
    fn to_text(&self, all_keys: bool) -> String {
        let mut lines = vec![String::new()];
        lines.push(if self.is_wan {
            "WAN:".to_owned()
        } else {
            format!("{} (LAN):", self.datacenter)
        });
        let messages = self.messages.iter().flatten();
        lines.extend(messages.map(|(node, message)| format!("  ===> {node}: {message}")));
        let keys = if all_keys { &self.keys } else { &self.primary_keys };
        let keys = keys.iter().flatten();
        lines.extend(keys.map(|(key, count)| format!("  {key} [{count}/{}]", self.num_nodes)));
        lines.join("\n")
    }
}
