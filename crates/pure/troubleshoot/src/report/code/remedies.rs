//! The remedies that several rows share.

pub(super) const ADD_PERMISSION: &str =
    "Compare the request with the listed permissions, and add one.";
pub(super) const ASK_PEERS: &str = "To close it sooner, ask their operators to deny the host's services with intentions, or block the host in the network.";
pub(super) const DENY_SERVICES: &str = "To close it sooner, deny the host's services with intentions, which also stops their other instances, or block the host in the network.";
pub(super) const DATAPLANE_LOG: &str = "See the log of its `consul-dataplane`.";
pub(super) const END_MAINTENANCE: &str =
    "To end it, run `consul maint -disable -service ID` on that node, with the instance's ID.";
pub(super) const EXTENSION_LOGS: &str = "See the logs of Envoy and of the extension's server.";
pub(super) const FIX_CHAIN: &str = "Correct the resolver, splitter or router.";
pub(super) const FIX_CHECKS: &str =
    "Start or repair the instances whose checks fail, or end their maintenance.";
pub(super) const FIX_ENTRIES: &str =
    "Correct the gateway's listeners, or the `Parents` and `Services` of its routes.";
pub(super) const FIX_PROXY: &str =
    "Replace its token, or correct the setting that `consul troubleshoot proxies` names.";
pub(super) const FIX_SETTING: &str = "Correct or remove the setting.";
pub(super) const FIX_TARGET: &str =
    "Register the target, or remove it from the resolver, splitter or router.";
pub(super) const GRANT: &str = "Use a token with that permission, such as the one that `consul cluster login` saves on a server.";
pub(super) const LIST_PROXIES: &str = "Run `consul troubleshoot proxies`.";
pub(super) const MAKE_CALL: &str = "Make a call, and repeat the trace.";
pub(super) const NEW_TOKEN: &str = "Restart the proxy with a token that has its service identity, and `mesh:write` for a mesh gateway.";
pub(super) const OPEN_PORT: &str = "[Open the port](../mesh/sidecars.md#run-the-proxy-under-systemd), or register a reachable address as the `wan` tagged address.";
pub(super) const RAISE_QUOTA: &str =
    "Raise the limit with `consul peering quota set` in the importing cluster.";
pub(super) const REGISTER: &str = "Register an instance, or correct the name.";
pub(super) const REMOVE_BIND_ADDRESS: &str =
    "Remove `bind_address` from the proxy's `config`, and register the service again.";
pub(super) const RENEW_LEAF: &str =
    "Run `consul doctor`, and see the log of the proxy's agent or server.";
pub(super) const REPAIR_PEERING: &str =
    "See [peerings](../diagnosis/troubleshooting.md#a-peering-is-down-or-an-import-is-missing).";
pub(super) const REPLACE_CERTIFICATE: &str = "Replace the certificate, or rotate the CA.";
pub(super) const RESTART_DISCONNECTED: &str = "It runs without updates, or it has stopped. Restart it, and check that no other program has its port.";
pub(super) const RESTART_FROZEN: &str =
    "It may be frozen or overloaded. See its log, or restart it.";
pub(super) const ROUTABLE_ADDRESS: &str = "Register a routable address, or none to use the node's. A caller on another machine dials itself.";
pub(super) const RUN_DOCTOR: &str = "Run `consul doctor`.";
pub(super) const SEND_JWT: &str =
    "Send a valid token. If that fails too, check that the proxy can load the provider's keys.";
pub(super) const SET_AGENT_TOKEN: &str =
    "Create a token, and pass it to `consul acl set-agent-token`.";
pub(super) const TRACE_TARGET: &str = "Run `consul troubleshoot call` for that target.";
