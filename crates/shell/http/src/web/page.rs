//! Renders a UI page as HTML, with its security and caching headers.

use bytes::Bytes;
use http::StatusCode;
use model::{Caller, change::NOT_RECORDING, error_phrase::UNDECODABLE_REQUEST};
use server::{QueryResult, ReadOptions, RpcError};
use ui::{CONTENT_SECURITY_POLICY, Page, PageData, Shell, page::PageKind, report::ReportKind};

use super::{UiRequest, blocked, report, visitor::UiCaller};
use crate::{api::HttpApi, error::HttpError, response::reply::Reply};

/// OIDC redirect path, the same as in Consul's UI.
const OIDC_CALLBACK_PATH: &str = "oidc/callback";
/// Path of the settings page, which has no datacenter in Consul's UI.
const SETTINGS_PATH: &str = "settings";
/// Header with the path of a trace's test request. A link or a form on another site cannot set it,
/// and so cannot have a request sent to an application.
const TEST_PATH_HEADER: &str = "x-consul-test-path";
/// Header of the script's own requests for a page. The script expects that the page's object may
/// have been deleted, but a browser logs every 404 as an error.
const REFRESH_HEADER: &str = "x-consul-refresh";

impl UiRequest {
    pub(super) async fn page_reply(&self) -> Reply {
        let client = self.ui_caller().await;
        if let Some(tenancy) = self.provisional_tenancy(&client) {
            return self.home_reply(&client, tenancy).await;
        }
        let UiCaller { caller, visitor } = client;
        let (shell, now) = (self.render_context(visitor), self.api.agent().cluster().now());
        let Some(page) = self.resolve_page(&self.path, &self.query) else {
            let data = PageData::not_found(self.datacenter(), &self.path, now);
            return html_reply(data.html(&shell)).with_status(StatusCode::NOT_FOUND);
        };
        match self.render(&caller, &shell, page.clone()).await {
            Ok(reply) => reply,
            Err(HttpError { status, text }) => {
                html_reply(PageData::error(page, &text, now).html(&shell)).with_status(status)
            }
        }
    }

    async fn render(&self, caller: &Caller, shell: &Shell, page: Page) -> Result<Reply, HttpError> {
        self.api.agent().rate_limiter().admit(agent::Rpc::Read("Internal.UIPage"))?;
        if let Some(kind) = ReportKind::requested(&page.topic, &self.query) {
            let access = &self.api.agent().startup_config().http_access;
            if self.headers.contains_key(TEST_PATH_HEADER)
                && access.restricts_writes()
                && !access.allows_write_from(self.client)
            {
                let text = "a test request needs an address in http_config.allow_write_http_from";
                return Err(HttpError::new(StatusCode::FORBIDDEN, text));
            }
            return Ok(Box::pin(self.render_with_report(caller, shell, page, kind)).await);
        }
        let read = query_page(&self.api, caller, &page).await?;
        let data = read.result.value();
        let status = self.page_status(data);
        // Cache the rendered HTML, which is identical for clients with the same key.
        let body = read
            .result
            .encoded(&cache_key(shell), |_| Ok::<_, HttpError>(data.html(shell).into_bytes()))?;
        Ok(html_reply(body).with_status(status))
    }

    fn page_status(&self, data: &PageData) -> StatusCode {
        if data.is_found() || self.headers.contains_key(REFRESH_HEADER) {
            StatusCode::OK
        } else {
            StatusCode::NOT_FOUND
        }
    }

    /// Renders a page with a report, which is never cached. The checks run even if the store
    /// cannot be read, because they may tell why.
    async fn render_with_report(
        &self,
        caller: &Caller,
        shell: &Shell,
        page: Page,
        kind: ReportKind,
    ) -> Reply {
        let test_path =
            self.headers.get(TEST_PATH_HEADER).map(|it| String::from_utf8_lossy(it.as_bytes()));
        let (read, report) = tokio::join!(
            query_page(&self.api, caller, &page),
            report::run(&self.api, caller, &page, kind, test_path.as_deref()),
        );
        let now = report.checked_at;
        let (data, status) = match read {
            Ok(read) => {
                let data = read.result.value();
                let status = self.page_status(data);
                // A cached result has the time of its first read, which may precede the report.
                (PageData { now, ..PageData::clone(data) }, status)
            }
            Err(HttpError { status, text }) => (PageData::error(page, &text, now), status),
        };
        let wants_panel = self.query.split('&').any(|parameter| parameter == "panel");
        let html = if wants_panel && data.is_found() {
            data.report_html(shell, &report)
        } else {
            data.html_with_report(shell, Some(&report))
        };
        html_reply(html).with_status(status)
    }

