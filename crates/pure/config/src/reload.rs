//! Detection of changes that a reload (SIGHUP, `consul reload`) cannot apply.

use std::collections::BTreeSet;
use std::fmt;

use crate::agent_config::AgentConfig;
use crate::key::{Key, Support};

/// Warning for a changed key that takes effect only after a restart.
#[derive(Debug, Clone, Copy)]
pub struct RestartRequired(pub &'static Key);

/// Returns the changed keys that require a restart because they are not reloadable. Keys that have
/// no effect are skipped.
pub fn needs_restart(old: &AgentConfig, new: &AgentConfig) -> Vec<RestartRequired> {
    let settings = old.settings.iter().chain(new.settings.iter());
    let paths: BTreeSet<(&str, &'static str)> =
        settings.map(|setting| (setting.path.as_str(), setting.key.path)).collect();
    let changed =
        paths.into_iter().filter(|(path, _)| old.settings.get(path) != new.settings.get(path));
    changed
        .filter_map(|(_, key_path)| crate::keys::find(key_path))
        .filter(|key| key.support == Support::Supported && !key.reloadable)
        .map(RestartRequired)
        .collect()
}

impl fmt::Display for RestartRequired {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "\"{}\" has changed, but is not reloadable: restart the agent", self.0.path)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::environment::Environment;
    use crate::flags::parse_args;
    use crate::merge::assemble;

    fn config(hcl: &str) -> AgentConfig {
        let args = parse_args(&["-dev", "-node", "n", "-hcl", hcl]).unwrap();
        let (settings, _) = assemble(&args, &[]).unwrap();
        AgentConfig::build(settings, &Environment::default()).unwrap().0
    }

    fn keys_requiring_restart(old: &str, new: &str) -> Vec<&'static str> {
        needs_restart(&config(old), &config(new)).iter().map(|key| key.0.path).collect()
    }

    #[test]
    fn skips_reloadable_keys() {
        let old = "log_level = \"warn\" datacenter = \"a\"";
        assert_eq!(keys_requiring_restart(old, "services = [] datacenter = \"b\""), ["datacenter"]);
    }

    #[test]
    fn node_meta_change_needs_restart() {
        assert_eq!(keys_requiring_restart("", "node_meta { a = \"b\" }"), ["node_meta"]);
    }

    #[test]
    fn explicit_default_is_not_a_change() {
        assert_eq!(keys_requiring_restart("domain = \"consul.\"", ""), [""; 0]);
    }

    #[test]
    fn skips_keys_without_effect() {
        assert_eq!(keys_requiring_restart("", "retry_join_wan = [\"a\"]"), [""; 0]);
    }

    #[test]
    fn warning_advises_restart() {
        let changes = needs_restart(&config(""), &config("domain = \"x.\""));
        assert_eq!(
            changes[0].to_string(),
            "\"domain\" has changed, but is not reloadable: restart the agent"
        );
    }
}
