//! The dialogs that generate a token, establish a peering and delete a peering.

use askama::{Template, filters::HtmlSafe};
use model::{PeeringState, tenancy::DEFAULT};
use syntax::shell::quoted;

use super::{delete::DeleteDialog, form_error::FormError, preview::PreviewPanel};
use crate::{command::Commands, context::RenderContext, data::PeerRow, page::Dialog, url};

/// The HTML `pattern` equivalent of [`model::peering::validate_name`].
pub(super) const NAME_PATTERN: &str = r"[a-z0-9]([a-z0-9\-]*[a-z0-9])?";

/// The lifetime that the form proposes for a token: seven days.
const PROPOSED_EXPIRY: &str = "168h";

/// The "Add peer connection" dialog, with tabs for the acceptor and the dialer.
#[derive(Clone, Debug, Template)]
#[template(path = "dialog_add.html")]
pub(super) struct AddPeerDialog<'a> {
    context: &'a RenderContext<'a>,
    is_establish: bool,
    name: &'a str,
    /// `true` if a peering token was already generated for this peer.
    is_regeneration: bool,
    has_tunnels: bool,
    generate: String,
    establish: String,
    commands: Commands,
    /// The follow-up command to run in the peer cluster.
    next: Commands,
}

impl HtmlSafe for AddPeerDialog<'_> {}

impl<'a> AddPeerDialog<'a> {
    /// Returns the dialog if the page's URL opens it.
    pub(super) fn from_url(context: &'a RenderContext<'a>) -> Option<Self> {
        let (name, is_establish) = match context.dialog()? {
            Dialog::Generate { name } => (name, false),
            Dialog::Establish { name } => (name, true),
            Dialog::Delete(_) | Dialog::Clone(_) | Dialog::EndSession(_) | Dialog::Rollback(_) => {
                return None;
            }
        };
        let href = |dialog: Dialog| context.href("peers") + &dialog.query();
        let example_name = if name.is_empty() { "cluster-02" } else { name };
        let commands = if is_establish {
            establish_command(context, example_name)
        } else {
            generate_token_commands(context, example_name)
        };
        Some(Self {
            context,
            is_establish,
            name,
            is_regeneration: context.data.peer(name).is_some_and(|peer| !peer.is_dialer),
            has_tunnels: &*context.data.page.location.tenancy.partition == DEFAULT,
            generate: href(Dialog::Generate { name: name.clone() }),
            establish: href(Dialog::Establish { name: name.clone() }),
            commands,
            next: Commands::new(format!(
                "consul peering establish -name {} -peering-token \"$(cat token)\"",
                quoted(context.local_name())
            )),
        })
    }
}

fn generate_token_commands(context: &RenderContext<'_>, name: &str) -> Commands {
    let body = serde_json::json!({ "PeerName": name, "ExpiresIn": PROPOSED_EXPIRY }).to_string();
    Commands::new("consul peering generate-token -name ")
        .append_bound("PeerName", quoted(name))
        .append(context.flags())
        .append_bound("flags", format!(" -expires-in {PROPOSED_EXPIRY}"))
        .add_command(context.curl_prefix("--request POST --data "))
        .append_bound("body", quoted(&body))
        .append(format!(" {}", quoted(&context.url(&context.api_path("/v1/peering/token")))))
}

/// Builds the `consul peering establish` command. The command reads the peering token from a file,
/// to keep the token out of the shell history.
fn establish_command(context: &RenderContext<'_>, name: &str) -> Commands {
    Commands::new("consul peering establish -name ")
        .append_bound("PeerName", quoted(name))
        .append(format!("{} -peering-token \"$(cat token)\"", context.partition_flag()))
        .append_bound("flags", String::new())
}

/// Builds the confirmation dialog for deleting a peering.
pub(super) fn delete_dialog(
    context: &RenderContext<'_>,
    peer: &PeerRow,
    back_url: String,
) -> DeleteDialog {
    let (name, api_path) =
        (&*peer.name, format!("/v1/peering/{}", url::encode_segment(&peer.name)));
    let count = |count: Option<usize>| count.filter(|count| *count > 0);
    let services =
        |count| if count == 1 { "1 service".to_owned() } else { format!("{count} services") };
    let imported = count(peer.imported)
        .map(|count| format!("{} imported from {name} will be removed.", services(count)));
    let exported = count(peer.exported)
        .map(|count| format!("{} will no longer be exported to this peer.", services(count)));
    DeleteDialog {
        name: name.to_owned(),
        warning: match peer.state {
            PeeringState::Terminated => "The peer has already deleted this peering.",
            _ => "This cannot be undone. Peering again requires a new token.",
        },
        consequences: imported.into_iter().chain(exported).collect(),
        back_url,
        then: context.href("peers"),
        message: format!("{name} is being deleted"),
        commands: Commands::new(format!(
            "consul peering delete -name {}{}",
            quoted(name),
            context.partition_flag()
        ))
        .add_curl_delete(context, &context.partition_api_path(&api_path)),
        api_path: context.partition_api_path(&api_path),
    }
}
