//! Context shared by all templates: URLs, status badges and relative times.

mod age;
mod hidden;
mod mark;

use askama::filters::Safe;
use model::{PeeringState, Str, Timestamp};

pub(crate) use age::{Age, Clock};
use hidden::Hidden;
pub(crate) use mark::{Mark, Tone};

use crate::{
    asset,
    facts::{Act, Body, Facts, PeerRow},
    page::{Dialog, List, Tab, Topic},
    place::{Place, Reach},
    shell::{Shell, Visitor},
    url,
};

/// The context for rendering one page for one user.
#[derive(Clone, Debug)]
pub(crate) struct Look<'a> {
    pub(crate) shell: &'a Shell,
    pub(crate) facts: &'a Facts,
    /// `None` for live updates, where the script fills in ages so that the passage of time alone
    /// changes nothing.
    pub(crate) now: Option<Timestamp>,
    /// The page's [`crate::Parts::mark`].
    pub(crate) mark: &'a str,
}

impl Look<'_> {
    const fn place(&self) -> &Place {
        &self.facts.page.place
    }

    /// Returns the permission that an action requires, such as `peering:write`, if the user lacks
    /// it.
    pub(crate) fn lacking(&self, act: Act) -> Option<String> {
        self.facts.rights.lacking.get(&act).map(ToString::to_string)
    }

    /// Returns the URL of a page about the local cluster.
    pub(crate) fn to(&self, path: &str) -> String {
        self.to_rows_of("", path)
    }

    /// Returns the URL of a page about data imported from `peer`.
    pub(crate) fn to_rows_of(&self, peer: &str, path: &str) -> String {
        format!("{}{}{path}", self.shell.base, self.place().prefix(peer))
    }

    pub(crate) fn to_peer(&self, name: &str, tab: Tab) -> String {
        let path = format!("peers/{}/{}", url::segment(name), tab.path());
        self.to(path.trim_end_matches('/'))
    }

    pub(crate) fn to_service(&self, peer: &str, name: &str) -> String {
        self.to_rows_of(peer, &format!("services/{}", url::segment(name)))
    }

    pub(crate) fn to_node(&self, peer: &str, name: &str) -> String {
        self.to_rows_of(peer, &format!("nodes/{}", url::segment(name)))
    }

    /// Returns the URL of a list page with the given filters.
    pub(crate) fn to_list(&self, path: &str, list: &List) -> String {
        self.to(path) + &list.query()
    }

    pub(crate) fn style(&self) -> Safe<&'static str> {
        Safe(&asset::STYLE)
    }

    /// Returns the URL of an asset, including its content hash.
    pub(crate) fn asset(&self, name: &str) -> String {
        format!("{}assets/{}", self.shell.base, asset::address(name))
    }

    /// Adds the page's partition and namespace to an API path.
    pub(crate) fn call(&self, path: &str) -> String {
        self.with_parameters(path, Reach::Namespace)
    }

    /// Adds only the page's partition to an API path, for objects that are partition-wide or named
    /// with their namespace.
    pub(crate) fn call_partition(&self, path: &str) -> String {
        self.with_parameters(path, Reach::Partition)
    }

    fn with_parameters(&self, path: &str, about: Reach) -> String {
        let parameters = self.place().parameters(about).join("&");
        let mark = if path.contains('?') { '&' } else { '?' };
        if parameters.is_empty() { path.to_owned() } else { format!("{path}{mark}{parameters}") }
    }

    /// Returns the absolute URL of an API path, for `curl` commands.
    pub(crate) fn url(&self, call: &str) -> String {
        format!("{}{call}", self.shell.address)
    }

    /// Starts a `curl` command. With ACLs enabled, it sends the token from `CONSUL_HTTP_TOKEN`, as
    /// the CLI does.
    pub(crate) fn curl(&self, options: &str) -> String {
        let token = match self.shell.visitor {
            Visitor::Anybody => "",
            _ => "--header \"X-Consul-Token: $CONSUL_HTTP_TOKEN\" ",
        };
        format!("curl {token}{options}")
    }

    /// Returns the CLI flags that select the page's partition and namespace.
    pub(crate) fn flags(&self) -> String {
        self.place().flags(Reach::Namespace)
    }

    /// Returns the CLI flag that selects the page's partition.
    pub(crate) fn partition_flag(&self) -> String {
        self.place().flags(Reach::Partition)
    }

    /// Formats the time since `at`: `4 s`.
    pub(crate) const fn age(&self, at: &Timestamp) -> Age {
        Age { at: *at, now: self.now, ago: false }
    }

    /// Formats the time since `at` for use in a sentence: `4 s ago`.
    pub(crate) const fn ago(&self, at: &Timestamp) -> Age {
        Age { at: *at, now: self.now, ago: true }
    }

    /// Returns the URL of the page's update stream.
    ///
    /// It is empty for an error page, and for a page that reports an invalid token, because
    /// anonymous updates would immediately remove that notice.
    pub(crate) fn updates(&self) -> String {
        let is_former = self.shell.visitor == Visitor::Former;
        if is_former || matches!(self.facts.body, Body::Refused { .. }) {
            return String::new();
        }
        let page = url::segment(&self.facts.page.path());
        format!("{}live?page={page}&mark={}", self.shell.base, self.mark)
    }

    /// Returns the URL of the login page, which redirects back to this page.
    pub(crate) fn to_login(&self) -> String {
        let login = self.to("login");
        match self.facts.page.topic {
            Topic::Login => login,
            _ => format!("{login}?then={}", url::segment(&self.facts.page.path())),
        }
    }

    pub(crate) fn has_access_control(&self) -> bool {
        self.shell.visitor != Visitor::Anybody
    }

    /// Returns the user's authentication state, for the script.
    pub(crate) const fn visitor(&self) -> &'static str {
        match self.shell.visitor {
            Visitor::Anybody => "anybody",
            Visitor::Anonymous => "anonymous",
            Visitor::Holder { .. } => "holder",
            Visitor::Former => "former",
        }
    }

    /// Returns the description and accessor ID of the user's token.
    pub(crate) const fn holder(&self) -> Option<(&Str, &Str)> {
        match &self.shell.visitor {
            Visitor::Holder { name, accessor } => Some((name, accessor)),
            _ => None,
        }
    }

    /// Returns `true` if the user can read none of the page's resources, so an empty list is
    /// meaningless.
    pub(crate) const fn is_blind(&self) -> bool {
        !self.facts.rights.unseen.is_empty()
    }

    /// Returns the notice about results hidden by ACLs.
    pub(crate) fn hidden(&self) -> Hidden {
        Hidden::of(self)
    }

    /// Returns the dialog that the URL opens, if the user may perform its action.
    pub(crate) fn dialog(&self) -> Option<&Dialog> {
        let act = self.facts.page.topic.acts().first();
        let is_refused = act.is_some_and(|act| self.lacking(*act).is_some());
        self.facts.page.dialog.as_ref().filter(|_| !is_refused)
    }

    /// Returns the navigation section of the page.
    pub(crate) const fn section(&self) -> &'static str {
        match self.facts.page.topic {
            Topic::Peers | Topic::Peer { .. } | Topic::Exports { .. } => "peers",
            Topic::Services | Topic::Service { .. } => "services",
            Topic::Nodes | Topic::Node { .. } => "nodes",
            Topic::Intentions(_) => "intentions",
            Topic::Keys { .. } | Topic::Key { .. } | Topic::NewKey { .. } => "kv",
            Topic::Acl(_) => "acls",
            Topic::Login => "login",
        }
    }

    /// Returns the `aria-current` attribute if `section` is the page's section.
    pub(crate) fn current(&self, section: &str) -> Safe<&'static str> {
        Safe(if section == self.section() { r#" aria-current="page""# } else { "" })
    }

    /// Returns the number of failing peers.
    pub(crate) fn failing(&self) -> usize {
        let is_failing = |peer: &&PeerRow| peer.state == PeeringState::Failing;
        self.facts.peers.iter().filter(is_failing).count()
    }

    /// Returns the time at which the page's data was read.
    pub(crate) const fn clock(&self) -> Clock {
        Clock(self.facts.now)
    }

    /// Returns the display name of the local cluster, which is its datacenter.
    pub(crate) const fn here(&self) -> &Str {
        &self.shell.datacenter
    }
}
