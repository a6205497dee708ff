//! Finds ACL tokens that are about to expire.

use model::{Timestamp, acl::Token, server_login::LOGIN_TTL};

use super::{MAX_LISTED, format_span, seconds_between};
use crate::{
    changes::quoted_description,
    commands::{Command, Scope},
    report::{Code, Finding},
};

/// Remaining lifetime below which a token is reported.
const WARNING_SECONDS: u64 = 7 * 86_400;

/// Returns `true` if a token that expires at this time may have to be reported.
pub fn is_near(expiration: Timestamp, now: Timestamp) -> bool {
    seconds_between(now, expiration) < WARNING_SECONDS
}

/// Returns the remaining seconds of a token that an operator must replace soon. A token from a
/// login is exempt, because its holder logs in again.
pub fn expires_soon(token: &Token, now: Timestamp) -> Option<u64> {
    let expiration = token.expiration_time?;
    // The token of `cluster login` has no auth method, and is recognized by its lifetime.
    let is_login = !token.auth_method.is_empty()
        || (token.local && expiration.0.saturating_sub(token.create_time.0) == LOGIN_TTL.0);
    let is_due = !is_login && is_near(expiration, now);
    (is_due && !token.is_expired(now)).then(|| seconds_between(now, expiration))
}

/// Reports the stored tokens that expire soon, the earliest first.
pub fn finding<'a>(tokens: impl IntoIterator<Item = &'a Token>, now: Timestamp) -> Option<Finding> {
    let mut expiring: Vec<(u64, &Token)> =
        tokens.into_iter().filter_map(|token| Some((expires_soon(token, now)?, token))).collect();
    expiring.sort_by_key(|(remaining, _)| *remaining);
    let span = format_span(expiring.first()?.0);
    let summary = match expiring.len() {
        1 => format!("an ACL token expires in {span}"),
        count => format!("{count} ACL tokens expire soon, the first in {span}"),
    };
    let lines = expiring.iter().take(MAX_LISTED).map(|(remaining, token)| {
        let name = quoted_description(token).unwrap_or_else(|| "without a description".to_owned());
        let span = format_span(*remaining);
        let scope = Scope::new(&token.partition, &token.namespace);
        let delete = Command::DeleteToken { scope, accessor: &token.accessor_id };
        format!("The token {name} expires in {span}. Once it is replaced, run `{delete}`.")
    });
    Some(Finding::new(Code::TokenExpiring, summary).evidence_lines(lines))
}
