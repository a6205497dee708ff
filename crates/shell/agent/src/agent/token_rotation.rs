//! Follows the ACL tokens of this agent's host, and rotates them.
//!
//! Each pass saves the current tokens wherever their predecessors are, and only then asks the
//! leader to delete those. A pass depends on no memory of an earlier one, so a crash at any point
//! leaves a valid token in every file.

use std::{
    path::{Path, PathBuf},
    time::Duration,
};

use config::AgentTokenKind;
use failures::Failure;
use model::{
    Caller, Secret, Str,
    acl::fingerprint,
    join::{CurrentTokens, HostToken, SIDECARS_DIRECTORY, TokenPurpose, sidecar_directory},
};
use proxy_config::ProxyRegistry;
use server::{ReadOptions, RotateHostTokens, RotationAction};
use state::query::OwnHostTokens;
use tokio::{task::spawn_blocking, time::sleep};

use super::Agent;
use crate::{AgentTokens, StartError, storage::small_file, system::wall_clock::now};

const IDLE_WAIT: Duration = Duration::from_secs(300);
const RETRY_DELAY: Duration = Duration::from_secs(5);
/// Time for requests with a predecessor to finish before it is deleted.
const RETIREMENT_DELAY: Duration = Duration::from_secs(1);

/// Never returns, unless the agent is not on a host from `cluster init` or `cluster join`.
pub(super) async fn run(agent: &Agent) {
    let config = agent.startup_config();
    let Some(data_dir) = config.data_dir.as_deref().filter(|_| config.agent_ca.is_some()) else {
        return;
    };
    // Give a client agent time to find a server, because resolving a token without one logs a
    // warning.
    if agent.server().is_none() {
        sleep(RETRY_DELAY).await;
    }
    let mut min_index = 0;
    let mut failure = None;
    loop {
        let Some((tokens, index)) = read(agent, min_index).await else {
            min_index = 0;
            sleep(RETRY_DELAY).await;
            continue;
        };
        let result = advance(agent, data_dir, &tokens).await;
        match &result {
            Err(error) if failure.as_ref() != Some(error) => failures::raise!(
                warn,
                Failure::TokenRotation,
                "",
                "the host's previous ACL tokens stay valid: {error}"
            ),
            Ok(()) if failure.is_some() => {
                Failure::TokenRotation.clear_all();
            }
            _ => {}
        }
        failure = result.err();
        min_index = index;
        if failure.is_some() {
            min_index = 0;
            sleep(RETRY_DELAY).await;
        }
    }
}

/// Returns `None` without logging, because other components report an invalid agent token and
/// unreachable servers.
async fn read(agent: &Agent, min_index: u64) -> Option<(CurrentTokens, u64)> {
    let cluster = agent.cluster();
    let caller = agent.agent_tokens().host_caller(agent.server());
    cluster.prepare(&caller).await;
    // A token has a host only once every server knows the query.
    cluster.identify(&caller).ok()?.host()?;
    let node = agent.local().node();
    let query = OwnHostTokens {
        partition: node.partition.clone(),
        node: node.node.clone(),
        agent_token: caller.token()?.clone(),
    };
    // The read is not stale, or a lagging server could present a deleted token as the current one.
    let options = ReadOptions { min_index, wait: IDLE_WAIT, ..ReadOptions::default() };
    let read = cluster.query(&Caller::ANONYMOUS, &query, options).await.ok()?;
    let index = read.index.max(1);
    Some((read.result.into_value()?, index))
}

