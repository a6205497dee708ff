//! Decides which command runs a test, from the reason in its `#[ignore]` attribute.

use std::fmt;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Tier {
    /// Not ignored: `--full` runs it, and `budget` decides whether the default run does.
    Gate,
    /// `#[ignore = "release: PART"]`.
    Release(Part),
    /// `#[ignore = "writes …"]`: a test that records data, which no tier runs.
    Recorder,
}

impl Tier {
    /// Rejects any other reason, because no command would run that test.
    pub(super) fn of_ignored(reason: &str) -> Result<Self, String> {
        if reason.starts_with("writes ") {
            return Ok(Self::Recorder);
        }
        let part = reason.strip_prefix("release: ").and_then(|name| Part::parse(name).ok());
        let part = part.filter(|part| !matches!(part, Part::Linters | Part::Gate));
        part.map(Self::Release).ok_or_else(|| {
            format!(
                "it is ignored as {reason:?}, so no command runs it; use \"release: PART\" with a \
                 part from docs/internals/testing.md"
            )
        })
    }
}

/// A row in the table of `cargo xtask test --release`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Part {
    Linters,
    Gate,
    Consul,
    Upgrade,
    Links,
    Paths,
    Package,
    Containers,
    Fleet,
    Ecosystem,
    ConsulVault,
    Pairwise,
    Chart,
    Changes,
    Repetitions,
    Seeds,
    Instructions,
    Harness,
    Install,
}

/// The parts with their names, in the order in which they run.
const PARTS: [(Part, &str); 19] = [
    (Part::Linters, "linters"),
    (Part::Gate, "gate"),
    (Part::Consul, "consul"),
    (Part::Upgrade, "upgrade"),
    (Part::Links, "links"),
    (Part::Paths, "paths"),
    (Part::Package, "package"),
    (Part::Containers, "containers"),
    (Part::Fleet, "fleet"),
    (Part::Ecosystem, "ecosystem"),
    (Part::ConsulVault, "consul-vault"),
    (Part::Pairwise, "pairwise"),
    (Part::Chart, "chart"),
    (Part::Changes, "changes"),
    (Part::Repetitions, "repetitions"),
    (Part::Seeds, "seeds"),
    (Part::Instructions, "instructions"),
    (Part::Harness, "harness"),
    (Part::Install, "install"),
];

impl Part {
    pub(super) fn all() -> Vec<Self> {
        PARTS.map(|(part, _)| part).into()
    }

    pub(super) fn parse(name: &str) -> Result<Self, String> {
        let found = PARTS.iter().find(|(_, known)| *known == name);
        found.map(|(part, _)| *part).ok_or_else(|| {
            format!("unknown part {name:?}; use one of {}", PARTS.map(|(_, name)| name).join(", "))
        })
    }

    /// Returns the tier of this part's tests, or `None` if it has none.
    pub(super) const fn tier(self) -> Option<Tier> {
        match self {
            Self::Linters => None,
            Self::Gate => Some(Tier::Gate),
            part => Some(Tier::Release(part)),
        }
    }
}

impl fmt::Display for Part {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(PARTS.iter().find(|(part, _)| part == self).map_or("", |(_, name)| name))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ignored_test_needs_a_part_that_runs_it() {
        assert_eq!(Tier::of_ignored("release: consul"), Ok(Tier::Release(Part::Consul)));
        assert_eq!(Tier::of_ignored("writes the pages"), Ok(Tier::Recorder));
        for reason in ["", "slow", "release: Consul", "release: gate", "release: linters"] {
            assert!(Tier::of_ignored(reason).is_err(), "{reason}");
        }
    }

    #[test]
    fn manual_describes_every_part() {
        let page = product_tests::project::path("docs/internals/testing.md");
        let page = std::fs::read_to_string(page).unwrap();
        for part in Part::all() {
            assert!(page.contains(&format!("\n| `{part}` |")), "{part}");
        }
    }
}
