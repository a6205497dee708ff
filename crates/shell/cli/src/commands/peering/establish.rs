//! `consul peering establish`.

use std::collections::BTreeMap;
use std::time::Duration;

use model::{PeeringState, peering::headers};
use serde_json::json;

use super::required;
use super::token_source::TokenSource;
use crate::client::Client;
use crate::client::flags::{ClientFlags, Groups};
use crate::goflag::FlagSet;
use crate::help::Page;
use crate::report::{Doing, Failure, Report};
use crate::verb::{Arguments, Call, Verb};

#[derive(Default)]
pub(crate) struct Establish {
    http: ClientFlags,
    name: String,
    token: String,
    meta: BTreeMap<String, String>,
}

/// How long the first stream is awaited.
const PATIENCE: Duration = Duration::from_secs(1);
/// Time between two looks.
const PAUSE: Duration = Duration::from_millis(50);

/// Waits until the first stream stands, so that a list that is asked for next shows it. Whatever
/// keeps it from standing is for the readers of the peering.
async fn wait_for_stream(client: &Client, name: &str, partition: &str) {
    let path = super::path(name);
    let standing = async {
        loop {
            let answer = client.get(&path).instead("partition", partition).find().await;
            let state = match &answer {
                Ok(Some(answer)) => answer.header(headers::STATE),
                Ok(None) | Err(_) => None,
            };
            if state != Some(PeeringState::Establishing.as_str()) {
                return;
            }
            tokio::time::sleep(PAUSE).await;
        }
    };
    // A stream that takes longer is no failure: the peering is established.
    let _ = tokio::time::timeout(PATIENCE, standing).await;
}

impl Verb for Establish {
    const PAGE: Page = Page {
        path: "peering establish",
        synopsis: "Connects to the cluster that made a token",
        usage: &["[options] -name <peer name> -peering-token <token>"],
        about: &[
            "Connects to the cluster that made the token. A token is good for one use.",
            "$ consul peering establish -name cluster-01 -peering-token <token>",
            "A token that must not show up in the list of processes can be read from a file or \
             from standard input:",
            "$ consul peering establish -name cluster-01 -peering-token @peering_token.json",
        ],
    };

    const ARGUMENTS: Arguments = Arguments::Taken;

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, Groups::CP);
        set.string(&mut self.name, "name", super::NAME);
        set.string(
            &mut self.token,
            "peering-token",
            "(Required) The token from the other cluster; - reads it from standard input, @FILE \
             from a file. The file holds the token alone, or JSON with PeeringToken and PeerName; \
             then -name is not needed.",
        );
        set.pairs(&mut self.meta, "meta", super::META);
    }

    async fn run(self, call: &mut Call<'_>) -> Result<Report, Failure> {
        if !call.args.is_empty() {
            // Without the words: one of them may be a token whose flag was forgotten.
            call.say("Warning: ignored what follows the flags");
        }
        let read_elsewhere = self.token == "-" || self.token.starts_with('@');
        if !read_elsewhere {
            required(&self.name, "name")?;
        }
        let source = TokenSource::read(required(&self.token, "peering-token")?, call)?;
        let name = if self.name.is_empty() { &source.name } else { &self.name };
        let name = required(name, "name")?;
        let mut body = json!({
            "PeerName": name,
            "PeeringToken": required(&source.token, "peering-token")?,
        });
        let partition = self.http.partition.as_ref().unwrap_or(&source.partition);
        if !partition.is_empty() {
            body["Partition"] = json!(partition);
        }
        let meta = if self.meta.is_empty() { &source.meta } else { &self.meta };
        if !meta.is_empty() {
            body["Meta"] = json!(meta);
        }
        let client = call.client(&self.http)?;
        client
            .post("/v1/peering/establish")
            .json(&body)
            .send_ok()
            .await
            .doing(&format!("Error establishing peering for {name}"))?;
        wait_for_stream(&client, name, partition).await;
        Ok(Report::text(format!("Successfully established peering connection with {name}")))
    }
}
