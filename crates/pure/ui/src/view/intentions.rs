//! The intention list and the form that creates or edits an intention.

use askama::Template;
use model::service_list::is_same_service;
use syntax::shell::{quote_arguments, quoted};

use super::{
    ICONS,
    bar::FilterBar,
    button::Button,
    cluster::ClusterLabel,
    delete::DeleteDialog,
    footer::ListFooter,
    form_error::FormError,
    menu::Menu,
    rule::{display_name, effect_badge},
};
use crate::{
    command::Commands,
    context::{Badge, RenderContext},
    data::{Effect, Intentions, Rule, UiAction},
    page::{Dialog, IntentionDraft, ListOptions},
    url,
};

#[derive(Template)]
#[template(path = "intentions.html")]
pub(super) struct View<'a> {
    context: &'a RenderContext<'a>,
    icons: &'static str,
    data: &'a Intentions,
    draft: &'a IntentionDraft,
    /// The choices for the source peer. The preselected peer is included even if the ACL token
    /// cannot list it. Otherwise the form would write an intention for a local source service of
    /// the same name.
    peers: Vec<&'a str>,
    /// `true` if Deny is selected.
    is_deny: bool,
    description: &'a str,
    may_write: bool,
    bar: FilterBar,
    is_filtered: bool,
    rows: Vec<Row<'a>>,
    footer: ListFooter,
    save: Button,
    commands: Commands,
    dialog: String,
}

struct Row<'a> {
    id: String,
    rule: &'a Rule,
    caller: String,
    cluster: ClusterLabel,
    mark: Badge,
    menu: Menu,
}

impl<'a> View<'a> {
    pub(super) fn new(
        context: &'a RenderContext<'a>,
        data: &'a Intentions,
        draft: &'a IntentionDraft,
    ) -> Self {
        let list = &context.data.page.list;
        let matches_search = |rule: &&Rule| {
            list.matches(&rule.peer, [&*rule.source, &*rule.destination, &*rule.description])
        };
        let mut rows: Vec<Row<'a>> =
            data.rules.iter().filter(matches_search).map(|rule| row(context, rule)).collect();
        let statuses: Vec<_> = rows.iter().map(|row| (row.mark.word, row.mark.tone)).collect();
        rows.retain(|row| list.matches_status(row.mark.word));
        let deleted = match context.dialog() {
            Some(Dialog::Delete(id)) => {
                let is_target =
                    |rule: &&Rule| rule.element_id() == **id && rule.missing_permission.is_none();
                data.rules.iter().find(is_target)
            }
            _ => None,
        };
        let namespace = &context.data.page.location.tenancy.namespace;
        let edited = data.rules.iter().find(|rule| {
            rule.is_editable_in(namespace)
                && (&rule.peer, &rule.source) == (&draft.peer, &draft.source)
                && is_same_service(&rule.destination, &draft.destination)
        });
        // The form cannot represent L7 permissions, so preselect Deny, which grants no additional
        // access.
        let is_deny = edited.is_some_and(|rule| rule.effect != Effect::Allow);
        let description = edited.map_or("", |rule| &*rule.description);
        let peer_names = context.data.peers.iter().map(|peer| &*peer.name);
        let mut peers: Vec<&str> =
            peer_names.filter(|peer| !peer.eq_ignore_ascii_case(&draft.peer)).collect();
        peers.extend(Some(&*draft.peer).filter(|peer| !peer.is_empty()));
        peers.sort_unstable();
        Self {
            peers,
            is_deny,
            description,
            may_write: context.missing_permission(UiAction::WriteIntentions).is_none(),
            context,
            icons: ICONS,
            data,
            draft,
            bar: FilterBar::new(context, "intentions", "Search source or destination", &statuses)
                .with_clusters(context, "intentions"),
            is_filtered: *list != ListOptions::default(),
            footer: ListFooter::paginate(context, &mut rows),
            rows,
            save: Button::submit(
                "Save intention",
                context.missing_permission(UiAction::WriteIntentions),
            ),
            commands: commands(context, draft, if is_deny { "deny" } else { "allow" }),
            dialog: deleted
                .map(|rule| delete_dialog(context, rule).to_string())
                .unwrap_or_default(),
        }
    }

