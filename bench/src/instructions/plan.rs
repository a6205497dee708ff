//! The command line of `bench instructions`.

use std::path::PathBuf;

const USAGE: &str =
    "usage: cargo xtask bench instructions NAME=PATH [--cases=kv,secure] [--keep=DIR] [--update]";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Workload {
    Kv,
    Register,
    Agent,
    Secure,
    Peering,
    Sidecars,
    Idle,
}

pub(super) const CASES: [(&str, Workload); 7] = [
    ("kv", Workload::Kv),
    ("register", Workload::Register),
    ("agent", Workload::Agent),
    ("secure", Workload::Secure),
    ("peering", Workload::Peering),
    ("sidecars", Workload::Sidecars),
    ("idle", Workload::Idle),
];

/// Parameters of a run that counts instructions.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CountPlan {
    pub(super) binary: PathBuf,
    pub(super) cases: Vec<(&'static str, Workload)>,
    /// Directory that receives the profile of each row.
    pub(super) keep: Option<PathBuf>,
    /// `true` to store the counts as the baseline of their cases.
    pub(super) update: bool,
}

impl CountPlan {
    pub(crate) fn parse(args: &[String]) -> Result<Self, String> {
        let mut binary = None;
        let mut cases = CASES.to_vec();
        let mut keep = None;
        let mut update = false;
        for arg in args {
            match arg.split_once('=').filter(|(_, value)| !value.is_empty()) {
                None if arg == "--update" => update = true,
                Some(("--keep", dir)) => keep = Some(dir.into()),
                Some(("--cases", names)) => {
                    cases = names.split(',').map(find_case).collect::<Result<_, _>>()?;
                }
                Some((name, path)) if !name.starts_with('-') && binary.is_none() => {
                    binary = Some(path.into());
                }
                _ => return Err(format!("unexpected \"{arg}\"\n{USAGE}")),
            }
        }
        Ok(Self { binary: binary.ok_or(USAGE)?, cases, keep, update })
    }
}

fn find_case(name: &str) -> Result<(&'static str, Workload), String> {
    CASES.into_iter().find(|(known, _)| *known == name).ok_or_else(|| {
        format!("unknown case {name:?}; use one of {}", CASES.map(|(name, _)| name).join(", "))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(line: &str) -> Result<CountPlan, String> {
        CountPlan::parse(&line.split_whitespace().map(str::to_owned).collect::<Vec<_>>())
    }

    #[test]
    fn takes_one_binary_and_updates_only_on_request() {
        let all = CountPlan { binary: "a".into(), cases: CASES.into(), keep: None, update: false };
        assert_eq!(parse("ours=a"), Ok(all.clone()));
        let cases = vec![("secure", Workload::Secure)];
        let one = CountPlan { cases, keep: Some("d".into()), update: true, ..all };
        assert_eq!(parse("--update ours=a --cases=secure --keep=d"), Ok(one));
        for line in ["", "a=a b=b", "a=a --cases=dns", "a=a --keep=", "a=a --update=false"] {
            assert!(parse(line).is_err(), "{line}");
        }
    }
}
