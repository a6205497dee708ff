//! The proof with which the administrator of a server's host obtains a management token.
//!
//! Reading the server's private key grants nothing new: the same account can read the Raft log,
//! which holds every token.

use serde::{Deserialize, Serialize};
use syntax::duration::GoDuration;

use crate::{
    Secret, Str, Timestamp,
    acl::{Token, hmac},
};

/// Lifetime of the token: 12 hours.
pub const LOGIN_TTL: GoDuration = GoDuration(12 * 3_600 * 1_000_000_000);
/// Time for which a proof is valid, in nanoseconds. Both ends have the same clock.
const VALIDITY_NANOS: u64 = 60 * 1_000_000_000;
const MAX_USER_BYTES: usize = 64;
/// The fixed parts of a token's description. They are stored, so they must not change.
const BEFORE_USER: &str = "Login of ";
const BEFORE_SERVER: &str = " on server ";

/// The body of `PUT /v1/cluster/login`.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ServerLogin {
    /// The administrator's account, for the token's description.
    pub user: String,
    pub time: Timestamp,
    /// The HMAC of the other fields, in hexadecimal.
    pub proof: String,
}

impl ServerLogin {
    /// Creates the proof from `key`, the contents of [`crate::agent_ca::SERVER_FILE`].
    pub fn new(key: &Secret<String>, user: &str, time: Timestamp) -> Self {
        let user = user.chars().filter(char::is_ascii_graphic).take(MAX_USER_BYTES).collect();
        let mut login = Self { user, time, proof: String::new() };
        login.proof = hex::encode(login.digest(key, "proof"));
        login
    }

    /// Returns the token's description, by which [`is_login_on`] recognizes it.
    pub fn description(&self, server: &str) -> Str {
        format!("{BEFORE_USER}{}{BEFORE_SERVER}{server}", self.user).into()
    }

    fn digest(&self, key: &Secret<String>, purpose: &str) -> [u8; 32] {
        let message = format!("proconsul login {purpose}\0{}\0{}", self.time.0, self.user);
        hmac(key.expose().as_bytes(), message.as_bytes())
    }

    /// Returns the accessor ID for the token. It follows from the proof, so that a replay collides
    /// with the existing token.
    ///
    /// # Errors
    /// Returns the cause and the fix.
    pub fn verify(&self, key: &Secret<String>, now: Timestamp) -> Result<Str, &'static str> {
        let expected = Secret::new(hex::encode(self.digest(key, "proof")));
        let is_proven = expected.constant_time_eq(&Secret::new(self.proof.clone()));
        if key.expose().is_empty() || !is_proven {
            return Err("the proof is not from this server's current key; repeat the command");
        }
        if now.0.abs_diff(self.time.0) > VALIDITY_NANOS {
            return Err("the proof is too old; repeat the command");
        }
        let id = hex::encode(self.digest(key, "accessor"));
        let part = |range: std::ops::Range<usize>| id.get(range).unwrap_or_default();
        Ok([0..8, 8..12, 12..16, 16..20, 20..32].map(part).join("-").into())
    }
}

/// Returns `true` if `token` has the description of a login on `server`, and expires like one.
pub fn is_login_on(token: &Token, server: &str) -> bool {
    let login = token.description.strip_prefix(BEFORE_USER);
    let parts = login.and_then(|it| it.rsplit_once(BEFORE_SERVER));
    token.expiration_time.is_some() && parts.is_some_and(|(_, it)| it.eq_ignore_ascii_case(server))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn token_is_attributed_only_to_its_server() {
        let login = ServerLogin::new(&Secret::default(), "ann", Timestamp(0));
        let mut token = Token::new(&crate::Tenancy::default(), "".into(), Secret::default());
        token.description = login.description("s11");
        assert!(!is_login_on(&token, "s11"));
        token.expiration_time = Some(Timestamp(1));
        assert!(is_login_on(&token, "S11"));
        assert!(!is_login_on(&token, "s1"));
    }

    #[test]
    fn proof_is_bound_to_the_key_the_user_and_the_minute() {
        let secret = |text: &str| Secret::new(text.to_owned());
        let key = secret("key");
        let login = ServerLogin::new(&key, "ann", Timestamp::from_millis(1_000));
        let at = Timestamp::from_millis;
        let accessor = login.verify(&key, at(1_000)).unwrap();
        assert!(crate::acl::is_uuid(&accessor), "{accessor}");
        assert_eq!(login.verify(&key, at(61_000)), Ok(accessor));
        assert!(login.verify(&key, at(61_001)).is_err());
        assert!(login.verify(&secret("other"), at(1_000)).is_err());
        for altered in [
            ServerLogin { user: "bob".into(), ..login.clone() },
            ServerLogin { user: "ann\n".into(), ..login.clone() },
            ServerLogin { time: at(2_000), ..login.clone() },
            ServerLogin { proof: String::new(), ..login },
        ] {
            assert!(altered.verify(&key, at(1_000)).is_err(), "{altered:?}");
        }
        let empty = secret("");
        assert!(ServerLogin::new(&empty, "ann", at(0)).verify(&empty, at(0)).is_err());
    }
}
