//! Where a page looks: the datacenter, the partition and the namespace, and whose rows.

use model::{Scope, Str, Tenancy, tenancy::DEFAULT};
use serde::{Deserialize, Serialize};
use syntax::shell::quoted;

use crate::url;

/// The first parts of a page's path, in the official grammar:
/// `[_PARTITION/][~NAMESPACE/][:PEER/]DATACENTER/`.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Place {
    /// The cluster's own datacenter; whoever serves the page refuses any other.
    pub datacenter: Str,
    /// Partition and namespace.
    pub tenancy: Tenancy,
    /// The peer whose rows are shown; empty for our own.
    pub peer: Str,
}

impl Place {
    /// Takes the place from the front of a path's parts; `None` when no datacenter is left.
    pub(crate) fn take(parts: &mut Vec<String>) -> Option<Self> {
        let mut place =
            Self { datacenter: "".into(), tenancy: Tenancy::default(), peer: "".into() };
        while !parts.is_empty() {
            let part = parts.remove(0);
            match (part.get(..1), part.get(1..)) {
                (Some("_"), Some(name)) => place.tenancy.partition = name.into(),
                (Some("~"), Some(name)) => place.tenancy.namespace = name.into(),
                (Some(":"), Some(name)) => place.peer = name.into(),
                (Some(_), _) => {
                    place.datacenter = part.into();
                    return Some(place);
                }
                _ => return None,
            }
        }
        None
    }

    /// Whose rows are read.
    pub(crate) fn scope(&self) -> Scope {
        match &*self.peer {
            "" => Scope::local(&self.tenancy.partition),
            peer => Scope::peer(&self.tenancy.partition, peer),
        }
    }

    /// The beginning of the paths of pages about this place, or about a peer's rows in it.
    pub(crate) fn prefix(&self, peer: &str) -> String {
        let mut path = String::new();
        for (mark, name) in [
            ('_', unless_default(&self.tenancy.partition)),
            ('~', unless_default(&self.tenancy.namespace)),
            (':', peer),
        ] {
            if !name.is_empty() {
                path.push(mark);
                path.push_str(&url::segment(name));
                path.push('/');
            }
        }
        path + &url::segment(&self.datacenter) + "/"
    }

    /// What a call of the public API says of this place: `ns=team&partition=lab`, mostly nothing.
    pub(crate) fn parameters(&self, about: Reach) -> Vec<String> {
        let named = |(key, name): (&str, &str)| format!("{key}={}", url::segment(name));
        self.names(about, ["partition", "ns"]).map(named).collect()
    }

    /// The same for a command: ` -partition lab`, mostly nothing.
    pub(crate) fn flags(&self, about: Reach) -> String {
        let named = |(flag, name): (&str, &str)| format!(" -{flag} {}", quoted(name));
        self.names(about, ["partition", "namespace"]).map(named).collect()
    }

    fn names<'s>(
        &'s self,
        about: Reach,
        keys: [&'static str; 2],
    ) -> impl Iterator<Item = (&'static str, &'s str)> {
        let Tenancy { partition, namespace } = &self.tenancy;
        let namespace = if about == Reach::Namespace { unless_default(namespace) } else { "" };
        let names = [unless_default(partition), namespace];
        keys.into_iter().zip(names).filter(|(_, name)| !name.is_empty())
    }
}

/// What a call or a command is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reach {
    /// A thing that a whole partition shares, or one that is named with its namespace.
    Partition,
    /// A thing of one namespace.
    Namespace,
}

fn unless_default(name: &str) -> &str {
    if name == DEFAULT { "" } else { name }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_official_grammar_goes_both_ways() {
        let mut parts = ["_lab", "~team", ":east", "dc1", "services"].map(str::to_owned).to_vec();
        let place = Place::take(&mut parts).unwrap();
        assert_eq!(place.scope(), Scope::peer("lab", "east"));
        assert_eq!(place.prefix("east"), "_lab/~team/:east/dc1/");
        assert_eq!(place.flags(Reach::Namespace), " -partition lab -namespace team");
        assert_eq!(place.parameters(Reach::Partition), ["partition=lab"]);
        assert_eq!(parts, ["services"]);
        let mut parts = vec!["dc1".to_owned()];
        assert_eq!(Place::take(&mut parts).unwrap().prefix(""), "dc1/");
        assert_eq!(Place::take(&mut parts), None);
    }
}
