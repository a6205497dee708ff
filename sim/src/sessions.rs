//! Clients that keep a session alive, and now and then abandon it.

use std::time::Duration;

use model::{Str, Tenancy};
use serde_json::json;
use server::{CreateSession, RenewSession};

use crate::{
    history::Check,
    load::Clients,
    plan::{millis, one_in},
    process,
    register::{CALLER, EXTERNAL_NODE, from_json},
};

pub(crate) const TTL: Duration = Duration::from_secs(2);

pub(crate) async fn hold_sessions(clients: Clients) {
    while clients.continues_after(millis(100..500)).await {
        let ttl = format!("{}s", TTL.as_secs());
        let session = from_json(json!({"ID": "", "Node": EXTERNAL_NODE, "TTL": ttl}));
        let called_at = process::now();
        match clients.cluster.operate(CALLER, CreateSession(session)).await {
            Ok(id) => renew(&clients, id, called_at).await,
            Err(error) => clients.history.note_error("session creation", &error),
        }
    }
}

/// `renewed_at` is the time at which the last successful request was sent. No server can have
/// started the session's timer before that.
async fn renew(clients: &Clients, id: Str, mut renewed_at: Duration) {
    let history = &clients.history;
    while clients.continues_after(millis(400..1_200)).await && !one_in(40) {
        let called_at = process::now();
        let request = RenewSession { tenancy: Tenancy::default(), id: id.clone() };
        match clients.cluster.operate(CALLER, request).await {
            Ok(Some(_)) => {
                renewed_at = called_at;
                history.note("session renewals", &id);
            }
            Ok(None) if process::now() < renewed_at + TTL => {
                let (agent, now) = (clients.agent, process::now());
                let text =
                    format!("{agent} renewed {id} at {renewed_at:?}, but it is gone at {now:?}");
                return history.fail(Check::Session, text);
            }
            Ok(None) => return history.note("sessions lost in an outage", &id),
            Err(error) => history.note_error("session renewal", &error),
        }
    }
}
