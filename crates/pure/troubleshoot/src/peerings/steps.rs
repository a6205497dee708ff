//! The released steps of a diagnosis, and their conversion to the remedy of a finding.

use model::peering::Step;

use crate::{commands::Command, report::Remedy};

/// The purpose of a step that follows a repair, and is no remedy by itself.
pub(super) const AFTER_REPAIR: &str = "After fixing the cause:";

/// Returns `true` if `step` runs `command` in this cluster, with any further flags.
pub(super) fn runs_here(step: &Step, command: Command<'_>) -> bool {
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
/// So do all steps if they run in several places or have a placeholder.
pub(super) fn remedy(advice: Option<String>, steps: &[&Step]) -> Remedy {
    let mut remedy = Remedy::default();
    let mut introduction = None;
    if let Some(first) = steps.first()
        && steps.iter().all(|it| {
            it.credential.is_some()
                && (&it.peer, &it.host) == (&first.peer, &first.host)
                && !it.command.contains(model::error_phrase::UNKNOWN_PEER_NAME)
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
            let is_place = |it: &str| matches!(it, "" | "Here:") || it.starts_with("On ");
            introduction = (!is_place(&first.purpose)).then(|| first.purpose.clone());
        }
    }
    let others = steps.iter().skip(remedy.commands().len()).map(|it| describe_step(it) + ".");
    let sentences: Vec<String> = advice.into_iter().chain(others).chain(introduction).collect();
    remedy.text = sentences.join(" ");
    remedy
}
