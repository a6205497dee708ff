//! The intention list and the form that creates or edits an intention.

use askama::Template;
use model::{PeerName, peering::referenced_group};
use syntax::shell::{quote_arguments, quoted};
use troubleshoot::authorization::Effect;

use super::{
    ICONS,
    bar::FilterBar,
    button::Button,
    cluster::ClusterLabel,
    delete::DeleteDialog,
    footer::ListFooter,
    form_error::FormError,
    l7::{PermissionFields, PermissionList, describe_jwt},
    menu::Menu,
    rule::{display_name, rule_badge},
};
use crate::{
    command::Commands,
    context::{Badge, RenderContext},
    data::{Intentions, Rule, UiAction},
    page::{ConfigPage, Dialog, IntentionDraft, ListOptions},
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
    /// The selected action: `allow`, `deny` or `l7`.
    action: &'static str,
    permissions: PermissionFields,
    /// JSON of the source and destination of the stored intention in the form; empty if none.
    loaded: String,
    description: &'a str,
    /// The JWT that the entry of the edited intention requires.
    entry_jwt: Option<String>,
    /// `true` if one of the edited intention's permissions requires a JWT.
    has_permission_jwt: bool,
    may_write: bool,
    bar: FilterBar,
    is_filtered: bool,
    rows: Vec<Row<'a>>,
    footer: ListFooter,
    create: Button,
    save: Button,
    commands: Commands,
    dialog: String,
}

struct Row<'a> {
    id: String,
    rule: &'a Rule,
    caller: String,
    destination: String,
    cluster: ClusterLabel,
    mark: Badge,
    permissions: PermissionList,
    jwt: Option<String>,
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
            let source = rule.source_name();
            let destination = rule.destination_name();
            let texts = [&*source, &*destination, &*rule.description];
            let peers = context.data.peers.iter();
            let mut members = peers.filter(|it| it.group.as_ref() == Some(&rule.peer));
            list.matches(&rule.peer, texts) || members.any(|it| list.matches(&it.name, texts))
        };
        let mut rules: Vec<&Rule> = data.rules.iter().filter(matches_search).collect();
        let badges = rules.iter().map(|rule| rule_badge(rule));
        let statuses: Vec<_> = badges.map(|badge| (badge.word, badge.tone)).collect();
        rules.retain(|rule| list.matches_status(rule_badge(rule).word));
        let footer = ListFooter::paginate(context, &mut rules);
        let deleted = match context.dialog() {
            Some(Dialog::Delete(id)) => {
                let is_target = |rule: &&Rule| {
                    rule.element_id() == **id
                        && rule.missing_permission.is_none()
                        && rule.is_addressable()
                };
                data.rules.iter().find(is_target)
            }
            _ => None,
        };
        let namespace = &context.data.page.location.tenancy.namespace;
        let edited = data.rules.iter().find(|rule| {
            rule.is_editable_in(namespace)
                && rule.peer == draft.peer
                && rule.source == draft.source
                && rule.destination.matches(&draft.destination)
        });
        let action = match edited.map(|rule| rule.effect) {
            Some(Effect::Deny) if !draft.allows => "deny",
            None | Some(Effect::Allow | Effect::Deny) => "allow",
            Some(Effect::L7) => "l7",
        };
        let permissions = edited.map(|rule| rule.permissions.as_slice()).unwrap_or_default();
        let may_write = context.missing_permission(UiAction::WriteIntentions).is_none();
        let description = edited.map_or("", |rule| &*rule.description);
        let joined = context.data.peers.iter().filter_map(|peer| peer.group.as_deref());
        let sources = data.rules.iter().map(|rule| &*rule.peer);
        let groups = joined.chain(sources.filter(|peer| referenced_group(peer).is_some()));
        let peer_names = context.data.peers.iter().map(|peer| &*peer.name).chain(groups);
        let mut peers: Vec<&str> =
            peer_names.filter(|peer| !PeerName::of(peer).matches(&draft.peer)).collect();
        peers.extend(Some(&*draft.peer).filter(|peer| !peer.is_empty()));
        peers.sort_unstable();
        peers.dedup();
        Self {
            peers,
            action,
            permissions: PermissionFields::new(permissions, !may_write),
            loaded: edited
                .map(|_| serde_json::json!([&*draft.peer, &*draft.source, &*draft.destination]))
                .map_or_else(String::new, |names| names.to_string()),
            description,
            entry_jwt: edited.and_then(|rule| rule.jwt.as_ref()).map(describe_jwt),
            has_permission_jwt: permissions.iter().any(|it| it.jwt.is_some()),
            may_write,
            context,
            icons: ICONS,
            data,
            draft,
            bar: FilterBar::new(context, "intentions", "Search source or destination", &statuses)
                .with_clusters(context, "intentions"),
            is_filtered: *list != ListOptions::default(),
            footer,
            rows: rules.into_iter().map(|rule| row(context, rule)).collect(),
            create: Button::link(
                "Create intention",
                context.href("intentions#caller"),
                context.missing_permission(UiAction::WriteIntentions),
            ),
            save: Button::submit(
                "Save intention",
                context.missing_permission(UiAction::WriteIntentions),
            ),
            commands: commands(context, draft, if action == "allow" { action } else { "deny" }),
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
    let mut menu = Menu::new(format!("{id}.name"))
        .with_missing_permission(rule.missing_permission.as_deref().map(str::to_owned));
    let href = |path: &str| context.href_in_namespace("", &rule.namespace, path);
    if rule.is_editable_in(&rule.namespace) {
        let (peer, source) = (rule.peer.clone(), rule.source.clone());
        let draft = IntentionDraft {
            peer: peer.into(),
            source: source.into(),
            destination: rule.destination.clone().into(),
            allows: false,
        };
        menu = menu.with_edit_link("Edit", href("intentions") + &draft.query("?"));
    }
    let entry = ConfigPage::entry_path("service-intentions", &rule.destination);
    menu = menu.with_link("Open config entry", href(&entry));
    if rule.is_addressable() {
        let dialog = Dialog::Delete(id.as_str().into());
        menu = menu.with_delete(context.href("intentions") + &dialog.query());
    }
    Row {
        rule,
        caller: match &*rule.sameness_group {
            "" => display_name(&rule.source_name()),
            group => format!("{} (sameness group {group})", display_name(&rule.source_name())),
        },
        destination: display_name(&rule.destination_name()),
        permissions: PermissionList::new(&rule.permissions),
        jwt: rule.jwt.as_ref().filter(|_| rule.effect != Effect::Deny).map(describe_jwt),
        cluster: ClusterLabel::new(context, &rule.peer),
        mark: rule_badge(rule),
        menu,
        id,
    }
}

