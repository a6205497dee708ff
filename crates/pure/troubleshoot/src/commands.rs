//! The parts of commands that several diagnoses suggest.

use model::tenancy::DEFAULT;
use syntax::shell::quoted;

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

/// Formats ` -FLAG VALUE`, or nothing for the default partition or namespace. A `flag` that ends
/// with `=` is joined to its value.
pub(crate) fn tenancy_flag(flag: &str, value: &str) -> String {
    let gap = if flag.ends_with('=') { "" } else { " " };
    match value {
        "" | DEFAULT => String::new(),
        value => format!(" -{flag}{gap}{}", quoted(value)),
    }
}

pub(crate) fn refer_to_peering_doctor(partition: &str, peer: &str) -> String {
    let flags = format!("{} -name={}", tenancy_flag("partition=", partition), quoted(peer));
    format!("For the cause and the fix, run `consul peering doctor{flags}`.")
}

/// Ends the maintenance of the node whose agent the CLI talks to.
pub(crate) const END_MAINTENANCE: &str = "consul maint -disable";

pub(crate) fn end_service_maintenance(namespace: &str, id: &str) -> String {
    // `consul maint` has no flag for the namespace.
    let environment = match namespace {
        "" | DEFAULT => String::new(),
        namespace => format!("CONSUL_NAMESPACE={} ", quoted(namespace)),
    };
    format!("{environment}{END_MAINTENANCE} -service {}", quoted(id))
}
