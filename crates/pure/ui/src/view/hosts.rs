//! The hosts that have left the cluster or were removed, and the tokens that can admit new ones.

use askama::Template;
use model::{
    Timestamp,
    join::{JoinTokenInfo, JoinTokenStatus, RemovalKind},
};

use crate::{
    context::{Age, RenderContext},
    report::Hosts,
    url::element_id,
};

/// Maximum number of rows in each table.
const MAX_ROWS: usize = 20;

#[derive(Clone, Debug, Template)]
#[template(path = "hosts.html")]
pub(super) struct HostTables<'a> {
    headline: String,
    former: Vec<FormerHost<'a>>,
    tokens: Vec<Token<'a>>,
    /// Sentences about the rows that are omitted or could not be read.
    notes: Vec<String>,
}

#[derive(Clone, Debug)]
struct FormerHost<'a> {
    id: String,
    name: &'a str,
    state: &'static str,
    since: Option<Age>,
    note: String,
}

#[derive(Clone, Debug)]
struct Token<'a> {
    id: String,
    info: &'a JoinTokenInfo,
    expiry: String,
}

impl<'a> HostTables<'a> {
    pub(super) fn new(context: &RenderContext<'_>, hosts: &'a Hosts, now: Timestamp) -> Self {
        let mut records: Vec<_> = hosts.records.iter().flatten().collect();
        records.sort_by_key(|host| std::cmp::Reverse(host.removed_at));
        let mut former = Vec::new();
        for (index, host) in records.iter().enumerate() {
            let Some(kind) = host.removal else { continue };
            let denial = host.denied_until.filter(|until| *until > now);
            former.push(FormerHost {
                // A name has one record for each of its removals.
                id: element_id("former", &[&host.node, &index.to_string()]),
                name: &host.node,
                state: match kind {
                    RemovalKind::Removed | RemovalKind::KeepConnections => "Removed",
                    RemovalKind::Left => "Left",
                    RemovalKind::Omitted => "Omitted by a restore",
                },
                since: host.removed_at.map(|at| context.ago(&at)),
                note: denial.map_or_else(String::new, |until| {
                    format!("Its certificates are denied for another {}", span(now, until))
                }),
            });
        }
        for name in &hosts.left {
            if !records.iter().any(|host| host.removal.is_some() && host.node.matches(name)) {
                let id = element_id("former", &[name]);
                former.push(FormerHost {
                    id,
                    name,
                    state: "Left",
                    since: None,
                    note: String::new(),
                });
            }
        }
        let active = hosts.tokens.iter().flatten();
        let active = active.filter(|token| token.status(now) == JoinTokenStatus::Active);
        let token = |info: &'a JoinTokenInfo| Token {
            id: element_id("join", &[&info.id]),
            info,
            expiry: span(now, info.expiration_time),
        };
        let mut tokens: Vec<_> = active.map(token).collect();
        let mut headline = format!("Left or removed: {}.", former.len());
        if hosts.tokens.is_ok() {
            headline += &format!(" Active join tokens: {}.", tokens.len());
        }
        let mut notes = Vec::new();
        if let Err(reason) = &hosts.records {
            notes.push(format!("Removed hosts are not shown: {reason}"));
        }
        if let Err(reason) = &hosts.tokens {
            notes.push(format!("Join tokens are not shown: {reason}"));
        }
        if former.len().max(tokens.len()) > MAX_ROWS {
            notes.push(format!("Only {MAX_ROWS} of each are shown. The command line lists all."));
        }
        former.truncate(MAX_ROWS);
        tokens.truncate(MAX_ROWS);
        Self { headline, former, tokens, notes }
    }
}

/// Formats the time from `now` to `end`, rounded up to a minute.
fn span(now: Timestamp, end: Timestamp) -> String {
    let nanoseconds = u64::try_from(end.0.saturating_sub(now.0)).unwrap_or_default();
    match nanoseconds.div_ceil(60_000_000_000) {
        minutes @ ..120 => format!("{minutes} min"),
        minutes => format!("{} h", minutes / 60),
    }
}
