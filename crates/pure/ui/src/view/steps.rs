//! The setup steps of a peering. They are derived from the store, so they survive a reload and
//! reflect changes made with the CLI.

use model::PeeringState;

use super::allowed_callers::AllowedCallers;
use crate::{
    context::{Badge, RenderContext, Tone},
    data::{Peer, PeerRow},
    page::{IntentionDraft, Tab},
};

/// A setup step and its status.
#[derive(Clone, Debug)]
pub(super) struct Step {
    pub(super) word: &'static str,
    pub(super) mark: Badge,
    pub(super) text: String,
    /// URL of the page that completes the step; empty if there is nothing to do in this cluster.
    pub(super) to: String,
}

const DONE: Badge = Badge::small(Tone::Ok, "done", "Done");
const CURRENT: Badge = Badge::small(Tone::None, "half", "Next");
const WAITING: Badge = Badge::small(Tone::None, "unknown", "Waiting");
const BROKEN: Badge = Badge::small(Tone::Bad, "critical", "Needs attention");
const INCOMPLETE: Badge = Badge::small(Tone::Warn, "warning", "Needs attention");
const UNENFORCED: Badge = Badge::small(Tone::Warn, "warning", "Not enforced");
const HIDDEN: Badge = Badge::small(Tone::None, "unknown", "Unknown");

/// Returns the four steps: connect, stream, export and authorize.
pub(super) fn steps(context: &RenderContext<'_>, row: &PeerRow, peer: &Peer) -> Vec<Step> {
    let step = |word, mark, text: &str, to: String| Step { word, mark, text: text.to_owned(), to };
    let is_token_used = row.state != PeeringState::Pending;
    let connect = match is_token_used {
        true => step("Connect", DONE, "The token was used", String::new()),
        false => step("Connect", CURRENT, "The token has not been used yet", String::new()),
    };
    let stream = match row.state {
        PeeringState::Active => step("Stream", DONE, "The clusters are connected", String::new()),
        PeeringState::Pending | PeeringState::Establishing => {
            step("Stream", WAITING, "Waiting for the clusters to connect", String::new())
        }
        _ => step("Stream", BROKEN, "The clusters are not connected", String::new()),
    };
    let exports = peer.exported.len();
    let to_export = context.to_peer(&row.name, Tab::Exported);
    let export = match exports {
        0 => step(
            "Export",
            if is_token_used { CURRENT } else { WAITING },
            "Choose the services to export",
            to_export,
        ),
        1 => step("Export", DONE, "1 service", to_export),
        _ => step("Export", DONE, &format!("{exports} services"), to_export),
    };
    let first = |predicate: fn(&AllowedCallers) -> bool| {
        let mut all =
            peer.exported.iter().map(|export| (export, AllowedCallers::new(context, export)));
        all.find(|(_, reach)| predicate(reach))
    };
    let first_problem = first(AllowedCallers::denies_all)
        .or_else(|| first(|reach| *reach == AllowedCallers::OutsideMesh))
        .or_else(|| first(|reach| *reach == AllowedCallers::Unknown));
    let draft = IntentionDraft {
        peer: row.name.clone(),
        destination: first_problem
            .as_ref()
            .map_or_else(|| "".into(), |(export, _)| export.name.clone()),
        ..IntentionDraft::default()
    };
    let to_authorize = context.to("intentions") + &draft.query("?");
    let authorize = match first_problem {
        _ if exports == 0 => {
            step("Authorize", WAITING, "Create intentions for exported services", to_authorize)
        }
        Some((export, AllowedCallers::OutsideMesh)) => {
            let text = format!("{} is not in the mesh: intentions do not apply", export.name);
            step("Authorize", UNENFORCED, &text, to_authorize)
        }
        Some((_, AllowedCallers::Unknown)) => {
            step("Authorize", HIDDEN, "Needs intention:read", to_authorize)
        }
        Some((export, _)) => {
            let text = format!("No service in the peer may call {}", export.name);
            step("Authorize", INCOMPLETE, &text, to_authorize)
        }
        None => step("Authorize", DONE, "Every exported service allows a source", to_authorize),
    };
    vec![connect, stream, export, authorize]
}
