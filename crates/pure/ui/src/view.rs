//! Renders page data as HTML. Each page and each shared component has one module and one template.

mod absent;
mod acl;
mod answer;
mod bar;
mod button;
mod callers;
mod checks;
mod cluster;
mod delete;
mod exports;
mod foot;
mod fresh;
mod intentions;
mod key;
mod keys;
mod login;
mod menu;
mod node;
mod nodes;
mod note;
mod peer;
mod peer_dialogs;
mod peers;
mod reach;
mod refused;
mod rule;
mod service;
mod services;
mod sources;
mod steps;
mod trouble;

use askama::Template;
use model::Str;

use crate::{
    facts::{Body, Facts},
    look::Look,
    page::Topic,
    part::{Parts, unmarked},
    shell::Shell,
};

/// The SVG sprite that is inlined in every page.
const ICONS: &str = include_str!("../assets/icons.svg");

impl Facts {
    /// Renders the complete page.
    pub fn html(&self, shell: &Shell) -> String {
        let mark = self.parts(shell).mark();
        unmarked(&self.render(&Look { shell, facts: self, now: Some(self.now), mark: &mark }))
    }

    /// Renders the parts of the page that update live.
    pub fn parts(&self, shell: &Shell) -> Parts {
        Parts::of(&self.render(&Look { shell, facts: self, now: None, mark: "" }))
    }

    fn render(&self, look: &Look<'_>) -> String {
        match &self.body {
            Body::Peers => drawn(&peers::View::new(look)),
            Body::Peer(peer) => match self.peer(&peer.name) {
                Some(row) => drawn(&peer::View::new(look, row, peer)),
                None => String::new(),
            },
            Body::Services(rows) => drawn(&services::View::new(look, rows)),
            Body::Service(service) => drawn(&service::View::new(look, service)),
            Body::Nodes(rows) => drawn(&nodes::View::new(look, rows)),
            Body::Node(node) => drawn(&node::View::new(look, node)),
            Body::Intentions(facts) => match &self.page.topic {
                Topic::Intentions(draft) => drawn(&intentions::View::new(look, facts, draft)),
                _ => String::new(),
            },
            Body::Exports(facts) => drawn(&exports::View::new(look, facts)),
            Body::Keys(facts) => drawn(&keys::View::new(look, facts)),
            Body::Acls(facts) => acl::render(look, facts),
            Body::Login(providers) => drawn(&login::View::new(look, providers)),
            Body::Refused { said } => drawn(&refused::View::new(look, said)),
            Body::Absent { kind, name } => drawn(&absent::View::new(look, kind, name)),
        }
    }
}

/// Joins strings with commas.
fn joined<'s>(words: impl IntoIterator<Item = &'s Str>) -> String {
    words.into_iter().map(|word| &**word).collect::<Vec<_>>().join(", ")
}

/// Renders a template. This can fail only if a `Display` implementation fails, and none does.
fn drawn(template: &impl Template) -> String {
    template.render().unwrap_or_default()
}
