//! An empty server's search for a running cluster, at its join addresses and former members.

use std::net::SocketAddr;

use config::JoinConfig;
use futures_util::{StreamExt, stream};
use model::error_phrase::WRONG_DATACENTER;
use serf::{JoinError, Serf};
use server::JoinOutcome;

use super::{
    addresses::{self, MAX_CONCURRENT_JOINS, OwnAddresses},
    role::Role,
};

const MAX_FORMER_MEMBERS: usize = 32;

pub(super) async fn run(
    serf: &Serf,
    config: &JoinConfig,
    own: &OwnAddresses,
    role: &Role,
) -> JoinOutcome {
    let (targets, mut errors) = addresses::discover(&config.targets).await;
    let mut found = Vec::from_iter(own.resolve_all(&targets, &mut errors).await);
    let members = serf.members().borrow().clone();
    let missing = serf.known_members().into_iter().filter(|it| !members.contains_key(&it.name));
    found.extend(missing.take(MAX_FORMER_MEMBERS).map(|member| member.address));
    found.retain(|address| !own.contains(*address));
    found.sort_unstable();
    found.dedup();
    let _first_contact = (!found.is_empty()).then(|| role.begin_join(serf));
    let join = |address: SocketAddr| async move {
        let joined = serf.join(address).await;
        role.update(serf);
        joined
    };
    let joins = stream::iter(found).map(join).buffer_unordered(MAX_CONCURRENT_JOINS);
    summarize(joins.collect().await, errors)
}

/// Combines the results of the joins. `errors` holds the failures to find more addresses.
fn summarize(joins: Vec<Result<(), JoinError>>, mut errors: Vec<String>) -> JoinOutcome {
    let has_joined = joins.iter().any(Result::is_ok);
    for error in joins.into_iter().filter_map(Result::err) {
        match error {
            JoinError::Rejected(text) if text.contains(WRONG_DATACENTER) => {}
            JoinError::Unreachable { .. } => errors.push(error.to_string()),
            _ => return JoinOutcome::Rejected(error.to_string()),
        }
    }
    if has_joined || errors.is_empty() {
        JoinOutcome::Complete
    } else {
        JoinOutcome::Unanswered(errors.join("; "))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_rejection_in_this_datacenter_shows_a_running_cluster() {
        let rejected = |text: &str| Err(JoinError::Rejected(text.into()));
        let outcome = |joins| summarize(joins, vec!["no such host".into()]);
        assert_eq!(summarize(Vec::new(), Vec::new()), JoinOutcome::Complete);
        assert_eq!(outcome(vec![Ok(())]), JoinOutcome::Complete);
        assert_eq!(
            outcome(vec![Ok(()), rejected("wrong key")]),
            JoinOutcome::Rejected("wrong key".into())
        );
        let foreign = rejected("Member 's1' part of wrong datacenter 'dc2'");
        assert_eq!(outcome(vec![foreign]), JoinOutcome::Unanswered("no such host".into()));
    }
}
