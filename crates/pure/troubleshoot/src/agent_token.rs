//! The command that replaces one of an agent's ACL tokens.

/// Flags of `consul acl token create` for a DNS token.
pub(crate) const DNS_TOKEN_FLAGS: &str = "-description=DNS -templated-policy=builtin/dns";

/// Returns a command that creates a token with `flags`, and sets it as the agent token `kind`.
///
/// The secret appears in no program's command line. The command stops if the creation fails,
/// because empty input would clear the agent's token.
pub(crate) fn agent_token_command(kind: &str, flags: &str) -> String {
    format!(
        "(token=$(consul acl token create {flags}) && printf '%s\\n' \"$token\" \
         | awk '$1 == \"SecretID:\" {{ print $2 }}' | consul acl set-agent-token {kind} -)"
    )
}
