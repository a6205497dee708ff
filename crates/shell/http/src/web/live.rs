//! Server-sent events that update an open page: `live?page=PATH&mark=MARK`. `MARK` is the
//! fingerprint of the content that the client already has.
//!
//! Updates are not queued. Each update is rendered from the current state when the client is ready
//! for it, so a slow client skips intermediate states and costs no more than a fast client.

use std::{convert::Infallible, sync::Arc, time::Duration};

use bytes::Bytes;
use http::{Method, StatusCode};
use http_body_util::{BodyExt, StreamBody};
use hyper::body::Frame;
use model::{Caller, acl::ANONYMOUS_ACCESSOR};
use server::Identity;
use tokio::time::{Instant, sleep_until};
use ui::{
    Page, Shell, UserIdentity, heartbeat_event,
    page::{MeshPage, PageKind, Tab},
};

use super::{UiRequest, page, visitor::UiCaller};
use crate::{
    api::HttpApi,
    error::HttpError,
    live_views::{
        LiveView,
        stream_quota::{QuotaScope, StreamPermit},
    },
    response::reply::Reply,
    uri::query::Params,
};

/// Interval between heartbeat events.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(10);
/// Minimum interval between updates. The first change after an idle period is sent immediately.
const MIN_UPDATE_INTERVAL: Duration = Duration::from_millis(100);
/// Ratio of the pause after an update to the time that it took, so that a large page does not
/// occupy a core.
const PAUSE_FACTOR: u32 = 3;
const MAX_UPDATE_INTERVAL: Duration = Duration::from_secs(3);

/// State of one client's update stream.
struct Subscription {
    api: HttpApi,
    caller: Caller,
    page: Page,
    /// The page's cache key, as passed to [`crate::live_views::LiveViews::get_or_create`].
    view_key: String,
    shell: Shell,
    /// Fingerprint of the page content that the client reported on connecting.
    fingerprint: String,
    /// Last view sent and the identity it was read with; `None` before the first update.
    last_sent: Option<(Arc<LiveView>, Arc<Identity>)>,
    next_heartbeat: Instant,
    next_update: Instant,
    _permit: StreamPermit,
}

impl UiRequest {
    pub(super) async fn stream_updates(&self) -> Reply {
        self.try_stream_updates().await.unwrap_or_else(Reply::from)
    }

    async fn try_stream_updates(&self) -> Result<Reply, HttpError> {
        let params = Params::parse(&self.query)?;
        let address = params.get("page");
        let (path, query) = address.split_once('?').unwrap_or((address, ""));
        let page =
            self.resolve_page(path, query).ok_or_else(|| HttpError::not_found("no such page"))?;
        if self.method == Method::HEAD {
            return Ok(Reply::from_content("text/event-stream", Bytes::new()));
        }
        let UiCaller { caller, visitor } = self.ui_caller().await;
        if visitor == UserIdentity::InvalidToken {
            // Reject the stream. The HTML page already reports the invalid token and shows the
            // anonymous view.
            return Err(HttpError::new(StatusCode::FORBIDDEN, "ACL not found"));
        }
        let permit = self.api.views().streams().acquire(match &visitor {
            UserIdentity::Authenticated { accessor, .. } if &**accessor != ANONYMOUS_ACCESSOR => {
                vec![QuotaScope::Token(accessor.clone())]
            }
            UserIdentity::AclsDisabled => vec![QuotaScope::Address(self.client)],
            _ => vec![QuotaScope::Address(self.client), QuotaScope::Anonymous],
        })?;
        // Query once up front, so that a rejection is an HTTP error instead of an empty stream.
        page::query_page(&self.api, &caller, &page).await?;
        let (now, shell) = (Instant::now(), self.render_context(visitor));
        let subscription = Subscription {
            api: self.api.clone(),
            view_key: view_key(&shell, &page),
            caller,
            page,
            shell,
            fingerprint: params.get("mark").to_owned(),
            last_sent: None,
            next_heartbeat: now,
            next_update: now,
            _permit: permit,
        };
        let events = futures_util::stream::unfold(subscription, |mut subscription| async move {
            let events = subscription.next().await?;
            Some((Ok::<_, Infallible>(Frame::data(Bytes::from(events))), subscription))
        });
        let reply = Reply::event_stream(StreamBody::new(events).boxed_unsync());
        // `X-Accel-Buffering` stops reverse proxies from buffering events.
        Ok(reply.with_header("cache-control", "no-store").with_header("x-accel-buffering", "no"))
    }
}

