//! The setup steps of a peering. They are derived from the store, so they survive a reload and
//! reflect changes made with the CLI.

use model::PeeringState;

use super::reach::Reach;
use crate::{
    facts::{Peer, PeerRow},
    look::{Look, Mark, Tone},
    page::{Draft, Tab},
};

/// A setup step and its status.
#[derive(Clone, Debug)]
pub(super) struct Step {
    pub(super) word: &'static str,
    pub(super) mark: Mark,
    pub(super) text: String,
    /// URL of the page that completes the step; empty if there is nothing to do in this cluster.
    pub(super) to: String,
}

const DONE: Mark = Mark::small(Tone::Ok, "done", "Done");
const NOW: Mark = Mark::small(Tone::None, "half", "Next");
const WAITING: Mark = Mark::small(Tone::None, "unknown", "Waiting");
const BROKEN: Mark = Mark::small(Tone::Bad, "critical", "Needs attention");
const PARTLY: Mark = Mark::small(Tone::Warn, "warning", "Needs attention");
const UNENFORCED: Mark = Mark::small(Tone::Warn, "warning", "Not enforced");
const HIDDEN: Mark = Mark::small(Tone::None, "unknown", "Unknown");

/// Returns the four steps: connect, stream, export and authorize.
pub(super) fn steps(look: &Look<'_>, row: &PeerRow, peer: &Peer) -> Vec<Step> {
    let step = |word, mark, text: &str, to: String| Step { word, mark, text: text.to_owned(), to };
    let is_used = row.state != PeeringState::Pending;
    let connect = match is_used {
        true => step("Connect", DONE, "The token was used", String::new()),
        false => step("Connect", NOW, "The token has not been used yet", String::new()),
    };
    let stream = match row.state {
        PeeringState::Active => step("Stream", DONE, "The clusters are connected", String::new()),
        PeeringState::Pending | PeeringState::Establishing => {
            step("Stream", WAITING, "Waiting for the clusters to connect", String::new())
        }
        _ => step("Stream", BROKEN, "The clusters are not connected", String::new()),
    };
    let exports = peer.exported.len();
    let to_export = look.to_peer(&row.name, Tab::Exported);
    let export = match exports {
        0 => step(
            "Export",
            if is_used { NOW } else { WAITING },
            "Choose the services to export",
            to_export,
        ),
        1 => step("Export", DONE, "1 service", to_export),
        _ => step("Export", DONE, &format!("{exports} services"), to_export),
    };
    let first = |is_meant: fn(&Reach) -> bool| {
        let mut all = peer.exported.iter().map(|export| (export, Reach::of(look, export)));
        all.find(|(_, reach)| is_meant(reach))
    };
    let uncalled = first(Reach::is_nobody)
        .or_else(|| first(|reach| *reach == Reach::OutsideMesh))
        .or_else(|| first(|reach| *reach == Reach::Unknown));
    let draft = Draft {
        peer: row.name.clone(),
        destination: uncalled.as_ref().map_or_else(|| "".into(), |(export, _)| export.name.clone()),
        ..Draft::default()
    };
    let to_authorise = look.to("intentions") + &draft.query("?");
    let authorise = match uncalled {
        _ if exports == 0 => {
            step("Authorize", WAITING, "Create intentions for exported services", to_authorise)
        }
        Some((export, Reach::OutsideMesh)) => {
            let text = format!("{} is not in the mesh: intentions do not apply", export.name);
            step("Authorize", UNENFORCED, &text, to_authorise)
        }
        Some((_, Reach::Unknown)) => {
            step("Authorize", HIDDEN, "Needs intention:read", to_authorise)
        }
        Some((export, _)) => {
            let text = format!("No service in the peer may call {}", export.name);
            step("Authorize", PARTLY, &text, to_authorise)
        }
        None => step("Authorize", DONE, "Every exported service allows a source", to_authorise),
    };
    vec![connect, stream, export, authorise]
}