    fn is_chosen(&self, peer: &str) -> bool {
        *self.draft.peer == *peer
    }
}

fn row<'a>(context: &RenderContext<'_>, rule: &'a Rule) -> Row<'a> {
    let id = rule.element_id();
    let menu = Menu::new(format!("{id}.name"))
        .with_missing_permission(rule.missing_permission.as_deref().map(str::to_owned));
    // Offer editing only for L4 intentions in the page's namespace. The form would drop L7
    // permissions, and it cannot write to another namespace.
    let is_editable = rule.is_editable_in(&context.data.page.location.tenancy.namespace);
    let menu = match rule.effect {
        Effect::Allow | Effect::Deny if is_editable => {
            let Rule { peer, source, destination, .. } = rule.clone();
            let draft = IntentionDraft { peer, source, destination };
            menu.with_edit_link("Edit", context.href("intentions") + &draft.query("?"))
        }
        _ => menu,
    };
    let menu =
        menu.with_delete(context.href("intentions") + &Dialog::Delete(id.as_str().into()).query());
    Row {
        rule,
        caller: if is_editable {
            display_name(&rule.source)
        } else {
            display_name(&rule.source_name())
        },
        cluster: ClusterLabel::new(context, &rule.peer),
        mark: effect_badge(rule.effect),
        menu,
        id,
    }
}

fn delete_dialog(context: &RenderContext<'_>, rule: &Rule) -> DeleteDialog {
    let (source, destination) = (rule.caller(), rule.destination_name());
    let query = format!(
        "source={}&destination={}",
        url::encode_segment(&source),
        url::encode_segment(&destination)
    );
    let api_path = context.partition_api_path(&format!("/v1/connect/intentions/exact?{query}"));
    DeleteDialog {
        name: format!(
            "the intention from {} to {}",
            display_name(&rule.source),
            display_name(&rule.destination)
        ),
        warning: match &*rule.peer {
            "" => "Other intentions or the default policy will then apply to these connections.",
            _ => {
                "Unless another intention or default_intention_policy allows them, connections from the peer will be denied."
            }
        },
        consequences: Vec::new(),
        back_url: context.href("intentions"),
        then: context.href("intentions"),
        message: "Deleted the intention".to_owned(),
        commands: Commands::new(format!(
            "consul intention delete{} {}",
            context.partition_flag(),
            quote_arguments(&[&source, &destination])
        ))
        .add_curl_delete(context, &api_path),
        api_path,
    }
}

/// Builds the config entry, CLI command and `curl` command that are equivalent to submitting the
/// intention form.
fn commands(context: &RenderContext<'_>, draft: &IntentionDraft, action: &str) -> Commands {
    let or_example = |name: &str, example: &str| {
        if name.is_empty() { example.to_owned() } else { name.to_owned() }
    };
    let (source, destination) =
        (or_example(&draft.source, "frontend"), or_example(&draft.destination, "backend"));
    let peer = or_example(&draft.peer, "");
    let mut body = serde_json::json!({
        "SourceName": &source, "DestinationName": &destination, "Action": action,
    });
    if !peer.is_empty() {
        body["SourcePeer"] = peer.as_str().into();
    }
    let query = format!(
        "source={}&destination={}",
        url::encode_segment(&source),
        url::encode_segment(&destination)
    );
    let api_path = context.api_path(&format!("/v1/connect/intentions/exact?{query}"));
    Commands::new("Kind = \"service-intentions\"\nName = ")
        .append_bound_in_file("DestinationName", &destination)
        .append("\nSources = [\n  {\n    Name   = ")
        .append_bound_in_file("SourceName", &source)
        .append("\n    Peer   = ")
        .append_bound_in_file("SourcePeer", &peer)
        .append("\n    Action = ")
        .append_bound_in_file("Action", action)
        .append("\n  }\n]")
        .add_command(format!("consul config write{} intentions.hcl", context.flags()))
        .add_command(context.curl_prefix("--request PUT --data "))
        .append_bound("body", quoted(&body.to_string()))
        .append(" \\\n  ")
        .append_bound("call", quoted(&context.url(&api_path)))
        .with_note(
            "This file replaces all intentions for the destination, so include its existing \
             sources.",
        )
}
