//! The table of servers, with their Raft roles and health.

use askama::Template;
use model::Tenancy;
use troubleshoot::report::Status;

use super::findings::status_badge;
use crate::{
    context::{Badge, RenderContext, Tone},
    report::ServerRow,
    url::{element_id, encode_segment},
};

#[derive(Clone, Debug, Template)]
#[template(path = "servers.html")]
pub(super) struct ServerTable<'a> {
    mark: Badge,
    headline: String,
    rows: Vec<Row<'a>>,
}

/// The name of the leader. `assets/script/reports.js` marks its row in the node list.
#[derive(Clone, Debug, Template)]
#[template(path = "leader.html")]
pub(super) struct LeaderLine<'a> {
    name: Option<&'a str>,
}

impl<'a> LeaderLine<'a> {
    pub(super) fn new(servers: &'a [ServerRow]) -> Self {
        Self { name: servers.iter().find(|server| server.is_leader).map(|server| &*server.name) }
    }
}

#[derive(Clone, Debug)]
struct Row<'a> {
    id: String,
    server: &'a ServerRow,
    href: String,
    role: &'static str,
    mark: Badge,
    last_contact: String,
    problem: &'a str,
}

impl<'a> ServerTable<'a> {
    pub(super) fn new(
        context: &RenderContext<'_>,
        servers: &'a [ServerRow],
        failure_tolerance: usize,
    ) -> Self {
        let healthy = servers.iter().filter(|server| server.problem.is_none()).count();
        let status = match healthy {
            _ if servers.is_empty() => Status::Unknown,
            0 => Status::Broken,
            healthy if healthy < servers.len() => Status::Warning,
            _ => Status::Ok,
        };
        let tolerance = match failure_tolerance {
            0 => "The cluster cannot tolerate the loss of a voter.".to_owned(),
            1 => "The cluster can tolerate the loss of 1 voter.".to_owned(),
            count => format!("The cluster can tolerate the loss of {count} voters."),
        };
        let mut rows: Vec<Row<'a>> = servers.iter().map(|server| row(context, server)).collect();
        rows.sort_by_key(|row| (!row.server.is_leader, &row.server.name));
        Self {
            mark: status_badge(status),
            headline: format!("{healthy} of {} healthy. {tolerance}", servers.len()),
            rows,
        }
    }
}

fn row<'a>(context: &RenderContext<'_>, server: &'a ServerRow) -> Row<'a> {
    let node_path = format!("nodes/{}", encode_segment(&server.name));
    Row {
        id: element_id("server", &[&server.id]),
        // Servers are always in the default partition.
        href: context.href_in(Tenancy::default(), &node_path),
        role: match (server.is_leader, server.is_voter) {
            (true, _) => "Leader",
            (false, true) => "Voter",
            (false, false) => "Non-voter",
        },
        mark: match server.problem {
            None => Badge::small(Tone::Ok, "passing", "OK"),
            Some(_) => Badge::small(Tone::Bad, "critical", "Unhealthy"),
        },
        last_contact: match server.last_contact.as_millis() {
            _ if server.is_leader => String::new(),
            millis @ 0..1_000 => format!("{millis} ms"),
            _ => format!("{} s", server.last_contact.as_secs()),
        },
        problem: server.problem.as_deref().unwrap_or_default(),
        server,
    }
}
