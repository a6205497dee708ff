//! Skips the calling test if the machine lacks something that it needs.
//!
//! These checks examine only the machine, so that a failure of the product cannot cause a skip.

use std::net::{Ipv6Addr, TcpListener};

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use crate::programs;

/// Programs that scripts may run, and that a minimal system lacks.
const OPTIONAL_PROGRAMS: [&str; 12] = [
    "awk", "dig", "iptables", "jq", "nc", "nft", "openssl", "pgrep", "pkill", "ps", "python3", "ss",
];

/// Requires a program in `PATH`.
#[track_caller]
pub fn program(name: &str) {
    if !programs::is_installed(name) {
        project::skip(&format!("{name} is not installed"));
    }
}

/// Requires the optional programs that a shell script names. The script's exit code could not tell
/// that one is missing, because pipelines, background jobs and expected failures hide it.
pub(crate) fn programs_in(script: &str) {
    find_optional_programs(script).for_each(program);
}

fn find_optional_programs(script: &str) -> impl Iterator<Item = &str> {
    let words = script.split(|it: char| it.is_whitespace() || "|&;()".contains(it));
    words.filter(|word| OPTIONAL_PROGRAMS.contains(word))
}

/// Requires IPv6 on the loopback interface.
#[track_caller]
pub fn ipv6() {
    if let Err(error) = TcpListener::bind((Ipv6Addr::LOCALHOST, 0)) {
        project::skip(&format!("IPv6 is unavailable: {error}"));
    }
}

/// Raises this process's limit of open files to the hard limit, which must be at least `count`.
#[track_caller]
pub fn open_files(count: u64) {
    let maximum = getrlimit(Resource::Nofile).maximum;
    let _ = setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum });
    if getrlimit(Resource::Nofile).current.is_some_and(|limit| limit < count) {
        project::skip(&format!("the hard limit of open files is below {count}"));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_optional_programs_only_as_whole_words() {
        let script = "timeout 5 openssl version|jq .; echo $(ss -l) digest; consul kv get app/dig";
        assert_eq!(find_optional_programs(script).collect::<Vec<_>>(), ["openssl", "jq", "ss"]);
    }
}
