//! The menus that show and change the page's partition and namespace.

use askama::{Template, filters::HtmlSafe};
use model::{Str, Tenancy, tenancy::default_name};

use super::RenderContext;

/// Maximum number of names in one menu. The global search finds the others.
const MAX_LISTED_NAMES: usize = 50;

#[derive(Clone, Debug, Template)]
#[template(path = "switcher.html")]
pub(crate) struct Switcher {
    menus: [SwitcherMenu; 2],
    search_url: String,
}

impl HtmlSafe for Switcher {}

#[derive(Clone, Debug)]
struct SwitcherMenu {
    id: &'static str,
    label: &'static str,
    current: Str,
    choices: Vec<Choice>,
    unlisted: usize,
    /// `true` if there is nothing to choose, so that a narrow window omits the menu.
    is_only_default: bool,
}

#[derive(Clone, Debug)]
struct Choice {
    name: Str,
    href: String,
    is_current: bool,
}

impl Switcher {
    pub(super) fn new(context: &RenderContext<'_>) -> Self {
        let (tenancy, names) = (&context.location().tenancy, &context.data.tenancies);
        // An object rarely exists in another tenancy, so each choice leads to the section's list.
        let section = match context.section() {
            "login" => "services",
            section => section,
        };
        let partition_url = |name: &Str| context.href_in(Tenancy::of_partition(name), section);
        let namespace_url = |name: &Str| {
            let partition = tenancy.partition.clone();
            context.href_in(Tenancy { partition, namespace: name.clone() }, section)
        };
        let Tenancy { partition, namespace } = tenancy;
        Self {
            menus: [
                menu("partitions", "Partition", partition, &names.partitions, partition_url),
                menu("namespaces", "Namespace", namespace, &names.namespaces, namespace_url),
            ],
            search_url: context.href("search"),
        }
    }
}

fn menu(
    id: &'static str,
    label: &'static str,
    current: &Str,
    names: &[Str],
    url: impl Fn(&Str) -> String,
) -> SwitcherMenu {
    let choice =
        |name: &Str| Choice { name: name.clone(), href: url(name), is_current: name == current };
    SwitcherMenu {
        id,
        label,
        current: current.clone(),
        choices: names.iter().take(MAX_LISTED_NAMES).map(choice).collect(),
        is_only_default: names.iter().chain([current]).all(|name| *name == default_name()),
        unlisted: names.len().saturating_sub(MAX_LISTED_NAMES),
    }
}
