//! `consul snapshot save`.

use std::{io, path::Path};

use serde_json::Value;

use super::{file, verifier::Verifier};
use crate::client::Client;
use crate::client::flags::{ClientFlags, Groups};
use crate::goflag::FlagSet;
use crate::help::Page;
use crate::input::reason;
use crate::output::progress::Terminal;
use crate::report::{Doing, Failure, Report};
use crate::system::interrupt::Interrupt;
use crate::system::private_file::PrivateFile;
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
             read. A file of that name is replaced when the new one is complete and checked; a \
             named pipe or a device is written into.",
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
        let file = writing(&name, PrivateFile::create(&call.environment.path(&name)))?;
        // A signal must remove the temporary file. Without one it keeps its default action, since
        // a write into a pipe may block for ever.
        let interrupt = file.is_temporary().then(Interrupt::listen).transpose();
        let interrupt = interrupt.doing("Error saving snapshot")?;
        let saving = save(&client, &name, file, &call.environment.console.terminal);
        let Some(mut interrupt) = interrupt else { return saving.await };
        let interrupted = || Err(Failure::new("Error saving snapshot: interrupted"));
        interrupt.or(saving).await.unwrap_or_else(interrupted)
    }
}

/// Downloads the archive into `file` and verifies it on the way.
async fn save(
    client: &Client,
    name: &str,
    mut file: PrivateFile,
    terminal: &Terminal,
) -> Result<Report, Failure> {
    let mut progress = terminal.start("Saving snapshot", None);
    let download = client.get("/v1/snapshot").download().await;
    let mut download = download.doing("Error saving snapshot")?;
    let verifier = Verifier::start();
    while let Some(chunk) = download.next_chunk().await.doing("Error saving snapshot")? {
        writing(name, file.append(&chunk))?;
        progress.advance(chunk.len());
        if !verifier.push(chunk).await {
            break;
        }
    }
    let meta = verifier.finish().await.doing("Error verifying snapshot file")?;
    let is_stdout = file.is_stdout();
    writing(name, file.commit())?;
    let index = download.head.index().unwrap_or(meta.index);
    let text = format!("Saved and verified snapshot to index {index}");
    // On stdout the text would become part of the archive.
    let report = if is_stdout { Report::silent().remark(text) } else { Report::text(text) };
    Ok(report.warnings(download.head.warnings()))
}

fn writing<T>(name: &str, result: io::Result<T>) -> Result<T, Failure> {
    result
        .map_err(|error| format!("{name}: {}", reason(&error)))
        .doing("Error writing snapshot file")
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