/// Returns the cache key of a page's live-updated parts. The key includes the specific token only
/// for ACL pages, because those pages highlight the caller's own token.
fn view_key(shell: &Shell, page: &Page) -> String {
    let mut shell = shell.clone();
    if matches!(shell.visitor, UserIdentity::Authenticated { .. })
        && !matches!(page.topic, PageKind::Acl(_))
    {
        shell.visitor = UserIdentity::Authenticated { name: "".into(), accessor: "".into() };
    }
    format!("{} {}", page::cache_key(&shell), page.path())
}

impl Subscription {
    /// Returns the next events, or `None` on shutdown or a failed query, after which the client
    /// reconnects.
    async fn next(&mut self) -> Option<String> {
        let api = self.api.clone();
        loop {
            tokio::select! {
                biased;
                () = api.stopping() => return None,
                () = sleep_until(self.next_heartbeat) => {
                    self.next_heartbeat = Instant::now() + HEARTBEAT_INTERVAL;
                    return Some(heartbeat_event(self.api.agent().cluster().now()));
                }
                () = self.wait_for_change() => {}
            }
            let events = self.render_update().await?;
            if !events.is_empty() {
                return Some(events);
            }
        }
    }

    /// Waits until the page may have changed and the minimum update interval has elapsed.
    async fn wait_for_change(&self) {
        if let Some((view, identity)) = &self.last_sent {
            // A permission change can also change the page.
            tokio::select! {
                () = view.changed() => {}
                () = identity.changed() => {}
            }
            sleep_until(self.next_update).await;
        }
    }

    /// Returns the events that bring the client up to date.
    async fn render_update(&mut self) -> Option<String> {
        // Resolve the identity before reading the page, so that no permission change is missed. An
        // unknown token ends the stream.
        self.api.agent().cluster().prepare(&self.caller).await;
        let identity = self.api.agent().cluster().identify(&self.caller).ok()?;
        let started_at = Instant::now();
        let read = page::query_page(&self.api, &self.caller, &self.page).await.ok()?;
        let view = self.api.views().get_or_create(&self.view_key, &read.result);
        let parts = view.parts(&self.shell);
        let changed = match &self.last_sent {
            Some((last_sent, _)) => parts.changed_since(last_sent.parts(&self.shell)),
            None => parts.missing_from(&self.fingerprint),
        };
        let events = changed.into_iter().map(ui::Part::to_event).collect();
        self.last_sent = Some((view, identity));
        // Slow down the pages whose every update evaluates all calls of the cluster.
        let is_costly = matches!(
            self.page.topic,
            PageKind::Mesh(MeshPage::Topology)
                | PageKind::Peer { tab: Tab::Overview, .. }
                | PageKind::Group { .. }
        );
        let now = Instant::now();
        let pause = if is_costly { (now - started_at) * PAUSE_FACTOR } else { Duration::ZERO };
        self.next_update = now + pause.clamp(MIN_UPDATE_INTERVAL, MAX_UPDATE_INTERVAL);
        Some(events)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reloaded_dashboard_url_gets_a_new_view() {
        let (old, page) = (Shell::new("dc1", "1"), Page::parse("dc1/services/web", "").unwrap());
        let new = Shell { service_dashboard: Some("https://example.com".into()), ..old.clone() };
        assert_ne!(view_key(&old, &page), view_key(&new, &page));
    }

    #[test]
    fn tokens_share_view_except_on_acl_pages() {
        let name = |accessor: &str, path: &str| {
            let visitor =
                UserIdentity::Authenticated { name: "n".into(), accessor: accessor.into() };
            view_key(&Shell { visitor, ..Shell::new("dc1", "1") }, &Page::parse(path, "").unwrap())
        };
        assert_eq!(name("a", "dc1/services"), name("b", "dc1/services"));
        assert_ne!(name("a", "dc1/services"), name("a", "dc1/nodes"));
        assert_ne!(name("a", "dc1/acls/tokens"), name("b", "dc1/acls/tokens"));
    }
}
