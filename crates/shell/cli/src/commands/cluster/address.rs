//! Moves a host that is set up to the address that a repeated `init` or `join` gives with `-bind`.

use std::net::{IpAddr, SocketAddr};

use serde_json::Value;

use super::network;
use super::setup::{Setup, failpoint};
use crate::environment::Environment;
use crate::host::record::SetupFile;
use crate::report::Failure;

impl Setup {
    /// Rewrites the address in the generated settings, and stops the agent, which the rest of the
    /// command starts again.
    pub(super) async fn change_address(
        &mut self,
        environment: &Environment,
    ) -> Result<(), Failure> {
        let (Some(new), Some(identity)) = (self.bind, &self.record.identity) else { return Ok(()) };
        let recorded = identity.address;
        if !self.record.pending.is_empty() {
            if recorded == new {
                return Ok(());
            }
            return Err(Failure::new(format!(
                "The set-up with -bind {recorded} was interrupted; repeat it without -bind, and \
                 then change the address"
            )));
        }
        let config = Box::new(self.config(environment)?);
        // The configuration decides, because the operator may have edited it.
        let old = config.cluster.serf_lan_bind.ip();
        if old != new {
            let file = SetupFile::Settings;
            let path = file.path(&self.host);
            let text = self.host.config.read(file.name())?.unwrap_or_default();
            let changed = replace_address(&text, old, new);
            let overridden = || {
                Failure::new(format!(
                    "The agent's address is not set by bind_addr in {path} alone, so nothing was \
                     changed; edit the setting that has {old}, and restart the agent"
                ))
            };
            if changed == text || config.cluster.advertise_lan != old {
                return Err(overridden());
            }
            let members = self.known_members(old, &config.settings.display_value("retry_join"));
            network::check_gossip(new, &members).await.map_err(|failure| {
                failure.append(&format!(". If the servers have moved, edit retry_join in {path}"))
            })?;
            if self.outcome.step(true, format!("Change the address from {old} to {new} in {path}"))
            {
                // Stop the agent first, or an interruption would leave it at the old address.
                self.host.stop_agent().await?;
                failpoint();
                self.host.config.replace_with_mode(file.name(), &changed, file.mode())?;
                if !self.config(environment).is_ok_and(|it| it.cluster.advertise_lan == new) {
                    self.host.config.replace_with_mode(file.name(), &text, file.mode())?;
                    return Err(overridden());
                }
            }
            if config.server {
                self.outcome.next(
                    "Earlier join tokens, and peers that reach no other server, still have the \
                     old address and need new tokens. To check the peers, run",
                    "consul peering doctor",
                );
            }
        }
        if let Some(identity) = self.record.identity.as_mut().filter(|_| recorded != new) {
            identity.address = new;
            // Peers can go on using an address that the host still has.
            if (environment.list_interfaces)().iter().all(|interface| interface.ip != recorded) {
                self.record.gateway = move_gateway(&self.record.gateway, recorded, new);
            }
            self.save()?;
        }
        Ok(())
    }

    /// Returns some gossip addresses of other agents. The former members count too, because the
    /// servers in `retry_join` may be gone.
    fn known_members(&self, own: IpAddr, retry_join: &Value) -> Vec<String> {
        const MAX_MEMBERS: usize = 8;
        let saved = self.host.data.subdirectory("serf").read("members.json").ok().flatten();
        let saved: Value = saved.and_then(|it| serde_json::from_str(&it).ok()).unwrap_or_default();
        let members = saved["members"].as_array().into_iter().flatten().map(|it| &it["address"]);
        let all = retry_join.as_array().into_iter().flatten().chain(members.take(MAX_MEMBERS));
        let is_other = |text: &&str| text.parse().is_ok_and(|it: SocketAddr| it.ip() != own);
        all.filter_map(Value::as_str).filter(is_other).map(str::to_owned).collect()
    }
}

/// Replaces `old` in every attribute whose whole value it is.
fn replace_address(hcl: &str, old: IpAddr, new: IpAddr) -> String {
    hcl.replace(&format!("= \"{old}\""), &format!("= \"{new}\""))
}

/// Replaces `old` in a value of `-gateway`, which peers would otherwise keep dialing.
fn move_gateway(gateway: &str, old: IpAddr, new: IpAddr) -> String {
    if let Some((current, announced)) = gateway.split_once(',') {
        return format!("{},{announced}", move_gateway(current, old, new));
    }
    match gateway.parse::<SocketAddr>() {
        Ok(address) if address.ip() == old => SocketAddr::new(new, address.port()).to_string(),
        _ if gateway.parse::<IpAddr>() == Ok(old) => new.to_string(),
        _ => gateway.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::{move_gateway, replace_address};

    #[test]
    fn gateway_moves_only_from_the_hosts_own_address() {
        for (before, after) in [
            ("10.0.0.1", "10.0.0.9"),
            ("10.0.0.1:443", "10.0.0.9:443"),
            ("10.0.0.11:443", "10.0.0.11:443"),
            ("gateway.example:443", "gateway.example:443"),
            ("10.0.0.1,new.example", "10.0.0.9,new.example"),
            ("", ""),
        ] {
            assert_eq!(move_gateway(before, [10, 0, 0, 1].into(), [10, 0, 0, 9].into()), after);
        }
    }

    #[test]
    fn changes_only_the_hosts_own_address() {
        let hcl = |own: &str| {
            format!(
                "bind_addr  = \"{own}\"\nretry_join = [\"10.0.0.1:8301\"]\nrecursor = \"10.0.0.11\"\n\
                 addresses {{\n  grpc_tls = \"{own}\"\n}}\n"
            )
        };
        let changed = replace_address(&hcl("10.0.0.1"), [10, 0, 0, 1].into(), [10, 0, 0, 9].into());
        assert_eq!(changed, hcl("10.0.0.9"));
    }
}
