//! `consul snapshot save`.

use std::path::Path;

use serde_json::Value;
use state::Archive;

use super::file;
use crate::client::Client;
use crate::client_flags::{ClientFlags, Groups};
use crate::goflag::FlagSet;
use crate::help::Page;
use crate::input::reason;
use crate::private_file;
use crate::report::{Doing, Failure, Report};
use crate::verb::{Arguments, Call, Verb};

#[derive(Default)]
pub(crate) struct Save {
    http: ClientFlags,
    appended: String,
}

impl Verb for Save {
    const PAGE: Page = Page {
        path: "snapshot save",
        synopsis: "Saves all that the cluster knows into a file",
        usage: &["[options] FILE"],
        about: &[
            "Saves all that the cluster knows, at one moment, into a file that only its owner can \
             read. A file of that name is replaced when the new one is complete and checked.",
            "$ consul snapshot save backup.snap",
            "With -stale any server answers, even if there is no leader.",
        ],
    };
    const ARGUMENTS: Arguments = Arguments::Taken;

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, Groups::CS);
        let doc = "Append these to the file name, comma-separated: version, dc, node, status.";
        set.string(&mut self.appended, "append-filename", doc);
    }

    async fn run(self, call: &mut Call<'_>) -> Result<Report, Failure> {
        let typed = file(call)?;
        let client = call.client(&self.http)?;
        let name = match &*self.appended {
            "" => typed,
            appended => extended(&client, &typed, appended).await?,
        };
        let saved = client.get("/v1/snapshot").send_ok().await.doing("Error saving snapshot")?;
        let archive = Archive::read(&saved.body).doing("Error verifying snapshot file")?;
        private_file::write(&call.environment.path(&name), &saved.body)
            .map_err(|error| format!("{name}: {}", reason(&error)))
            .doing("Error writing snapshot file")?;
        let index = saved.index().unwrap_or_else(|| archive.meta().index);
        Ok(Report::text(format!("Saved and verified snapshot to index {index}")))
    }
}

/// The file's name with what the agent says of itself before the extension.
async fn extended(client: &Client, typed: &str, appended: &str) -> Result<String, Failure> {
    let own: Value = client
        .get("/v1/agent/self")
        .fetch()
        .await
        .doing("Error connecting to Consul agent and fetching datacenter/version")?;
    let has = |word: &str| appended.split(',').any(|asked| asked.trim() == word);
    if let Some(unknown) =
        appended.split(',').find(|word| !["version", "dc", "node", "status"].contains(&word.trim()))
    {
        let text = format!(
            "Unknown value of -append-filename: {unknown:?}; use version, dc, node or status"
        );
        return Err(Failure::new(text));
    }
    let path = Path::new(typed);
    let mut name = path.file_stem().unwrap_or_default().to_string_lossy().into_owned();
    let config = |field: &str| own["Config"][field].as_str().unwrap_or_default();
    let status = if own["Stats"]["consul"]["leader"] == "true" { "leader" } else { "follower" };
    for (word, value) in [
        ("version", config("Version")),
        ("dc", config("Datacenter")),
        ("node", config("NodeName")),
        ("status", status),
    ] {
        if has(word) {
            name.push('-');
            // A node name may contain a slash, and must not choose the directory.
            name.push_str(&value.replace('/', "_"));
        }
    }
    if let Some(extension) = path.extension() {
        name.push('.');
        name.push_str(&extension.to_string_lossy());
    }
    Ok(path.with_file_name(name).to_string_lossy().into_owned())
}