async fn advance(agent: &Agent, data_dir: &Path, tokens: &CurrentTokens) -> Result<(), String> {
    let Some(own) = tokens.agent() else { return Ok(()) };
    if !agent.agent_tokens().are_persisted() {
        let is_rotating = own.predecessor.is_some();
        return if is_rotating {
            Err("set acl.enable_token_persistence".to_owned())
        } else {
            Ok(())
        };
    }
    let saving = {
        let agent_tokens = agent.agent_tokens().clone();
        let data_dir = data_dir.to_owned();
        let tokens = tokens.clone();
        spawn_blocking(move || save(&agent_tokens, &data_dir, &tokens))
    };
    let mut managed = saving.await.map_err(|it| it.to_string())?.map_err(|it| it.to_string())?;
    let mut retired: Vec<Str> = Vec::new();
    let mut result = Ok(());
    let period = agent.startup_config().agent_ca.as_ref().and_then(|it| it.token_rotation_period);
    // Retire nothing while successors are due, because the agent token's predecessor keeps them so.
    if tokens.due(&managed, period, now()).is_empty() {
        for predecessor in tokens.0.iter().filter_map(|it| it.predecessor.as_ref()) {
            match require_unused(agent, predecessor) {
                Ok(()) => retired.push(predecessor.accessor_id.clone()),
                held => result = held,
            }
        }
        if retired.is_empty() {
            return result;
        }
        // Ask for no successor, or a leader that assumes the default period could begin a rotation.
        managed.clear();
        sleep(RETIREMENT_DELAY).await;
    }
    let node = agent.local().node();
    let agent_token = own.token.secret_id.clone();
    let period_secs = period.as_ref().map(Duration::as_secs);
    let request = RotateHostTokens {
        partition: node.partition.clone(),
        node: node.node.clone(),
        action: RotationAction::Continue { agent_token, managed, retired, period_secs },
    };
    agent.cluster().operate(&Caller::ANONYMOUS, request).await.map_err(|it| it.to_string())?;
    result
}

/// Fails if a proxy was last configured with `token`, unless it is known to reread its token file.
/// After a restart of the agent, a stopped built-in proxy looks like an Envoy yet to reconnect.
fn require_unused(agent: &Agent, token: &HostToken) -> Result<(), String> {
    let hash = fingerprint(token.secret_id.expose());
    let proxies = agent.local().proxies();
    let mut users = proxies.ids().into_iter().filter(|id| proxies.is_proxy_token(id, &hash));
    match users.find(|id| !agent.proxy_configs().status(id).is_built_in()) {
        Some(id) if agent.proxy_configs().status(&id).connected => {
            Err(format!("the proxy {id} still uses one; restart it with its token file"))
        }
        Some(id) => Err(format!(
            "the proxy {id} last used one, and is not connected; start it with its token file, or \
             remove it with `consul services deregister` if it is no longer needed"
        )),
        None => Ok(()),
    }
}

/// Replaces the former secrets in the agent's files. Returns the purposes whose tokens those files
/// hold, and which can therefore be rotated.
fn save(
    agent_tokens: &AgentTokens,
    data_dir: &Path,
    tokens: &CurrentTokens,
) -> Result<Vec<TokenPurpose>, StartError> {
    agent_tokens.follow_rotation(tokens)?;
    let mut managed = Vec::new();
    for HostToken { purpose, secret_id, .. } in tokens.0.iter().map(|it| &it.token) {
        let setting = |kind| agent_tokens.caller_of(kind).and_then(|it| it.token().cloned());
        let in_file = |directory: PathBuf| refresh_file(agent_tokens, &directory.join("token"));
        let held = match purpose {
            TokenPurpose::Agent => setting(AgentTokenKind::Agent),
            TokenPurpose::Dns => setting(AgentTokenKind::Dns),
            TokenPurpose::Gateway => Some(in_file(data_dir.join("gateway"))?),
            TokenPurpose::Service(name) => {
                Some(in_file(data_dir.join(SIDECARS_DIRECTORY).join(sidecar_directory(name)))?)
            }
        };
        managed.extend((held.as_ref() == Some(secret_id)).then(|| purpose.clone()));
    }
    Ok(managed)
}

