//! `consul intention create`.

use std::collections::BTreeMap;

use model::{FullName, InvalidFullName};
use serde::Deserialize;
use serde_json::{Value, json};

use super::row::{IntentionRow, entry_id};
use crate::{
    client::{
        ApiErrorKind, Client, ClientError, Request,
        flags::{ClientFlags, FlagGroups},
    },
    commands::{
        peering::group,
        preview::{self, PreviewError, PreviewFlags, Previewer},
    },
    goflag::FlagSet,
    help::HelpPage,
    input,
    report::{Failure, Report, ResultExt},
    subcommand::{Invocation, PositionalArgs, Subcommand},
};

#[derive(Default)]
pub(crate) struct Create {
    http: ClientFlags,
    allow: bool,
    deny: bool,
    file: bool,
    replace: bool,
    meta: BTreeMap<String, String>,
    preview: PreviewFlags,
}

impl Subcommand for Create {
    const PAGE: HelpPage = HelpPage {
        path: "intention create",
        synopsis: "Create an intention",
        usage: &["[options] SRC DST", "[options] -file FILE..."],
        about: &[
            "Create an intention that allows connections from the source service SRC to the \
             destination service DST. To deny the connections instead, use -deny. With -file, \
             each argument is a JSON file containing one intention, or - for standard input.",
            "$ consul intention create web db",
            "SRC can be a service in a peer cluster. DST must be a service in the local cluster, \
             because each cluster authorizes connections to its own services.",
            "$ consul intention create peer:east/web db",
            "The command fails if an intention with the same source and destination already \
             exists. Use -replace to overwrite the existing intention entirely, unless it has L7 \
             permissions.",
        ],
    };
    const ARGUMENTS: PositionalArgs = PositionalArgs::Accepted;

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, FlagGroups::SERVER_TENANCY);
        set.switch(&mut self.allow, "allow", "Allow the connections (default).");
        set.switch(&mut self.deny, "deny", "Deny the connections.");
        set.switch(
            &mut self.file,
            "file",
            "Read intentions from the JSON files given as arguments.",
        );
        set.switch(
            &mut self.replace,
            "replace",
            "Replace an existing intention with the same source and destination.",
        );
        set.pairs(
            &mut self.meta,
            "meta",
            "Metadata for the intention, in the form key=value. Can be repeated.",
        );
        self.preview.bind(set);
    }

    async fn run(self, call: &mut Invocation<'_>) -> Result<Report, Failure> {
        let previewer = self.preview.start(call, &self.http)?;
        if self.allow && self.deny {
            return Err(Failure::new("Only one of -allow or -deny may be specified."));
        }
        let bodies = self.build_request_bodies(call).context("Error")?;
        let client = call.client(&self.http)?;
        if previewer.is_dry_run() {
            return self.dry_run(&client, &previewer, bodies).await;
        }
        for (body, row) in bodies {
            let write = self.plan(&client, body, row).await?;
            call.print(&self.send(&client, &previewer, write).await?);
        }
        Ok(Report::silent())
    }
}

/// The route by which an intention is written.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Route {
    /// Creates an intention with an ID, as Consul's command does.
    Legacy,
    /// Adds a source to a config entry, which the legacy route cannot edit.
    Add,
    Replace,
}

/// The write of one intention.
struct IntentionWrite {
    body: Value,
    row: IntentionRow,
    /// The qualified source and destination.
    endpoints: [String; 2],
    route: Route,
}

impl IntentionWrite {
    fn request<'a>(&self, client: &'a Client) -> Request<'a> {
        if self.route == Route::Legacy {
            return client.post("/v1/connect/intentions").json(&self.body);
        }
        let [source, destination] = &self.endpoints;
        let request = client.put("/v1/connect/intentions/exact").query("source", source);
        request.query("destination", destination).json(&self.body)
    }

    fn describe_ends(&self) -> String {
        format!("source \"{}\" and destination \"{}\"", self.row.source(), self.row.destination())
    }

    fn error_context(&self) -> String {
        if self.route == Route::Replace {
            format!("Error replacing intention with {}", self.describe_ends())
        } else {
            format!("Error creating intention \"{}\"", self.row.summary())
        }
    }

    fn duplicate_error(&self) -> Failure {
        let context = self.error_context();
        Failure::new(format!("{context}: duplicate intention found; add -replace to overwrite it"))
    }
}

