//! Builds the commands that restore a peer's terms.

use model::peering::PeeringTerms;
use syntax::shell::quoted;

use super::set::UNSET;
use crate::commands::preview::WayBack;

/// Returns the commands that turn `after` into `before` again, in the order in which to run them.
pub(super) fn commands(
    way_back: &WayBack,
    before: &PeeringTerms,
    after: &PeeringTerms,
) -> Vec<String> {
    let name = quoted(&after.name);
    let mut steps = Vec::new();
    // Suspend first, so that lifting another term gives the peer no access in between.
    if before.suspended && !after.suspended {
        steps.push(format!("suspend -name {name}"));
    }
    let flags = flags(before, after);
    if !flags.is_empty() {
        steps.push(format!("terms set -name {name} {}", flags.join(" ")));
    }
    if !before.suspended && after.suspended {
        steps.push(format!("resume -name {name}"));
    }
    steps.iter().map(|words| way_back.peering(words)).collect()
}

/// Returns the flags that set each term of `before` which differs in `after`.
fn flags(before: &PeeringTerms, after: &PeeringTerms) -> Vec<String> {
    let values = |terms: &PeeringTerms| {
        let imports = match terms.imports.as_deref() {
            None => "-import-all".to_owned(),
            Some([]) => "-import-none".to_owned(),
            Some(names) => {
                let flags: Vec<_> =
                    names.iter().map(|it| format!("-import {}", quoted(it))).collect();
                flags.join(" ")
            }
        };
        [
            flag("ends", terms.ends_at),
            imports,
            format!("-hide-instances={}", terms.hide_instances),
            flag("max-rate", terms.max_rate),
            flag("max-connections", terms.max_connections),
        ]
    };
    let pairs = values(before).into_iter().zip(values(after));
    pairs.filter(|(old, new)| old != new).map(|(old, _)| old).collect()
}

fn flag(name: &str, value: Option<impl ToString>) -> String {
    format!("-{name} {}", value.map_or_else(|| UNSET.to_owned(), |it| quoted(&it.to_string())))
}

#[test]
fn restores_only_the_changed_terms_and_the_suspension() {
    let none = PeeringTerms::new("default".into(), "acme".into());
    let all = PeeringTerms {
        suspended: true,
        ends_at: Some(model::Timestamp(0)),
        imports: Some(vec!["a$b".into(), "team/db".into()]),
        hide_instances: true,
        max_rate: Some(5),
        max_connections: Some(6),
        ..none.clone()
    };
    let steps = |before: &PeeringTerms, after: &PeeringTerms| {
        commands(&WayBack::default(), before, after).join("; ").replace("consul peering ", "")
    };
    assert_eq!(
        steps(&all, &none),
        "suspend -name acme; terms set -name acme -ends 1970-01-01T00:00:00Z -import 'a$b' \
         -import team/db -hide-instances=true -max-rate 5 -max-connections 6"
    );
    let ended = PeeringTerms { suspended: true, ends_at: all.ends_at, ..none.clone() };
    assert_eq!(steps(&none, &ended), "terms set -name acme -ends unset; resume -name acme");
    let closed = PeeringTerms { imports: Some(Vec::new()), ..none.clone() };
    assert_eq!(steps(&none, &closed), "terms set -name acme -import-all");
    assert_eq!(steps(&closed, &none), "terms set -name acme -import-none");
}
