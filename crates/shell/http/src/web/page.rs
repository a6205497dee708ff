//! One page as HTML, with the headers that keep it from loading or telling anything else.

use bytes::Bytes;
use http::StatusCode;
use model::Caller;
use server::{QueryResult, ReadOptions};
use ui::{CONTENT_SECURITY_POLICY, Facts, Page, Shell};

use super::{Visit, visitor::Guest};
use crate::{api::HttpApi, error::Failure, response::reply::Reply};

/// Where OpenID providers send browsers back to, as in the official UI.
const CALLBACK: &str = "oidc/callback";

impl Visit {
    pub(super) async fn page(&self) -> Reply {
        let Guest { caller, visitor } = self.guest();
        let (shell, now) = (self.shell(visitor), self.api.agent().cluster().now());
        let Some(page) = self.named(&self.path, &self.query) else {
            let facts = Facts::nowhere(self.datacenter(), &self.path, now);
            return html(facts.html(&shell)).with_status(StatusCode::NOT_FOUND);
        };
        match self.found(&caller, &shell, page.clone()).await {
            Ok(reply) => reply,
            Err(Failure { status, text }) => {
                html(Facts::refused(page, &text, now).html(&shell)).with_status(status)
            }
        }
    }

    async fn found(&self, caller: &Caller, shell: &Shell, page: Page) -> Result<Reply, Failure> {
        self.api.agent().rate_limiter().admit(agent::Rpc::Read("Internal.UIPage"))?;
        let read = ask(&self.api, caller, &page).await?;
        let facts = read.result.value();
        let status = if facts.is_found() { StatusCode::OK } else { StatusCode::NOT_FOUND };
        // Readers who came by the same address see the same page, so it is drawn once for them.
        let body = read
            .result
            .encoded(&form(shell), |_| Ok::<_, Failure>(facts.html(shell).into_bytes()))?;
        Ok(html(body).with_status(status))
    }

    /// The page of this cluster that a path and a query name.
    pub(super) fn named(&self, path: &str, query: &str) -> Option<Page> {
        // Providers are told one address for all datacenters, and add what is meant for the script.
        if path == CALLBACK {
            return Page::parse(&format!("{}/login", self.datacenter()), "");
        }
        Page::parse(path, query).filter(|page| page.place.datacenter == *self.datacenter())
    }
}

/// Asks for a page.
pub(super) async fn ask(
    api: &HttpApi,
    caller: &Caller,
    page: &Page,
) -> Result<QueryResult<Facts>, Failure> {
    tokio::select! {
        biased;
        read = api.agent().cluster().query_local(caller, page, ReadOptions::default()) => Ok(read?),
        () = api.stopping() => Err(Failure::shutting_down()),
    }
}

/// What the HTML of one page depends on beside its facts.
pub(super) fn form(shell: &Shell) -> String {
    format!("html {} {} {:?}", shell.address, shell.peering == ui::Switch::On, shell.visitor)
}

fn html(body: impl Into<Bytes>) -> Reply {
    Reply::of_type("text/html; charset=utf-8", body)
        .with_header("content-security-policy", &CONTENT_SECURITY_POLICY)
        .with_header("referrer-policy", "no-referrer")
        // Values of keys may be on it; they are not to stay on the reader's disk.
        .with_header("cache-control", "no-store")
}
