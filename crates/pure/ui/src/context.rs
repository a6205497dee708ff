//! Context shared by all templates: URLs, status badges and relative times.

mod acl_notice;
mod age;
mod badge;
mod switcher;

use askama::filters::Safe;
use model::{PeeringState, Str, Tenancy, Timestamp};

use acl_notice::AclNotice;
pub(crate) use age::{Age, RelativeTime, TimeOfDay};
pub(crate) use badge::{Badge, Tone};
use switcher::Switcher;

use crate::{
    asset,
    data::{Body, PageData, PeerRow, UiAction},
    location::{PageLocation, TenancyLevel},
    page::{Dialog, ListOptions, PageKind, Tab},
    report::Report,
    shell::{Shell, UserIdentity},
    url,
};

/// The context for rendering one page for one user.
#[derive(Clone, Debug)]
pub(crate) struct RenderContext<'a> {
    pub(crate) shell: &'a Shell,
    pub(crate) data: &'a PageData,
    /// Current time, used to compute relative times such as `4 s ago`. `None` when rendering live
    /// updates: the browser fills in relative times, so elapsed time alone does not trigger an
    /// update.
    pub(crate) now: Option<Timestamp>,
    /// Hash that identifies this version of the page; see [`crate::Parts::fingerprint`].
    pub(crate) fingerprint: &'a str,
    /// The diagnostic report that the request asked for.
    pub(crate) report: Option<&'a Report>,
}

