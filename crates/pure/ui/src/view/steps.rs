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

const NEXT_STEP_BADGE: Badge = Badge::small(Tone::None, "half", "Next");
const WAITING_BADGE: Badge = Badge::small(Tone::None, "unknown", "Waiting");
const FAILED_BADGE: Badge = Badge::small(Tone::Bad, "critical", "Needs attention");
const INCOMPLETE_BADGE: Badge = Badge::small(Tone::Warn, "warning", "Needs attention");
const UNENFORCED_BADGE: Badge = Badge::small(Tone::Warn, "warning", "Not enforced");
const UNKNOWN_BADGE: Badge = Badge::small(Tone::None, "unknown", "Unknown");

/// Returns the steps that are not complete, with their numbers: connect, stream, export and
/// authorize. A cluster that only imports needs neither of the last two.
pub(super) fn remaining_steps(
    context: &RenderContext<'_>,
    row: &PeerRow,
    peer: &Peer,
) -> Vec<(usize, SetupStep)> {
    let step = |word, mark, text: &str, href: String| {
        Some(SetupStep { word, mark, text: text.to_owned(), href })
    };
    let is_token_used = row.state != PeeringState::Pending;
    let connect = if is_token_used {
        None
    } else {
        step("Connect", NEXT_STEP_BADGE, "The token has not been used yet", String::new())
    };
    let stream = match row.state {
        PeeringState::Active => None,
        PeeringState::Pending | PeeringState::Establishing => {
            step("Stream", WAITING_BADGE, "Waiting for the clusters to connect", String::new())
        }
        _ => step("Stream", FAILED_BADGE, "The clusters are not connected", String::new()),
    };
    // A suspension withdraws what is shared, and leaves no step to repeat.
    let is_suspended = peer.is_suspended();
    let shares_nothing = peer.exported.is_empty() && peer.imported.is_empty() && !is_suspended;
    let export = if shares_nothing {
        let mark = if is_token_used { NEXT_STEP_BADGE } else { WAITING_BADGE };
        step(
            "Export",
            mark,
            "Choose the services to export",
            context.peer_url(&row.name, Tab::Exported),
        )
    } else {
        None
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
    let form_url = match &first_problem {
        Some((export, _)) => context.href_in_namespace("", &export.namespace, "intentions"),
        None => context.href("intentions"),
    };
    let authorize_url = form_url + &draft.query("?");
    let authorize = match first_problem {
        _ if shares_nothing => step(
            "Authorize",
            WAITING_BADGE,
            "Create intentions for exported services",
            authorize_url,
        ),
        Some((export, AllowedCallers::OutsideMesh)) => {
            let text =
                format!("{} is not in the mesh: intentions do not apply", export.full_name());
            step("Authorize", UNENFORCED_BADGE, &text, authorize_url)
        }
        Some((_, AllowedCallers::Unknown)) => {
            step("Authorize", UNKNOWN_BADGE, "Needs intention:read", authorize_url)
        }
        Some((export, _)) => {
            let text = format!("No service in the peer may call {}", export.full_name());
            step("Authorize", INCOMPLETE_BADGE, &text, authorize_url)
        }
        None => None,
    };
    let steps = (1..).zip([connect, stream, export, authorize]);
    steps.filter_map(|(number, step)| Some((number, step?))).collect()
}
