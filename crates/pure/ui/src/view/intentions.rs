//! The intention list and the form that creates or edits an intention.

use askama::Template;
use model::service_list::is_same_service;
use syntax::shell::{arguments, quoted};

use super::{
    ICONS,
    answer::Answer,
    bar::Bar,
    button::Button,
    cluster::Cluster,
    delete::Delete,
    foot::Foot,
    menu::Menu,
    rule::{caller, effect},
};
use crate::{
    command::Commands,
    facts::{Act, Effect, Intentions, Rule},
    look::{Look, Mark},
    page::{Dialog, Draft, List},
    url,
};

#[derive(Template)]
#[template(path = "intentions.html")]
pub(super) struct View<'a> {
    look: &'a Look<'a>,
    icons: &'static str,
    facts: &'a Intentions,
    draft: &'a Draft,
    /// The choices for the source peer. The draft's peer is included even if the token cannot list
    /// it; otherwise the form would write an intention for the local service of that name.
    peers: Vec<&'a str>,
    /// `true` if Deny is selected.
    denies: bool,
    description: &'a str,
    may_write: bool,
    bar: Bar,
    is_filtered: bool,
    rows: Vec<Row<'a>>,
    foot: Foot,
    save: Button,
    commands: Commands,
    dialog: String,
}

struct Row<'a> {
    id: String,
    rule: &'a Rule,
    caller: String,
    cluster: Cluster,
    mark: Mark,
    menu: Menu,
}

impl<'a> View<'a> {
    pub(super) fn new(look: &'a Look<'a>, facts: &'a Intentions, draft: &'a Draft) -> Self {
        let list = &look.facts.page.list;
        let fits = |rule: &&Rule| {
            list.fits(&rule.peer, [&*rule.source, &*rule.destination, &*rule.description])
        };
        let mut rows: Vec<Row<'a>> =
            facts.rules.iter().filter(fits).map(|rule| row(look, rule)).collect();
        let statuses: Vec<_> = rows.iter().map(|row| (row.mark.word, row.mark.tone)).collect();
        rows.retain(|row| list.has_status(row.mark.word));
        let deleted = match look.dialog() {
            Some(Dialog::Delete(id)) => {
                let is_meant = |rule: &&Rule| rule.element_id() == **id && rule.lacking.is_none();
                facts.rules.iter().find(is_meant)
            }
            _ => None,
        };
        let namespace = &look.facts.page.place.tenancy.namespace;
        let edited = facts.rules.iter().find(|rule| {
            rule.is_in_form_of(namespace)
                && (&rule.peer, &rule.source) == (&draft.peer, &draft.source)
                && is_same_service(&rule.destination, &draft.destination)
        });
        // The form cannot show L7 permissions; Deny is the choice that grants nothing more.
        let denies = edited.is_some_and(|rule| rule.effect != Effect::Allow);
        let description = edited.map_or("", |rule| &*rule.description);
        let known = look.facts.peers.iter().map(|peer| &*peer.name);
        let mut peers: Vec<&str> =
            known.filter(|peer| !peer.eq_ignore_ascii_case(&draft.peer)).collect();
        peers.extend(Some(&*draft.peer).filter(|peer| !peer.is_empty()));
        peers.sort_unstable();
        Self {
            peers,
            denies,
            description,
            may_write: look.lacking(Act::Authorise).is_none(),
            look,
            icons: ICONS,
            facts,
            draft,
            bar: Bar::new(look, "intentions", "Search source or destination", &statuses)
                .with_clusters(look, "intentions"),
            is_filtered: *list != List::default(),
            foot: Foot::cut(look, "intentions", &mut rows),
            rows,
            save: Button::send("Save intention", look.lacking(Act::Authorise)),
            commands: commands(look, draft, if denies { "deny" } else { "allow" }),
            dialog: deleted.map(|rule| delete(look, rule).to_string()).unwrap_or_default(),
        }
    }

    fn is_chosen(&self, peer: &str) -> bool {
        *self.draft.peer == *peer
    }
}

fn row<'a>(look: &Look<'_>, rule: &'a Rule) -> Row<'a> {
    let id = rule.element_id();
    let menu = Menu::new(format!("{id}.name")).needing(rule.lacking.as_deref().map(str::to_owned));
    // The form would drop L7 permissions, and writes only to the page's namespace.
    let is_here = rule.is_in_form_of(&look.facts.page.place.tenancy.namespace);
    let menu = match rule.effect {
        Effect::Allow | Effect::Deny if is_here => {
            let Rule { peer, source, destination, .. } = rule.clone();
            let draft = Draft { peer, source, destination };
            menu.change("Edit", look.to("intentions") + &draft.query("?"))
        }
        _ => menu,
    };
    let menu = menu.delete(look.to("intentions") + &Dialog::Delete(id.as_str().into()).query());
    Row {
        rule,
        caller: if is_here { caller(&rule.source) } else { caller(&rule.source_name()) },
        cluster: Cluster::of(look, &rule.peer),
        mark: effect(rule.effect),
        menu,
        id,
    }
}

fn delete(look: &Look<'_>, rule: &Rule) -> Delete {
    let (source, destination) = (rule.caller(), rule.called());
    let ends =
        format!("source={}&destination={}", url::segment(&source), url::segment(&destination));
    let call = look.call_partition(&format!("/v1/connect/intentions/exact?{ends}"));
    Delete {
        name: format!(
            "the intention from {} to {}",
            caller(&rule.source),
            caller(&rule.destination)
        ),
        warning: match &*rule.peer {
            "" => "Other intentions or the default policy will then apply to these connections.",
            _ => {
                "Unless another intention or default_intention_policy allows them, connections from the peer will be denied."
            }
        },
        losses: Vec::new(),
        back: look.to("intentions"),
        then: look.to("intentions"),
        said: "Deleted the intention".to_owned(),
        commands: Commands::new(format!(
            "consul intention delete{} {}",
            look.partition_flag(),
            arguments(&[&source, &destination])
        ))
        .and_delete(look, &call),
        call,
    }
}

/// Builds the form's equivalents: a config entry and a `curl` command.
fn commands(look: &Look<'_>, draft: &Draft, action: &str) -> Commands {
    let or = |name: &str, example: &str| {
        if name.is_empty() { example.to_owned() } else { name.to_owned() }
    };
    let (source, destination) = (or(&draft.source, "frontend"), or(&draft.destination, "backend"));
    let peer = or(&draft.peer, "");
    let mut body = serde_json::json!({
        "SourceName": &source, "DestinationName": &destination, "Action": action,
    });
    if !peer.is_empty() {
        body["SourcePeer"] = peer.as_str().into();
    }
    let ends =
        format!("source={}&destination={}", url::segment(&source), url::segment(&destination));
    let call = look.call(&format!("/v1/connect/intentions/exact?{ends}"));
    Commands::new("Kind = \"service-intentions\"\nName = ")
        .follow_in_file("DestinationName", &destination)
        .then("\nSources = [\n  {\n    Name   = ")
        .follow_in_file("SourceName", &source)
        .then("\n    Peer   = ")
        .follow_in_file("SourcePeer", &peer)
        .then("\n    Action = ")
        .follow_in_file("Action", action)
        .then("\n  }\n]")
        .and(format!("consul config write{} intentions.hcl", look.flags()))
        .and(look.curl("--request PUT --data "))
        .follow("body", quoted(&body.to_string()))
        .then(" \\\n  ")
        .follow("call", quoted(&look.url(&call)))
        .with_note(
            "This file replaces all intentions for the destination, so include its existing \
             sources.",
        )
}
