//! The dialogs that generate a token, establish a peering and delete a peering.

use askama::{Template, filters::HtmlSafe};
use model::PeeringState;
use syntax::shell::quoted;

use super::{answer::Answer, delete::Delete};
use crate::{command::Commands, facts::PeerRow, look::Look, page::Dialog, url};

/// The HTML `pattern` equivalent of [`model::peering::validate_name`].
const NAME: &str = r"[a-z0-9]([a-z0-9\-]*[a-z0-9])?";

/// The "Add peer connection" dialog, with tabs for the acceptor and the dialer.
#[derive(Clone, Debug, Template)]
#[template(path = "dialog_add.html")]
pub(super) struct Add<'a> {
    look: &'a Look<'a>,
    establishes: bool,
    name: &'a str,
    /// `true` if a token was already generated for this peer.
    is_again: bool,
    generate: String,
    establish: String,
    commands: Commands,
    /// The command to run in the other cluster.
    next: Commands,
}

impl HtmlSafe for Add<'_> {}

impl<'a> Add<'a> {
    /// Returns the dialog if the page's URL opens it.
    pub(super) fn of(look: &'a Look<'a>) -> Option<Self> {
        let (name, establishes) = match look.dialog()? {
            Dialog::Generate { name } => (name, false),
            Dialog::Establish { name } => (name, true),
            Dialog::Delete(_) | Dialog::Clone(_) => return None,
        };
        let to = |dialog: Dialog| look.to("peers") + &dialog.query();
        let shown = if name.is_empty() { "cluster-02" } else { name };
        let commands = if establishes { establish(look, shown) } else { generate(look, shown) };
        Some(Self {
            look,
            establishes,
            name,
            is_again: look.facts.peer(name).is_some_and(|peer| !peer.dials),
            generate: to(Dialog::Generate { name: name.clone() }),
            establish: to(Dialog::Establish { name: name.clone() }),
            commands,
            next: Commands::new(format!(
                "consul peering establish -name {} -peering-token \"$(cat token)\"",
                quoted(look.here())
            )),
        })
    }
}

fn generate(look: &Look<'_>, name: &str) -> Commands {
    let body = serde_json::json!({ "PeerName": name }).to_string();
    Commands::new("consul peering generate-token -name ")
        .follow("PeerName", quoted(name))
        .then(look.partition_flag())
        .and(look.curl("--request POST --data "))
        .follow("body", quoted(&body))
        .then(format!(" {}", quoted(&look.url(&look.call_partition("/v1/peering/token")))))
}

/// Builds the `establish` command. It reads the token from a file to keep it out of the shell
/// history.
fn establish(look: &Look<'_>, name: &str) -> Commands {
    Commands::new("consul peering establish -name ")
        .follow("PeerName", quoted(name))
        .then(format!("{} -peering-token \"$(cat token)\"", look.partition_flag()))
}

/// Builds the confirmation dialog for deleting a peering.
pub(super) fn delete(look: &Look<'_>, peer: &PeerRow, back: String) -> Delete {
    let (name, call) = (&*peer.name, format!("/v1/peering/{}", url::segment(&peer.name)));
    let count = |count: Option<usize>| count.filter(|count| *count > 0);
    let services =
        |count| if count == 1 { "1 service".to_owned() } else { format!("{count} services") };
    let imported = count(peer.imported)
        .map(|count| format!("{} imported from {name} will be removed.", services(count)));
    let exported = count(peer.exported)
        .map(|count| format!("{} will no longer be exported to this peer.", services(count)));
    Delete {
        name: name.to_owned(),
        warning: match peer.state {
            PeeringState::Terminated => "The peer has already deleted this peering.",
            _ => "This cannot be undone. Peering again requires a new token.",
        },
        losses: imported.into_iter().chain(exported).collect(),
        back,
        then: look.to("peers"),
        said: format!("{name} is being deleted"),
        commands: Commands::new(format!(
            "consul peering delete -name {}{}",
            quoted(name),
            look.partition_flag()
        ))
        .and_delete(look, &look.call_partition(&call)),
        call: look.call_partition(&call),
    }
}
