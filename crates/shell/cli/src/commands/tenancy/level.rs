//! The [`TenancyLevel`] trait, which lets the partition and namespace commands share one
//! implementation.

use crate::client::flags::FlagGroups;
use crate::help::HelpPage;

/// A tenancy level: partition or namespace.
pub(crate) trait TenancyLevel: Default + 'static {
    /// Name of the tenancy level in messages: `partition` or `namespace`.
    const LABEL: &'static str;
    /// API path for a single object, without its name.
    const ITEM_PATH: &'static str;
    /// API path that lists all partitions or namespaces.
    const LIST_PATH: &'static str;
    /// Shared flags that the commands accept.
    const FLAG_GROUPS: FlagGroups;
    /// `true` if this tenancy level supports metadata.
    const HAS_META: bool;
    /// Help text of the `-name` flag.
    const NAME_HELP: &'static str;
    /// Help text of the `-description` flag.
    const DESCRIPTION_HELP: &'static str;

    /// Help page of the command group.
    const GROUP: HelpPage;
    const CREATE: HelpPage;
    const DELETE: HelpPage;
    const LIST: HelpPage;
    const READ: HelpPage;
    const UPDATE: HelpPage;
    const WRITE: HelpPage;
}

/// Marker type for the `consul partition` commands.
#[derive(Default)]
pub(crate) struct Partition;

/// Marker type for the `consul namespace` commands.
#[derive(Default)]
pub(crate) struct Namespace;

macro_rules! tenancy_level {
    ($type:ident, $word:literal, $groups:expr, $meta:literal, $what:literal) => {
        impl TenancyLevel for $type {
            const LABEL: &'static str = $word;
            const ITEM_PATH: &'static str = concat!("/v1/", $word);
            const LIST_PATH: &'static str = concat!("/v1/", $word, "s");
            const FLAG_GROUPS: FlagGroups = $groups;
            const HAS_META: bool = $meta;
            const NAME_HELP: &'static str = concat!("(Required) Name of the ", $word, ".");
            const DESCRIPTION_HELP: &'static str = concat!("Description of the ", $word, ".");

            const GROUP: HelpPage = HelpPage {
                path: $word,
                synopsis: concat!("Manage ", $word, "s, ", $what),
                usage: &["<subcommand> [options] [args]"],
                about: &[
                    concat!("Manage ", $word, "s, ", $what, "."),
                    concat!("$ consul ", $word, " create -name team-1"),
                    concat!("$ consul ", $word, " list"),
                    concat!("$ consul ", $word, " delete team-1"),
                ],
            };
            const CREATE: HelpPage = HelpPage {
                path: concat!($word, " create"),
                synopsis: concat!("Create a ", $word),
                usage: &[concat!("-name <", $word, " name> [options]")],
                about: &[concat!(
                    "Create a ",
                    $word,
                    ". The command fails if the name is already in use."
                )],
            };
            const DELETE: HelpPage = HelpPage {
                path: concat!($word, " delete"),
                synopsis: concat!("Delete a ", $word, " and its contents"),
                usage: &["<name>"],
                about: &[concat!(
                    "Delete a ",
                    $word,
                    " and everything in it, including its services, KV data and config entries."
                )],
            };
            const LIST: HelpPage = HelpPage {
                path: concat!($word, " list"),
                synopsis: concat!("List all ", $word, "s"),
                usage: &[""],
                about: &[concat!(
                    "List the ",
                    $word,
                    "s that your ACL token has permission to read."
                )],
            };
            const READ: HelpPage = HelpPage {
                path: concat!($word, " read"),
                synopsis: concat!("Show a ", $word),
                usage: &["<name>"],
                about: &[concat!("Show the details of a ", $word, ".")],
            };
            const UPDATE: HelpPage = HelpPage {
                path: concat!($word, " update"),
                synopsis: concat!("Update a ", $word),
                usage: &[concat!("-name <", $word, " name> [options]")],
                about: &[concat!(
                    "Update an existing ",
                    $word,
                    ". The values that you specify replace its current attributes."
                )],
            };
            const WRITE: HelpPage = HelpPage {
                path: concat!($word, " write"),
                synopsis: concat!("Create or update a ", $word, " from a definition file"),
                usage: &["[options] <definition>"],
                about: &[concat!(
                    "Create or update a ",
                    $word,
                    " from a definition file. The argument is the path to an HCL or JSON file, \
                     or - for standard input."
                )],
            };
        }
    };
}

tenancy_level!(
    Partition,
    "partition",
    FlagGroups::SERVER,
    false,
    "which isolate tenants within one cluster"
);
tenancy_level!(
    Namespace,
    "namespace",
    FlagGroups::SERVER_PARTITION,
    true,
    "which separate services and data within a partition"
);
