//! The peer page: imported and exported services, data age and setup steps.

use std::collections::BTreeSet;

use askama::{Template, filters::Safe};
use model::Str;
use syntax::shell::quoted;

use super::{
    ICONS,
    button::Button,
    fresh::Fresh,
    joined,
    menu::Menu,
    peer_dialogs::delete,
    peers::menu,
    reach::Reach,
    steps::{Step, steps},
    trouble::Trouble,
};
use crate::{
    command::Commands,
    facts::{Act, ExportRow, Peer, PeerRow, ServiceRow},
    look::{Look, Mark},
    page::{Dialog, Tab, Topic},
    url,
};

#[derive(Template)]
#[template(path = "peer.html")]
pub(super) struct View<'a> {
    look: &'a Look<'a>,
    icons: &'static str,
    peer: &'a Peer,
    row: &'a PeerRow,
    menu: Menu,
    mark: Mark,
    trouble: Option<Trouble>,
    fresh: Fresh,
    tab: Tab,
    tabs: Vec<TabLink>,
    steps: Vec<Step>,
    export: Button,
    commands: Commands,
    dialog: String,
}

struct TabLink {
    word: &'static str,
    to: String,
    count: Option<usize>,
    is_current: bool,
}

impl<'a> View<'a> {
    pub(super) fn new(look: &'a Look<'a>, row: &'a PeerRow, peer: &'a Peer) -> Self {
        let tab = match look.facts.page.topic {
            Topic::Peer { tab, .. } => tab,
            _ => Tab::Overview,
        };
        let link = |of: Tab, word: &'static str, count: Option<usize>| TabLink {
            word,
            to: look.to_peer(&peer.name, of),
            count,
            is_current: of == tab,
        };
        let mut tabs = vec![
            link(Tab::Overview, "Details", None),
            link(Tab::Imported, "Imported services", Some(peer.imported.len())),
            link(Tab::Exported, "Exported services", Some(peer.exported.len())),
        ];
        if row.dials {
            tabs.push(link(Tab::Addresses, "Server addresses", Some(peer.addresses.len())));
        }
        let dialog = match look.dialog() {
            Some(Dialog::Delete(_)) => delete(look, row, look.to_peer(&peer.name, tab)).to_string(),
            _ => String::new(),
        };
        Self {
            look,
            icons: ICONS,
            peer,
            row,
            menu: menu(look, row, "peer-title".to_owned()),
            mark: Mark::peer(row),
            trouble: Trouble::of(row),
            fresh: Fresh::of(look, row),
            tab,
            tabs,
            steps: steps(look, row, peer),
            export: Button::link(
                "Export services",
                look.to(&format!("peers/{}/export", url::segment(&peer.name))),
                look.lacking(Act::Export),
            )
            .main(peer.exported.is_empty()),
            commands: commands(look, &peer.name, tab),
            dialog,
        }
    }

    /// Returns a service's health badge, which is unknown while the peer is disconnected.
    fn health(&self, service: &ServiceRow) -> Mark {
        Mark::health((!self.row.is_stale()).then_some(service.status))
    }

    fn lane(&self) -> Safe<&'static str> {
        Safe(if self.row.is_stale() { r#" data-tone="bad""# } else { "" })
    }

    const fn services(&self, count: usize) -> &'static str {
        if count == 1 { "service" } else { "services" }
    }

    fn joined(&self, words: &BTreeSet<Str>) -> String {
        joined(words)
    }

    fn callers(&self, export: &ExportRow) -> String {
        Reach::of(self.look, export).to_string()
    }
}

/// Builds the commands equivalent to the open tab.
fn commands(look: &Look<'_>, name: &str, tab: Tab) -> Commands {
    let (flags, word) = (look.partition_flag(), quoted(name));
    let escaped = url::segment(name);
    match tab {
        Tab::Imported => Commands::default()
            .and_get(look, &look.call(&format!("/v1/health/service/?peer={escaped}"))),
        Tab::Exported => {
            Commands::new(format!("consul peering exported-services -name {word}{flags}"))
                .and_get(look, &look.call("/v1/exported-services"))
        }
        _ => Commands::new(format!("consul peering read -name {word}{flags}"))
            .and_get(look, &look.call(&format!("/v1/peering/{escaped}"))),
    }
}