impl RenderContext<'_> {
    const fn location(&self) -> &PageLocation {
        &self.data.page.location
    }

    /// Returns the permission that an action requires, such as `peering:write`, if the user lacks
    /// it.
    pub(crate) fn missing_permission(&self, action: UiAction) -> Option<String> {
        self.data.permissions.missing_permission.get(&action).map(ToString::to_string)
    }

    /// Returns the URL of a page that shows local cluster data.
    pub(crate) fn href(&self, path: &str) -> String {
        self.href_in_peer("", path)
    }

    /// Returns the URL of a page that shows data imported from `peer`.
    pub(crate) fn href_in_peer(&self, peer: &str, path: &str) -> String {
        let location = self.location();
        // A page of imported data may be in a namespace that only the peer has.
        if peer.is_empty()
            && !location.peer.is_local()
            && !self.data.tenancies.has_namespace(&location.tenancy.namespace)
        {
            return self.href_in(Tenancy::of_partition(&location.tenancy.partition), path);
        }
        format!("{}{}{path}", self.shell.base, location.prefix(peer))
    }

    /// Returns the URL of a page in a namespace of the page's partition, or of its `peer`.
    pub(crate) fn href_in_namespace(&self, peer: &str, namespace: &str, path: &str) -> String {
        let prefix = self.location().in_namespace(namespace).prefix(peer);
        format!("{}{prefix}{path}", self.shell.base)
    }

    /// Returns the URL of a page in another partition or namespace.
    pub(crate) fn href_in(&self, tenancy: Tenancy, path: &str) -> String {
        let location = PageLocation { tenancy, ..self.location().clone() };
        format!("{}{}{path}", self.shell.base, location.prefix(""))
    }

    pub(crate) fn switcher(&self) -> Switcher {
        Switcher::new(self)
    }

    /// Returns the URL of a peer's page, or of the page of `group:NAME`.
    pub(crate) fn peer_url(&self, name: &str, tab: Tab) -> String {
        let path = format!("peers/{}/{}", url::encode_segment(name), tab.path());
        self.href(path.trim_end_matches('/'))
    }

    pub(crate) fn service_url(&self, peer: &str, name: &str) -> String {
        self.href_in_peer(peer, &format!("services/{}", url::encode_segment(name)))
    }

    /// Returns the URL of a service that may be in another namespace than the page.
    pub(crate) fn service_url_in(&self, peer: &str, namespace: &str, name: &str) -> String {
        self.href_in_namespace(peer, namespace, &format!("services/{}", url::encode_segment(name)))
    }

    pub(crate) fn node_url(&self, peer: &str, name: &str) -> String {
        self.href_in_peer(peer, &format!("nodes/{}", url::encode_segment(name)))
    }

    /// Returns the URL of a list page with the given filters.
    pub(crate) fn list_url(&self, path: &str, list: &ListOptions) -> String {
        self.href(path) + &list.query()
    }

    pub(crate) fn style(&self) -> Safe<&'static str> {
        Safe(&asset::STYLE)
    }

    /// Returns the URL of an asset, with the content hash in the file name.
    pub(crate) fn asset(&self, name: &str) -> String {
        format!("{}assets/{}", self.shell.base, asset::hashed_name(name))
    }

    /// Adds the page's partition and namespace to an API path.
    pub(crate) fn api_path(&self, path: &str) -> String {
        self.with_parameters(path, TenancyLevel::Namespace)
    }

    /// Adds the page's partition, but not its namespace, to an API path. Used for objects that are
    /// partition-wide or whose name includes the namespace.
    pub(crate) fn partition_api_path(&self, path: &str) -> String {
        self.with_parameters(path, TenancyLevel::Partition)
    }

    fn with_parameters(&self, path: &str, level: TenancyLevel) -> String {
        let parameters = self.location().query_parameters(level).join("&");
        let separator = if path.contains('?') { '&' } else { '?' };
        format!("{path}{separator}{parameters}")
    }

    /// Returns the absolute URL of an API path, for use in `curl` commands.
    pub(crate) fn url(&self, api_path: &str) -> String {
        format!("{}{api_path}", self.shell.address)
    }

    /// Returns the start of a `curl` command, up to and including `options`. If ACLs are enabled,
    /// the command sends the token from `CONSUL_HTTP_TOKEN`, as the CLI does.
    pub(crate) fn curl_prefix(&self, options: &str) -> String {
        let token = match self.shell.visitor {
            UserIdentity::AclsDisabled => "",
            _ => "--header \"X-Consul-Token: $CONSUL_HTTP_TOKEN\" ",
        };
        format!("curl {token}{options}")
    }

    /// Returns the CLI flags that select the page's partition and namespace.
    pub(crate) fn flags(&self) -> String {
        self.location().flags(TenancyLevel::Namespace)
    }

    /// Returns the CLI flag that selects the page's partition.
    pub(crate) fn partition_flag(&self) -> String {
        self.location().flags(TenancyLevel::Partition)
    }

    /// Formats the time elapsed since `at`, such as `4 s`.
    pub(crate) const fn age(&self, at: &Timestamp) -> Age {
        Age { at: *at, now: self.now, with_ago_suffix: false }
    }

    /// Formats the time elapsed since `at` with an "ago" suffix, such as `4 s ago`.
    pub(crate) const fn ago(&self, at: &Timestamp) -> Age {
        Age { at: *at, now: self.now, with_ago_suffix: true }
    }

    /// Returns the URL of the page's live update stream.
    ///
    /// Returns an empty string for an error page and for a page that reports an invalid token. In
    /// the latter case, updates would be rendered for an anonymous user and would immediately
    /// remove the invalid-token notice.
    pub(crate) fn updates_url(&self) -> String {
        let has_invalid_token = self.shell.visitor == UserIdentity::InvalidToken;
        if has_invalid_token || matches!(self.data.body, Body::Error { .. }) {
            return String::new();
        }
        let page = url::encode_segment(&self.data.page.path());
        format!("{}live?page={page}&mark={}", self.shell.base, self.fingerprint)
    }

    /// Returns the URL of the login page, which redirects back to this page.
    pub(crate) fn login_url(&self) -> String {
        let login = self.href("login");
        match self.data.page.topic {
            PageKind::Login => login,
            _ => format!("{login}?then={}", url::encode_segment(&self.data.page.path())),
        }
    }

    pub(crate) fn acls_enabled(&self) -> bool {
        self.shell.visitor != UserIdentity::AclsDisabled
    }

    /// Returns the user's authentication state as a keyword for the client-side script.
    pub(crate) const fn visitor(&self) -> &'static str {
        match self.shell.visitor {
            UserIdentity::AclsDisabled => "anybody",
            UserIdentity::Anonymous => "anonymous",
            UserIdentity::Authenticated { .. } => "holder",
            UserIdentity::InvalidToken => "former",
        }
    }

    /// Returns the description and accessor ID of the user's token.
    pub(crate) const fn holder(&self) -> Option<(&Str, &Str)> {
        match &self.shell.visitor {
            UserIdentity::Authenticated { name, accessor } => Some((name, accessor)),
            _ => None,
        }
    }

    /// Returns `true` if the user lacks read access to a resource type that the page displays. An
    /// empty list may then be the result of ACL filtering.
    pub(crate) const fn lacks_read_access(&self) -> bool {
        !self.data.permissions.missing_reads.is_empty()
    }

    /// Returns `true` if the login form replaces the page, because it has nothing to show to a
    /// visitor without a token.
    pub(crate) fn asks_for_login(&self) -> bool {
        self.shell.visitor == UserIdentity::Anonymous
            && self.data.permissions.hides_everything(&self.data.page.topic)
    }

    /// Returns the notice about results hidden by ACLs.
    pub(crate) fn acl_notice(&self) -> AclNotice {
        AclNotice::new(self)
    }

    /// Returns the dialog that the URL opens, if the user may perform its action.
    pub(crate) fn dialog(&self) -> Option<&Dialog> {
        let action = self.data.page.topic.actions().first();
        let is_denied = action.is_some_and(|action| self.missing_permission(*action).is_some());
        self.data.page.dialog.as_ref().filter(|_| !is_denied)
    }

    /// Returns the navigation section of the page.
    pub(crate) const fn section(&self) -> &'static str {
        match self.data.page.topic {
            PageKind::Overview => "overview",
            PageKind::Changes => "changes",
            PageKind::Call(_) => "call",
            PageKind::Search { .. } => "search",
            PageKind::Settings => "settings",
            PageKind::Peers
            | PageKind::Peer { .. }
            | PageKind::Group { .. }
            | PageKind::Exports { .. } => "peers",
            PageKind::Services | PageKind::Service { .. } => "services",
            PageKind::Mesh(ref page) => page.section(),
            PageKind::Nodes | PageKind::Node { .. } => "nodes",
            PageKind::Intentions(_) => "intentions",
            PageKind::Keys { .. } | PageKind::Key { .. } | PageKind::NewKey { .. } => "kv",
            PageKind::Config(_) => "config",
            PageKind::Sessions => "sessions",
            PageKind::Acl(_) => "acls",
            PageKind::Login => "login",
        }
    }

    /// Returns the `aria-current` attribute if `section` is the page's section.
    pub(crate) fn aria_current(&self, section: &str) -> Safe<&'static str> {
        Safe(if section == self.section() { r#" aria-current="page""# } else { "" })
    }

    /// Returns the number of failing peers.
    pub(crate) fn failing_count(&self) -> usize {
        let is_failing = |peer: &&PeerRow| peer.state == PeeringState::Failing;
        self.data.peers.iter().filter(is_failing).count()
    }

    /// Returns the time of day at which the page's data was read.
    pub(crate) const fn clock(&self) -> TimeOfDay {
        TimeOfDay(self.data.now)
    }

    /// Returns the display name of the local cluster, which is its datacenter.
    pub(crate) const fn local_name(&self) -> &Str {
        &self.shell.datacenter
    }
}