impl Create {
    async fn plan(
        &self,
        client: &Client,
        body: Value,
        row: IntentionRow,
    ) -> Result<IntentionWrite, Failure> {
        let endpoints = ["Source", "Destination"].map(|side| full_name(&body, side));
        let mut write = IntentionWrite { body, row, endpoints, route: Route::Legacy };
        if !self.replace {
            return Ok(write);
        }
        let context =
            format!("Error looking up intention for replacement with {}", write.describe_ends());
        if let Some(existing) = find_intention(client, &write.endpoints).await.context(&context)? {
            write.route = Route::Replace;
            if existing.permissions.is_some_and(|list| !list.is_empty()) {
                return Err(Failure::new(format!(
                    "{}: its L7 permissions would be lost; edit them with 'consul config write', \
                     or run 'consul intention delete' first",
                    write.error_context()
                )));
            }
        }
        Ok(write)
    }

    /// Switches `write` to the route for config entries if `error` calls for that, and otherwise
    /// fails with it.
    async fn fall_back(
        &self,
        client: &Client,
        write: &mut IntentionWrite,
        error: ClientError,
    ) -> Result<(), Failure> {
        let context = write.error_context();
        if write.route != Route::Legacy
            || error.api_error_kind() != Some(ApiErrorKind::IntentionInConfigEntry)
        {
            return Err(error).context(&context);
        }
        // Consul's servers return this error for a duplicate too, which the upsert would overwrite.
        if !self.replace
            && find_intention(client, &write.endpoints).await.context(&context)?.is_some()
        {
            return Err(write.duplicate_error());
        }
        write.route = Route::Add;
        Ok(())
    }

    async fn send(
        &self,
        client: &Client,
        previewer: &Previewer,
        mut write: IntentionWrite,
    ) -> Result<Report, Failure> {
        let (effects, response) = loop {
            let request = write.request(client);
            let effects = previewer.effects(client, &[request.planned()]).await;
            match request.send_ok().await {
                Ok(response) => break (effects, response),
                Err(error) => self.fall_back(client, &mut write, error).await?,
            }
        };
        let [source, destination] = &write.endpoints;
        let (report, way_back) = if write.route == Route::Replace {
            let entry = entry_id(destination);
            (Report::silent(), previewer.way_back.entries(&effects, entry.as_slice()))
        } else {
            let report = Report::line(format!("Created: {}", write.row.summary()));
            (report, vec![previewer.way_back.intention_delete(source, destination)])
        };
        let mut warnings: Vec<String> = response.warnings().map(str::to_owned).collect();
        // An agent of 0.6.0 does not check the references of a single intention.
        if warnings.is_empty() {
            let partition = write.body["DestinationPartition"].as_str().unwrap_or_default();
            warnings.extend(group::warning(client, &write.row.source_peer, partition).await);
        }
        Ok(effects.add_to(report.warnings(warnings.iter().map(String::as_str)), &way_back))
    }

    /// Previews all intentions together, each by the route that its real write would take.
    async fn dry_run(
        &self,
        client: &Client,
        previewer: &Previewer,
        bodies: Vec<(Value, IntentionRow)>,
    ) -> Result<Report, Failure> {
        let mut writes: Vec<IntentionWrite> = Vec::new();
        for (body, row) in bodies {
            let mut write = self.plan(client, body, row).await?;
            // The real command would find the intention of an earlier file.
            if writes.iter().any(|earlier| earlier.endpoints == write.endpoints) {
                if !self.replace {
                    return Err(write.duplicate_error());
                }
                write.route = Route::Replace;
            }
            writes.push(write);
        }
        loop {
            let planned: Vec<Value> =
                writes.iter().map(|it| it.request(client).planned()).collect();
            match preview::fetch(client, &planned).await {
                Ok(previewed) => return Ok(previewer.report(&previewed)),
                Err(PreviewError::Rejected { index, error }) if index < writes.len() => {
                    self.fall_back(client, &mut writes[index], error).await?;
                }
                Err(error) => return Err(error.failure("Error creating intention")),
            }
        }
    }
}

async fn find_intention(
    client: &Client,
    endpoints: &[String; 2],
) -> Result<Option<IntentionRow>, ClientError> {
    let [source, destination] = endpoints.clone();
    let request = client.get("/v1/connect/intentions/exact");
    let response = request.query("source", source).query("destination", destination).send().await;
    let found = response.and_then(|response| response.ok_or_not_found())?;
    found.map(|response| response.json()).transpose()
}