/// Returns the secret in a token file, after replacing a former one. It is empty without a file.
fn refresh_file(agent_tokens: &AgentTokens, path: &Path) -> Result<Secret<String>, StartError> {
    let secret = Secret::new(small_file::read(path)?.trim().to_owned());
    let Some(successor) = agent_tokens.successor(&secret) else { return Ok(secret) };
    small_file::replace_keeping_mode(path, successor.expose())?;
    Ok(successor)
}

#[cfg(test)]
mod tests {
    use std::{fs, os::unix::fs::PermissionsExt};

    use config::AgentTokenConfig;
    use model::{Timestamp, join::CurrentToken};

    use super::*;

    fn secret(text: &str) -> Secret<String> {
        Secret::new(text.to_owned())
    }

    fn rotating(purpose: TokenPurpose, name: &str) -> CurrentToken {
        let token = |age: &str| HostToken {
            purpose: purpose.clone(),
            accessor_id: "".into(),
            secret_id: secret(&format!("{age}-{name}")),
        };
        CurrentToken { token: token("new"), created: Timestamp(0), predecessor: Some(token("old")) }
    }

    #[test]
    fn server_follows_missed_rotations_without_its_old_store() {
        let directory = tempfile::tempdir().unwrap();
        let data_dir = directory.path();
        let secrets = [(AgentTokenKind::Agent, secret("new-first"))].into();
        let config = AgentTokenConfig { secrets, persist: true };
        let open = || AgentTokens::open(&config, Some(data_dir), true).unwrap();
        for name in ["first", "later"] {
            let token = CurrentToken { predecessor: None, ..rotating(TokenPurpose::Agent, name) };
            save(&open(), data_dir, &CurrentTokens(vec![token])).unwrap();
        }
        assert_eq!(open().agent_caller().token(), Some(&secret("new-later")));
    }

    #[test]
    fn interrupted_pass_is_completed_after_a_restart_and_spares_foreign_tokens() {
        let directory = tempfile::tempdir().unwrap();
        let data_dir = directory.path();
        let secrets = [(AgentTokenKind::Agent, "old-agent"), (AgentTokenKind::Dns, "custom")];
        let secrets = secrets.map(|(kind, text)| (kind, secret(text))).into();
        let config = AgentTokenConfig { secrets, persist: true };
        let open = || AgentTokens::open(&config, Some(data_dir), false).unwrap();
        let file = data_dir.join("sidecars/team.web/token");
        fs::create_dir_all(file.with_file_name("token.new")).unwrap();
        fs::write(&file, "old-web\n").unwrap();
        fs::set_permissions(&file, fs::Permissions::from_mode(0o644)).unwrap();
        let web = TokenPurpose::Service("team/web".into());
        let tokens = CurrentTokens(vec![
            rotating(TokenPurpose::Agent, "agent"),
            rotating(TokenPurpose::Dns, "dns"),
            rotating(web.clone(), "web"),
            rotating(TokenPurpose::Service("api".into()), "api"),
        ]);
        assert!(save(&open(), data_dir, &tokens).is_err());
        assert_eq!(fs::read_to_string(&file).unwrap(), "old-web\n");

        fs::remove_dir(file.with_file_name("token.new")).unwrap();
        assert_eq!(save(&open(), data_dir, &tokens).unwrap(), [TokenPurpose::Agent, web]);
        assert_eq!(fs::read_to_string(&file).unwrap(), "new-web");
        assert_eq!(fs::metadata(&file).unwrap().permissions().mode() & 0o777, 0o644);
        assert!(!data_dir.join("sidecars/api").exists());
        let restarted = open();
        assert_eq!(restarted.agent_caller().token(), Some(&secret("new-agent")));
        assert_eq!(restarted.dns_caller().token(), Some(&secret("custom")));
        assert_eq!(restarted.successor(&secret("old-web")), Some(secret("new-web")));
        assert_eq!(restarted.caller(Some(secret("old-web"))).token(), Some(&secret("old-web")));
    }
}
