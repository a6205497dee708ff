//! The setup checklist of a peering. The status of each step is derived from the store, so it
//! survives a page reload and reflects changes made with the CLI.

use model::PeeringState;

use super::allowed_callers::AllowedCallers;
use crate::{
    context::{Badge, RenderContext, Tone},
    data::{Peer, PeerRow},
    page::{IntentionDraft, Tab},
};

/// A setup step and its status.
#[derive(Clone, Debug)]
pub(super) struct SetupStep {
    pub(super) word: &'static str,
    pub(super) mark: Badge,
    pub(super) text: String,
    /// URL of the page that completes the step; empty if there is nothing to do in this cluster.
    pub(super) href: String,
}

const DONE_BADGE: Badge = Badge::small(Tone::Ok, "done", "Done");
const NEXT_STEP_BADGE: Badge = Badge::small(Tone::None, "half", "Next");
const WAITING_BADGE: Badge = Badge::small(Tone::None, "unknown", "Waiting");
const FAILED_BADGE: Badge = Badge::small(Tone::Bad, "critical", "Needs attention");
const INCOMPLETE_BADGE: Badge = Badge::small(Tone::Warn, "warning", "Needs attention");
const UNENFORCED_BADGE: Badge = Badge::small(Tone::Warn, "warning", "Not enforced");
const OPTIONAL_BADGE: Badge = Badge::small(Tone::None, "unknown", "Optional");
const UNKNOWN_BADGE: Badge = Badge::small(Tone::None, "unknown", "Unknown");

/// Returns the four steps: connect, stream, export and authorize.
pub(super) fn steps(context: &RenderContext<'_>, row: &PeerRow, peer: &Peer) -> Vec<SetupStep> {
    let step = |word, mark, text: &str, href: String| SetupStep {
        word,
        mark,
        text: text.to_owned(),
        href,
    };
    let is_token_used = row.state != PeeringState::Pending;
    let connect = if is_token_used {
        step("Connect", DONE_BADGE, "The token was used", String::new())
    } else {
        step("Connect", NEXT_STEP_BADGE, "The token has not been used yet", String::new())
    };
    let stream = match row.state {
        PeeringState::Active => {
            step("Stream", DONE_BADGE, "The clusters are connected", String::new())
        }
        PeeringState::Pending | PeeringState::Establishing => {
            step("Stream", WAITING_BADGE, "Waiting for the clusters to connect", String::new())
        }
        _ => step("Stream", FAILED_BADGE, "The clusters are not connected", String::new()),
    };
    let exports = peer.exported.len();
    let export_url = context.peer_url(&row.name, Tab::Exported);
    let only_imports = exports == 0 && !peer.imported.is_empty();
    let export = match exports {
        0 if only_imports => {
            step("Export", OPTIONAL_BADGE, "This cluster only imports", export_url)
        }
        0 => step(
            "Export",
            if is_token_used { NEXT_STEP_BADGE } else { WAITING_BADGE },
            "Choose the services to export",
            export_url,
        ),
        1 => step("Export", DONE_BADGE, "1 service", export_url),
        _ => step("Export", DONE_BADGE, &format!("{exports} services"), export_url),
    };
    let find_export = |predicate: fn(&AllowedCallers) -> bool| {
        let mut all =
            peer.exported.iter().map(|export| (export, AllowedCallers::new(context, export)));
        all.find(|(_, callers)| predicate(callers))
    };
    let first_problem = find_export(AllowedCallers::denies_all)
        .or_else(|| find_export(|callers| *callers == AllowedCallers::OutsideMesh))
        .or_else(|| find_export(|callers| *callers == AllowedCallers::Unknown));
    let draft = IntentionDraft {
        peer: row.name.clone().into(),
        destination: first_problem
            .as_ref()
            .map_or_else(|| "".into(), |(export, _)| export.name.clone().into()),
        ..IntentionDraft::default()
    };
    let authorize_url = context.href("intentions") + &draft.query("?");
    let authorize = match first_problem {
        _ if only_imports => step(
            "Authorize",
            OPTIONAL_BADGE,
            "The peer's intentions decide on calls to imported services",
            String::new(),
        ),
        _ if exports == 0 => step(
            "Authorize",
            WAITING_BADGE,
            "Create intentions for exported services",
            authorize_url,
        ),
        Some((export, AllowedCallers::OutsideMesh)) => {
            let text = format!("{} is not in the mesh: intentions do not apply", export.name);
            step("Authorize", UNENFORCED_BADGE, &text, authorize_url)
        }
        Some((_, AllowedCallers::Unknown)) => {
            step("Authorize", UNKNOWN_BADGE, "Needs intention:read", authorize_url)
        }
        Some((export, _)) => {
            let text = format!("No service in the peer may call {}", export.name);
            step("Authorize", INCOMPLETE_BADGE, &text, authorize_url)
        }
        None => {
            step("Authorize", DONE_BADGE, "Every exported service allows a source", authorize_url)
        }
    };
    vec![connect, stream, export, authorize]
}