    /// Resolves a path and query string to a page of the local datacenter.
    pub(super) fn resolve_page(&self, path: &str, query: &str) -> Option<Page> {
        // The OIDC callback has no datacenter in its path, and its query string is for the
        // client-side script.
        if path == OIDC_CALLBACK_PATH {
            return Page::parse(&format!("{}/login", self.datacenter()), "");
        }
        if path == SETTINGS_PATH {
            return Page::parse(&format!("{}/{SETTINGS_PATH}", self.datacenter()), "");
        }
        Page::parse(path, query).filter(|page| page.location.datacenter == *self.datacenter())
    }
}

/// Queries the data of a page. A search leaves out the keys if the caller may not list them.
pub(super) async fn query_page(
    api: &HttpApi,
    caller: &Caller,
    page: &Page,
) -> Result<QueryResult<PageData>, HttpError> {
    let searches_keys = page.topic == PageKind::Search { includes_keys: true };
    match query_exact_page(api, caller, page).await {
        Err(error) if searches_keys && error.status == StatusCode::FORBIDDEN => {
            let page = Page { topic: PageKind::Search { includes_keys: false }, ..page.clone() };
            query_exact_page(api, caller, &page).await
        }
        read => read,
    }
}

async fn query_exact_page(
    api: &HttpApi,
    caller: &Caller,
    page: &Page,
) -> Result<QueryResult<PageData>, HttpError> {
    if blocked::is_blocked(&api.agent().startup_config().http_access, &page.topic) {
        return Err(HttpError::blocked());
    }
    tokio::select! {
        biased;
        read = api.agent().cluster().query_page(caller, page, ReadOptions::default()) => {
            read.map_err(|error| page_error(&page.topic, error))
        }
        () = api.stopping() => Err(HttpError::shutting_down()),
    }
}

/// Replaces the decoding error of a server that is too old to know the page.
fn page_error(topic: &PageKind, error: RpcError) -> HttpError {
    match (topic, error) {
        (PageKind::Changes, RpcError::InvalidRequest(text))
            if text.contains(UNDECODABLE_REQUEST) =>
        {
            HttpError::internal(NOT_RECORDING)
        }
        (PageKind::Group { .. }, RpcError::InvalidRequest(text))
            if text.contains(UNDECODABLE_REQUEST) =>
        {
            HttpError::internal("the server's release has no page for peer groups; upgrade it")
        }
        (_, error) => error.into(),
    }
}

/// Returns the cache key of the rendering context (`shell`). The key covers all inputs to a page's
/// HTML other than the page's data.
pub(super) fn cache_key(shell: &Shell) -> String {
    let features = [&shell.peering, &shell.metrics].map(|state| *state == ui::FeatureState::On);
    let Shell { address, service_dashboard, visitor, .. } = shell;
    format!("html {address} {features:?} {service_dashboard:?} {visitor:?}")
}

fn html_reply(body: impl Into<Bytes>) -> Reply {
    Reply::from_content("text/html; charset=utf-8", body)
        .with_header("content-security-policy", &CONTENT_SECURITY_POLICY)
        .with_header("referrer-policy", "no-referrer")
        // Pages may contain KV values, which must not be cached on disk.
        .with_header("cache-control", "no-store")
}

#[test]
fn newer_pages_name_what_an_older_server_lacks() {
    let undecodable = || RpcError::InvalidRequest(format!("{UNDECODABLE_REQUEST}: variant"));
    assert_eq!(page_error(&PageKind::Changes, undecodable()).text, NOT_RECORDING);
    assert_ne!(page_error(&PageKind::Changes, RpcError::NoLeader).text, NOT_RECORDING);
    let group = PageKind::Group { name: "shops".into(), lists_members: false };
    assert!(page_error(&group, undecodable()).text.ends_with("upgrade it"));
    let search = PageKind::Search { includes_keys: false };
    assert_ne!(page_error(&search, undecodable()).text, NOT_RECORDING);
}
