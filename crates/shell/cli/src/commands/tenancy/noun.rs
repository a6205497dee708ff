//! The differences between the partition and namespace commands.

use crate::client::flags::Groups;
use crate::help::Page;

/// A tenancy level: partition or namespace.
pub(crate) trait Noun: Default + 'static {
    /// Name used in messages.
    const WORD: &'static str;
    /// API path for a single object, without its name.
    const ONE: &'static str;
    /// API path for listing.
    const ALL: &'static str;
    /// Shared flags that the commands accept.
    const GROUPS: Groups;
    /// `true` if objects at this level have metadata.
    const META: bool;

    /// Help page of the group. Those of its subcommands follow.
    const GROUP: Page;
    const CREATE: Page;
    const DELETE: Page;
    const LIST: Page;
    const READ: Page;
    const UPDATE: Page;
    const WRITE: Page;
}

/// An admin partition.
#[derive(Default)]
pub(crate) struct Partition;

/// A namespace within a partition.
#[derive(Default)]
pub(crate) struct Namespace;

macro_rules! noun {
    ($noun:ident, $word:literal, $groups:expr, $meta:literal, $what:literal) => {
        impl Noun for $noun {
            const WORD: &'static str = $word;
            const ONE: &'static str = concat!("/v1/", $word);
            const ALL: &'static str = concat!("/v1/", $word, "s");
            const GROUPS: Groups = $groups;
            const META: bool = $meta;

            const GROUP: Page = Page {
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
            const CREATE: Page = Page {
                path: concat!($word, " create"),
                synopsis: concat!("Create a ", $word),
                usage: &[concat!("-name <", $word, " name> [options]")],
                about: &[concat!(
                    "Create a ",
                    $word,
                    ". Fails if one with the same name already exists."
                )],
            };
            const DELETE: Page = Page {
                path: concat!($word, " delete"),
                synopsis: concat!("Delete a ", $word, " and its contents"),
                usage: &["<name>"],
                about: &[concat!(
                    "Delete a ",
                    $word,
                    " and everything in it, including its services, KV data and config entries."
                )],
            };
            const LIST: Page = Page {
                path: concat!($word, " list"),
                synopsis: concat!("List all ", $word, "s"),
                usage: &[""],
                about: &[concat!("List the ", $word, "s that the ACL token is allowed to read.")],
            };
            const READ: Page = Page {
                path: concat!($word, " read"),
                synopsis: concat!("Show a ", $word),
                usage: &["<name>"],
                about: &[concat!("Show the details of a ", $word, ".")],
            };
            const UPDATE: Page = Page {
                path: concat!($word, " update"),
                synopsis: concat!("Update a ", $word),
                usage: &[concat!("-name <", $word, " name> [options]")],
                about: &[concat!(
                    "Replace the description and other attributes of an existing ",
                    $word,
                    "."
                )],
            };
            const WRITE: Page = Page {
                path: concat!($word, " write"),
                synopsis: concat!("Create or update a ", $word, " from a definition file"),
                usage: &["[options] <definition>"],
                about: &[concat!(
                    "Create or update a ",
                    $word,
                    " from its full definition. The argument is the path to an HCL or JSON \
                     file, or - for standard input."
                )],
            };
        }
    };
}

noun!(Partition, "partition", Groups::CS, false, "which isolate tenants within one cluster");
noun!(
    Namespace,
    "namespace",
    Groups::CSP,
    true,
    "which separate services and data within a partition"
);