fn delete_dialog(context: &RenderContext<'_>, rule: &Rule) -> DeleteDialog {
    let [source, destination] = rule.api_names();
    let query = format!(
        "source={}&destination={}",
        url::encode_segment(&source),
        url::encode_segment(&destination)
    );
    let api_path = context.partition_api_path(&format!("/v1/connect/intentions/exact?{query}"));
    DeleteDialog {
        name: format!(
            "the intention from {} to {}",
            display_name(&rule.source_name()),
            display_name(&rule.destination_name())
        ),
        warning: match &*rule.peer {
            "" => "Other intentions or the default policy will then apply to these connections.",
            peer if referenced_group(peer).is_some() => {
                "This affects every member of the group. Other intentions or the default policy will then apply."
            }
            peer if context.data.peer(peer).is_some_and(|it| it.group.is_some()) => {
                "The intentions of the peer's group still apply, and may allow these connections."
            }
            _ => {
                "Unless another intention or default_intention_policy allows them, connections from the peer will be denied."
            }
        },
        consequences: Vec::from_iter(rule.jwt.as_ref().map(|_| {
            "The default policy requires no JWT. Deleting the destination's last intention also \
             deletes its JWT requirement."
                .to_owned()
        })),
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
        .append("\nSources = [\n  {\n    Name      = ")
        .append_bound_in_file("SourceName", &source)
        .append("\n    Namespace = ")
        .append_bound_in_file("SourceNS", "")
        .append("\n    Peer      = ")
        .append_bound_in_file("SourcePeer", &peer)
        .append("\n    Action    = ")
        .append_bound_in_file("Action", action)
        .append("\n  }\n]")
        .add_command(format!("consul config write{} intentions.hcl", context.flags()))
        .add_command(context.curl_prefix("--request PUT --data "))
        .append_bound("body", quoted(&body.to_string()))
        .append(" \\\n  ")
        .append_bound("call", quoted(&context.url(&api_path)))
        .with_note(
            "This file replaces all intentions for the destination, so include its existing \
             sources and JWT requirements.",
        )
}
