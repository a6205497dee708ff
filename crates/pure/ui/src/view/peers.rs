//! The list of peers.

use askama::Template;
use model::PeeringState;

use super::{
    ICONS,
    bar::FilterBar,
    button::Button,
    footer::ListFooter,
    menu::Menu,
    note::Note,
    panel::ReportPanel,
    peer_dialogs::{AddPeerDialog, delete_dialog},
    retry::RetryButton,
};
use crate::{
    command::Commands,
    context::{Badge, RenderContext},
    data::{PeerRow, UiAction},
    page::{Dialog, Sort, Tab},
    url::element_id,
};

#[derive(Template)]
#[template(path = "peers.html")]
pub(super) struct View<'a> {
    context: &'a RenderContext<'a>,
    icons: &'static str,
    /// The "Add peer connection" button; `None` if peering is disabled.
    add: Option<Button>,
    is_filtered: bool,
    bar: FilterBar,
    rows: Vec<Row<'a>>,
    footer: ListFooter,
    diagnosis: Option<ReportPanel>,
    commands: Commands,
    dialog: String,
}

struct Row<'a> {
    id: String,
    peer: &'a PeerRow,
    mark: Badge,
    menu: Menu,
    note: Note,
    retry: Option<RetryButton>,
}

impl<'a> View<'a> {
    pub(super) fn new(context: &'a RenderContext<'a>) -> Self {
        let list = &context.data.page.list;
        let can_add = context.shell.peering_setting().is_none();
        let missing_permission = context.missing_permission(UiAction::ManagePeerings);
        let add = Button::dialog(
            "Add peer connection",
            context.href("peers?add=generate"),
            missing_permission,
        )
        .main(true);
        let texts = |peer: &'a PeerRow| {
            [&*peer.name, &*peer.id, &*peer.datacenter, peer.group.as_deref().unwrap_or_default()]
        };
        let found = context.data.peers.iter().filter(|peer| list.matches("", texts(peer)));
        let mut rows: Vec<Row<'a>> = found.map(|peer| row(context, peer)).collect();
        let statuses: Vec<_> = rows.iter().map(|row| (row.mark.word, row.mark.tone)).collect();
        rows.retain(|row| list.matches_status(row.mark.word));
        if list.sort == Sort::Severity {
            rows.sort_by_key(|row| sort_key(row.peer));
        }
        let dialog = match context.dialog() {
            Some(Dialog::Delete(name)) => {
                let peer = context.data.peer(name);
                peer.map(|peer| delete_dialog(context, peer, context.href("peers")).to_string())
            }
            _ if can_add => AddPeerDialog::from_url(context).map(|dialog| dialog.to_string()),
            _ => None,
        };
        Self {
            context,
            icons: ICONS,
            add: can_add.then_some(add),
            is_filtered: !list.query().is_empty(),
            bar: FilterBar::new(context, "peers", "Search name or ID", &statuses),
            footer: ListFooter::paginate(context, &mut rows),
            rows,
            diagnosis: ReportPanel::peerings(context),
            commands: Commands::new(format!("consul peering list{}", context.partition_flag()))
                .add_curl_get(context, &context.partition_api_path("/v1/peerings")),
            dialog: dialog.unwrap_or_default(),
        }
    }
}

/// Returns the sort key that puts peers that need attention first.
fn sort_key(peer: &PeerRow) -> u8 {
    match peer.state {
        PeeringState::Failing => 0,
        PeeringState::Active if peer.is_degraded() || peer.condition.is_some() => 1,
        PeeringState::Terminated => 2,
        PeeringState::Pending | PeeringState::Establishing => 3,
        PeeringState::Deleting => 4,
        PeeringState::Active => 5,
    }
}

fn row<'a>(context: &RenderContext<'_>, peer: &'a PeerRow) -> Row<'a> {
    let id = element_id("p", &[&peer.name]);
    Row {
        menu: menu(context, peer, format!("{id}.name")),
        mark: Badge::peer(peer),
        note: note(context, peer),
        retry: RetryButton::for_peer(context, peer),
        peer,
        id,
    }
}

/// Builds a peer's action menu. If the peering is being deleted, the menu offers only "View".
pub(super) fn menu(context: &RenderContext<'_>, peer: &PeerRow, label_id: String) -> Menu {
    let dialog_url = |dialog: Dialog| context.href("peers") + &dialog.query();
    let name = &peer.name;
    let menu = Menu::new(label_id)
        .with_link("View", context.peer_url(name, Tab::Overview))
        .with_missing_permission(context.missing_permission(UiAction::ManagePeerings));
    if peer.state == PeeringState::Deleting {
        return menu;
    }
    let menu = if peer.is_dialer {
        menu
    } else {
        menu.with_dialog(
            "Regenerate token",
            dialog_url(Dialog::Generate { name: name.clone().into() }),
        )
    };
    menu.with_delete(dialog_url(Dialog::Delete(name.clone().into())))
}

/// Describes a peer's problem and links to the next step.
pub(super) fn note(context: &RenderContext<'_>, peer: &PeerRow) -> Note {
    let trouble = || peer.trouble.clone().unwrap_or_default();
    let page = || context.peer_url(&peer.name, Tab::Overview);
    let dialog_url = |dialog: Dialog| context.href("peers") + &dialog.query();
    if let Some(finding) = peer.condition.as_ref().filter(|_| !peer.is_stale()) {
        return Note::of_summary(&finding.summary, context.now).with_link(page(), "Details");
    }
    match peer.state {
        PeeringState::Failing if peer.trouble.is_some() => {
            Note::new(trouble()).with_link(page(), "Troubleshoot")
        }
        PeeringState::Failing => {
            Note::new("The peer is not responding.").with_link(page(), "Troubleshoot")
        }
        PeeringState::Active if peer.is_degraded() => Note::new(trouble()),
        PeeringState::Pending => {
            Note::new("The token has not been used yet.").with_link(page(), "Continue setup")
        }
        PeeringState::Establishing => Note::new(trouble()),
        PeeringState::Terminated
            if context.missing_permission(UiAction::ManagePeerings).is_none() =>
        {
            Note::new("The peer deleted this peering.").with_dialog(
                dialog_url(Dialog::Delete(peer.name.clone().into())),
                "Delete local peering",
            )
        }
        PeeringState::Terminated => Note::new("The peer deleted this peering."),
        PeeringState::Deleting | PeeringState::Active => Note::default(),
    }
}