/// An error from building intentions out of the command-line arguments.
#[derive(Debug, thiserror::Error)]
enum CreateError {
    #[error("Must specify two arguments: source and destination")]
    WrongArgCount,
    #[error("Invalid intention {0}: {1}")]
    Name(&'static str, InvalidFullName),
    #[error(
        "Invalid intention source {0:?}: write a peer's service as peer:NAME/[NAMESPACE/]SERVICE"
    )]
    InvalidPeerSource(String),
    #[error(
        "destination {0:?} belongs to a peer, which authorizes connections to its own services; create the intention in that cluster"
    )]
    PeerDestination(String),
    #[error("{0}")]
    Input(#[from] input::InputError),
    #[error("{path}: {reason}")]
    Json { path: String, reason: String },
    #[error(
        "cannot create L7 intention from file \"{0}\" using this CLI; use 'consul config write' instead"
    )]
    L7Permissions(String),
}

impl Create {
    /// Builds the request body of each intention to create, paired with the parsed intention for
    /// use in messages.
    fn build_request_bodies(
        &self,
        call: &mut Invocation<'_>,
    ) -> Result<Vec<(Value, IntentionRow)>, CreateError> {
        let args = std::mem::take(&mut call.args);
        if self.file {
            return args.iter().map(|path| read_intention_file(call, path)).collect();
        }
        let [source, destination] = args.as_slice() else { return Err(CreateError::WrongArgCount) };
        let mut body = json!({
            "SourceType": "consul",
            "Action": if self.deny { "deny" } else { "allow" },
        });
        let from = FullName::parse_lenient(source).map_err(|it| CreateError::Name("source", it))?;
        let to = FullName::parse_lenient(destination)
            .map_err(|it| CreateError::Name("destination", it))?;
        if !to.peer.is_empty() {
            return Err(CreateError::PeerDestination(destination.clone()));
        }
        if !from.peer.is_empty() && !from.partition.is_empty() {
            return Err(CreateError::InvalidPeerSource(source.clone()));
        }
        set_name_fields(&mut body, "Source", from);
        set_name_fields(&mut body, "Destination", to);
        if !self.meta.is_empty() {
            body["Meta"] = json!(self.meta);
        }
        let row = IntentionRow::deserialize(&body).unwrap_or_default();
        Ok(vec![(body, row)])
    }
}

fn read_intention_file(
    call: &mut Invocation<'_>,
    path: &str,
) -> Result<(Value, IntentionRow), CreateError> {
    let text = input::decode_text(input::read_file_or_stdin(call.environment, path))?;
    let json_error = |error: serde_json::Error| CreateError::Json {
        path: path.to_owned(),
        reason: error.to_string(),
    };
    let body: Value = serde_json::from_str(&text).map_err(json_error)?;
    let row = IntentionRow::deserialize(&body).map_err(json_error)?;
    if row.permissions.as_ref().is_some_and(|list| !list.is_empty()) {
        return Err(CreateError::L7Permissions(path.to_owned()));
    }
    Ok((body, row))
}

/// Returns the source or destination name, qualified by any peer, partition and namespace.
fn full_name(body: &Value, side: &str) -> String {
    let part = |field: &str| body[format!("{side}{field}")].as_str().unwrap_or_default();
    let [peer, partition, namespace, name] = ["Peer", "Partition", "NS", "Name"].map(part);
    FullName { peer, partition, namespace, name }.to_string()
}

/// Sets the source or destination fields of `body` to the parts that were given.
fn set_name_fields(body: &mut Value, side: &str, service: FullName<'_>) {
    let FullName { peer, partition, namespace, name } = service;
    let fields = [("Peer", peer), ("Name", name), ("NS", namespace), ("Partition", partition)];
    for (field, value) in fields.into_iter().filter(|(_, value)| !value.is_empty()) {
        body[format!("{side}{field}")] = json!(value);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn body_keeps_exactly_the_given_qualifiers() {
        for (arg, expected) in [
            ("a", json!({ "SourceName": "a" })),
            ("default/a", json!({ "SourceName": "a", "SourceNS": "default" })),
            ("p/n/a", json!({ "SourceName": "a", "SourceNS": "n", "SourcePartition": "p" })),
        ] {
            let mut body = json!({});
            set_name_fields(&mut body, "Source", FullName::parse(arg).unwrap());
            assert_eq!(body, expected);
            assert_eq!(full_name(&body, "Source"), arg);
        }
    }
}
