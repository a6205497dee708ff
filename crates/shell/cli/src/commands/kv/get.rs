//! `consul kv get`.

use crate::client::flags::{ClientFlags, FlagGroups};
use crate::client::{Client, ClientError};
use crate::goflag::FlagSet;
use crate::help::HelpPage;
use crate::report::{Failure, Report, ResultExt};
use crate::subcommand::{Invocation, PositionalArgs, Subcommand};

use super::pair::{self, KvPair};

pub(crate) struct Get {
    http: ClientFlags,
    base64: bool,
    detailed: bool,
    keys: bool,
    recurse: bool,
    separator: String,
}

impl Default for Get {
    fn default() -> Self {
        Self {
            http: ClientFlags::default(),
            base64: false,
            detailed: false,
            keys: false,
            recurse: false,
            separator: "/".to_owned(),
        }
    }
}

impl Subcommand for Get {
    const PAGE: HelpPage = HelpPage {
        path: "kv get",
        synopsis: "Read a key, or all keys with a prefix",
        usage: &["[options] [KEY_OR_PREFIX]"],
        about: &[
            "Print the value of a key. The command fails if the key does not exist. With \
             -recurse or -keys, the argument is treated as a key prefix, and you can omit it to \
             match all keys.",
            "$ consul kv get config/limit",
            "$ consul kv get -recurse config/",
        ],
    };
    const ARGUMENTS: PositionalArgs = PositionalArgs::Accepted;

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, FlagGroups::SERVER_TENANCY);
        set.switch(&mut self.base64, "base64", "Print values encoded in base64.");
        set.switch(
            &mut self.detailed,
            "detailed",
            "Also print each key's metadata: its indexes, its flags value, and the session that \
             holds its lock.",
        );
        set.switch(
            &mut self.keys,
            "keys",
            "List the names of the keys with the given prefix, without values.",
        );
        set.switch(
            &mut self.recurse,
            "recurse",
            "Print all keys with the given prefix, and their values.",
        );
        set.string(
            &mut self.separator,
            "separator",
            "Separator that limits -keys to one level of the key hierarchy. Each key name is \
             truncated after the first separator that follows the prefix. Default: /.",
        );
    }

    async fn run(self, call: &mut Invocation<'_>) -> Result<Report, Failure> {
        let key = super::key_argument(call)?;
        if key.is_empty() && !self.recurse && !self.keys {
            return Err(Failure::new("Error! Missing KEY argument"));
        }
        let client = call.client(&self.http)?;
        let context = "Error querying Consul agent";
        if self.recurse {
            let pairs = pair::list(&client, &key).await.context(context)?;
            return self.render_pairs(&pairs).context("Error rendering KV pair");
        }
        if self.keys {
            return Ok(Report::raw_lines(self.fetch_keys(&client, &key).await.context(context)?));
        }
        let Some(pair) = fetch_pair(&client, &key).await.context(context)? else {
            return Err(Failure::new(format!("Error! No key exists at: {key}")));
        };
        let value = pair.value(self.base64).context("Error rendering KV pair")?;
        Ok(Report::bytes(&if self.detailed { pair.format_details(Some(value)) } else { value }))
    }
}

impl Get {
    async fn fetch_keys(&self, client: &Client, prefix: &str) -> Result<Vec<String>, ClientError> {
        let request = client.get(&super::api_path(prefix)).query("keys", "");
        let request = request.query_if_set("separator", &self.separator);
        request
            .send()
            .await?
            .ok_or_not_found()?
            .map_or_else(|| Ok(Vec::new()), |response| response.json())
    }

    fn render_pairs(&self, pairs: &[KvPair]) -> Result<Report, ClientError> {
        let mut blocks = Vec::new();
        for pair in pairs {
            let value = if self.keys { None } else { Some(pair.value(self.base64)?) };
            blocks.push(match value {
                value if self.detailed => {
                    let mut block = pair.format_details(value);
                    block.push(b'\n');
                    block
                }
                None => pair.key.clone().into_bytes(),
                Some(value) => [pair.key.as_bytes(), b":", value.as_slice()].concat(),
            });
        }
        if self.detailed
            && let Some(last) = blocks.last_mut()
        {
            last.pop();
        }
        Ok(if blocks.is_empty() { Report::silent() } else { Report::bytes(&blocks.join(&b'\n')) })
    }
}

async fn fetch_pair(client: &Client, key: &str) -> Result<Option<KvPair>, ClientError> {
    let Some(response) = client.get(&super::api_path(key)).send().await?.ok_or_not_found()? else {
        return Ok(None);
    };
    Ok(response.json::<Vec<KvPair>>()?.into_iter().next())
}
