//! Redaction of secrets in a command line.

use super::Flag;
use crate::discovery::Discovery;

const HIDDEN: &str = "hidden";

/// Returns the arguments with potentially secret values replaced by `hidden`.
pub fn redact_args(args: impl IntoIterator<Item = String>) -> Vec<String> {
    let mut next_is_secret = false;
    let args = args.into_iter().map(|arg| {
        if std::mem::take(&mut next_is_secret) {
            return HIDDEN.to_owned();
        }
        let flag = arg.strip_prefix("--").or_else(|| arg.strip_prefix('-')).unwrap_or_default();
        let (name, value) =
            flag.split_once('=').map_or((flag, None), |(name, it)| (name, Some(it)));
        let takes_secret = match Flag::find(name) {
            Some(Flag::Hcl) => true,
            Some(Flag::Setting(key, _)) => key.is_secret(),
            _ => false,
        };
        next_is_secret = takes_secret && value.is_none();
        if takes_secret && value.is_some() {
            format!("-{name}={HIDDEN}")
        } else if Discovery::is_discovery(&arg) {
            HIDDEN.to_owned()
        } else {
            arg
        }
    });
    args.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn redacts_potential_secrets() {
        let line = "consul agent -dev -encrypt abc --encrypt=abc -hcl acl{} -node a -config-dir=/c";
        let redacted = redact_args(line.split(' ').map(str::to_owned)).join(" ");
        assert_eq!(
            redacted,
            "consul agent -dev -encrypt hidden -encrypt=hidden -hcl hidden -node a -config-dir=/c"
        );
    }
}
