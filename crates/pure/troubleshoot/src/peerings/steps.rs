//! Converts between the remedy of a finding and the released steps of a diagnosis.
//!
//! A leader sends only steps, whose purposes and commands are text. No other module of this crate
//! interprets that text. Unlike a remedy, steps can be alternatives, and run in several clusters.

use model::{error_phrase::UNKNOWN_PEER_NAME, peering::Step};

use crate::{
    commands::{Command, PeeringVerb, Scope},
    report::Remedy,
};

/// The purpose of a step that follows a repair, and is no remedy by itself.
pub(super) const AFTER_REPAIR: &str = "After fixing the cause:";

/// Returns the purpose of a step that has none other than to say where it runs.
pub(super) fn place(host: &str, peer: &str) -> String {
    match (host, peer) {
        ("", "") => "Here:".to_owned(),
        ("", place) | (place, "") => format!("On {place}:"),
        (host, peer) => format!("On {host} in {peer}:"),
    }
}

/// Returns a step for each command, except one that would print this diagnosis again.
pub(super) fn from_remedy(remedy: &Remedy) -> Vec<Step> {
    let step = |command: &String| Step {
        purpose: place(&remedy.host, &remedy.peer),
        command: command.clone(),
        peer: remedy.peer.clone(),
        host: remedy.host.clone(),
        credential: Some(remedy.credential),
        ..Step::default()
    };
    let this = Command::Peering { verb: PeeringVerb::Doctor, scope: Scope::NONE, name: "" };
    remedy.commands().iter().map(step).filter(|it| !runs_here(it, this)).collect()
}

/// Returns `true` if `step` runs `command` in this cluster, with any further flags.
fn runs_here(step: &Step, command: Command<'_>) -> bool {
    step.credential.is_some()
        && step.peer.is_empty()
        && step.host.is_empty()
        && step.command.starts_with(&command.to_string())
}

/// Formats a step as a part of a sentence.
pub(super) fn describe_step(step: &Step) -> String {
    let command = match step.remark.as_str() {
        "" => format!("`{}`", step.command),
        remark => format!("`{}` ({remark})", step.command),
    };
    let parts = [&step.purpose, &step.location, &command].map(String::as_str);
    parts.into_iter().filter(|it| !it.is_empty()).collect::<Vec<_>>().join(" ")
}

/// Turns the steps of the first purpose into commands. The others are alternatives, and stay text.
/// So do all steps if they run in several places or have a placeholder. The table's `advice` comes
/// first if `is_advised`, or if no step repairs anything.
pub(super) fn to_remedy(steps: &[Step], advice: String, is_advised: bool) -> Remedy {
    let steps: Vec<&Step> = steps.iter().filter(|it| !runs_here(it, Command::Doctor)).collect();
    let is_general = is_advised || steps.iter().all(|it| it.purpose == AFTER_REPAIR);
    let advice = is_general.then_some(advice);
    let mut remedy = Remedy::default();
    let mut introduction = None;
    if let Some(first) = steps.first()
        && steps.iter().all(|it| {
            it.credential.is_some()
                && (&it.peer, &it.host) == (&first.peer, &first.host)
                && !it.command.contains(UNKNOWN_PEER_NAME)
        })
    {
        let own =
            steps.iter().take_while(|it| it.purpose.is_empty() || it.purpose == first.purpose);
        // A remark between two commands is something that the operator does by hand.
        let is_manual = !first.remark.is_empty() && own.clone().count() > 1;
        if !is_manual {
            let credential = own.clone().filter_map(|it| it.credential).max().unwrap_or_default();
            remedy.set_received(own.map(|it| it.command.clone()).collect(), credential);
            remedy.peer.clone_from(&first.peer);
            remedy.host.clone_from(&first.host);
            let has_goal =
                !first.purpose.is_empty() && first.purpose != place(&first.host, &first.peer);
            introduction = has_goal.then(|| first.purpose.clone());
        }
    }
    let others = steps.iter().skip(remedy.commands().len()).map(|it| describe_step(it) + ".");
    let sentences: Vec<String> = advice.into_iter().chain(others).chain(introduction).collect();
    remedy.text = sentences.join(" ");
    remedy
}
