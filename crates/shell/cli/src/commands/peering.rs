//! `consul peering`: manages cluster peerings. `consul peerings` is an alias.

mod addresses;
mod delete;
mod doctor;
mod establish;
mod exported_services;
mod generate_token;
pub(crate) mod group;
mod list;
pub(crate) mod quota;
mod read;
mod retry;
mod suspend;
pub(crate) mod terms;
mod token_source;
mod tunnel;

pub(crate) use addresses::Addresses;
pub(crate) use delete::Delete;
pub(crate) use doctor::Doctor;
pub(crate) use establish::Establish;
pub(crate) use exported_services::ExportedServices;
pub(crate) use generate_token::GenerateToken;
pub(crate) use list::List;
pub(crate) use read::Read;
pub(crate) use retry::Retry;
pub(crate) use suspend::{Resume, Suspend};

use crate::client::{Client, ClientError, Response};
use crate::help::HelpPage;
use crate::report::Failure;

pub(crate) const GROUP: HelpPage = HelpPage {
    path: "peering",
    synopsis: "Manage cluster peerings",
    usage: &["<subcommand> [options] [args]"],
    about: &[
        "Let services call each other across clusters. In east, generate a token that exports api \
         to west and allows its service web to call it:",
        "$ consul peering generate-token -name west -export api -allow web",
        "In west, use the token, and give web a local port that leads to api:",
        "$ consul peering establish -name east -peering-token <token>",
        "$ consul connect install web -upstream peer:east/api:9100",
        "To export another service later, and allow its caller, run in east:",
        "$ consul services export -name db -consumer-peers west",
        "$ consul intention create peer:west/web db",
        "Either cluster can end the peering with `consul peering delete`.",
        "To diagnose a problem, run `consul peering doctor`. To try all steps on one machine, see \
         `consul help tutorial`.",
    ],
};

const NAME_HELP: &str = "(Required) Name that identifies the peer in the local cluster.";
const META_HELP: &str = "Metadata for the peering, in the form key=value. Can be repeated.";
pub(super) const FORMAT_HELP: &str = "Output format: pretty (default) or json.";

/// Output format.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Format {
    Pretty,
    Json,
}

/// Parses the `-format` flag; empty means the default.
pub(super) fn parse_format(text: &str) -> Result<Format, Failure> {
    match text {
        "" | "pretty" => Ok(Format::Pretty),
        "json" => Ok(Format::Json),
        _ => Err(Failure::new("Invalid format, valid formats are {pretty|json}")),
    }
}

/// Fails if a required flag is empty.
fn require_flag<'a>(value: &'a str, flag: &str) -> Result<&'a str, Failure> {
    if value.is_empty() {
        return Err(Failure::new(format!("Missing the required -{flag} flag")));
    }
    Ok(value)
}

/// Fetches a peering by name.
async fn fetch_peering(client: &Client, name: &str) -> Result<Option<Response>, ClientError> {
    client.get(&api_path(name)).send_optional().await
}

/// Returns the path of a peering. Names ignore case, which tells two of them from other endpoints.
fn api_path(name: &str) -> String {
    let name = match name {
        "token" => "Token",
        "establish" => "Establish",
        name => name,
    };
    format!("/v1/peering/{name}")
}

/// Returns the error for a peering that does not exist.
fn not_found_error(name: &str) -> Failure {
    Failure::new(format!("No peering with name {name} found."))
}
