//! `consul peering terms set`.

use model::peering::{GroupStatus, PeeringTerms, parse_end_date, referenced_group};
use syntax::shell::quoted;

use crate::client::Client;
use crate::client::flags::{ClientFlags, FlagGroups};
use crate::commands::peering::{NAME_HELP, group, require_flag};
use crate::commands::preview::{PreviewFlags, Previewer};
use crate::goflag::FlagSet;
use crate::help::HelpPage;
use crate::report::{Failure, Report, ResultExt};
use crate::subcommand::{Invocation, Subcommand};

/// The value that removes a term.
pub(super) const UNSET: &str = "unset";

#[derive(Default)]
pub(crate) struct Set {
    http: ClientFlags,
    name: String,
    group: Option<String>,
    ends: Option<String>,
    imports: Vec<String>,
    added_imports: Vec<String>,
    import_all: bool,
    import_none: bool,
    hide_instances: Option<bool>,
    max_rate: Option<String>,
    max_connections: Option<String>,
    preview: PreviewFlags,
}

impl Subcommand for Set {
    const PAGE: HelpPage = HelpPage {
        path: "peering terms set",
        synopsis: "Change the terms for a peer",
        usage: &["[options] -name <peer name>"],
        about: &[
            "Change the terms for a peer. Terms that you do not specify are unchanged. Requires \
             peering:write.",
            "$ consul peering terms set -name cluster-02 -ends 2030-06-30 -max-rate 200",
            "$ consul peering terms set -name cluster-02 -import api -import billing",
            "The value unset removes an end date, a limit or the membership of a group:",
            "$ consul peering terms set -name cluster-02 -ends unset",
        ],
    };

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, FlagGroups::CLIENT_PARTITION);
        set.string(&mut self.name, "name", NAME_HELP);
        set.optional_string(&mut self.group, "group", "name", group::HELP);
        let ends = "Time at which the peering is suspended, in RFC 3339. A date alone, such as \
                    2030-06-30, is the start of that day in UTC.";
        set.optional_string(&mut self.ends, "ends", "date", ends);
        let import = "Service to import, as NAME or NAMESPACE/NAME. May be repeated. Replaces the \
                      allow-list; the peer's other exports are not imported.";
        set.list(&mut self.imports, "import", import);
        let add = "Service to add to the existing allow-list. May be repeated.";
        set.list(&mut self.added_imports, "import-add", add);
        set.switch(&mut self.import_all, "import-all", "Remove the allow-list.");
        set.switch(&mut self.import_none, "import-none", "Import nothing from the peer.");
        let hide = "Export the health of services without their nodes, addresses and metadata. \
                    Requires a mesh gateway. -hide-instances=false shows them again.";
        set.optional_switch(&mut self.hide_instances, "hide-instances", hide);
        let rate = "Maximum number of HTTP requests or TCP connections per second, for each \
                    exported service and mesh gateway.";
        set.optional_string(&mut self.max_rate, "max-rate", "count", rate);
        let open =
            "Maximum number of open connections, for each exported service and mesh gateway.";
        set.optional_string(&mut self.max_connections, "max-connections", "count", open);
        self.preview.bind(set);
    }

    async fn run(self, call: &mut Invocation<'_>) -> Result<Report, Failure> {
        let previewer = self.preview.start(call, &self.http)?;
        let name = require_flag(&self.name, "name")?;
        self.check_flags()?;
        let client = call.client(&self.http)?;
        if let Some(flag) = self.group.as_deref() {
            return set_group(&client, &previewer, name, (flag != UNSET).then_some(flag)).await;
        }
        // A server of 0.5.0 rejects this read, and has no groups.
        let status = match referenced_group(name) {
            Some(_) => None,
            None => group::fetch(&client, name).await.ok().flatten(),
        };
        let status = status.unwrap_or_default();
        super::update(&client, &previewer, name, |terms| self.apply(terms, &status)).await
    }
}

async fn set_group(
    client: &Client,
    previewer: &Previewer,
    name: &str,
    joined: Option<&str>,
) -> Result<Report, Failure> {
    group::check_flag(client, name, "", joined).await?;
    let context = format!("Error changing the group of {name}");
    let request = group::set_request(client, name, joined);
    let writes = [request.planned()];
    if previewer.is_dry_run() {
        return previewer.dry_run(client, &writes, &context).await;
    }
    let effects = previewer.effects(client, &writes).await;
    let former = if effects.need_notice() { group::fetch(client, name).await.ok() } else { None };
    let response = request.send_ok().await.context(&context)?;
    let text = match joined {
        Some(group) => format!("{name} is a member of group:{group}"),
        None => format!("{name} is in no group"),
    };
    let way_back = former.flatten().map(|status| {
        let group = quoted(status.group.as_deref().unwrap_or(UNSET));
        previewer.way_back.peering(&format!("terms set -name {} -group {group}", quoted(name)))
    });
    Ok(effects.add_to(Report::line(text).warnings(response.warnings()), way_back.as_slice()))
}

impl Set {
    fn check_flags(&self) -> Result<(), Failure> {
        let adds = !self.added_imports.is_empty();
        let lists = [!self.imports.is_empty(), adds, self.import_all, self.import_none];
        let has_term =
            [&self.ends, &self.max_rate, &self.max_connections].into_iter().any(Option::is_some)
                || self.hide_instances.is_some();
        // They are two writes, and either can widen the peer's access if the other fails.
        if self.group.is_some() && (has_term || lists.contains(&true)) {
            return Err(Failure::new(
                "-group cannot be combined with a term; set each in a command of its own",
            ));
        }
        match lists.into_iter().filter(|is_set| *is_set).count() {
            0 if !has_term && self.group.is_none() => {
                Err(Failure::new("Specify a term to change; see consul peering terms set -help"))
            }
            0 | 1 => Ok(()),
            _ => Err(Failure::new(
                "Specify only one of -import, -import-add, -import-all and -import-none",
            )),
        }
    }

    /// Changes `terms`, and describes those that are then in effect for a peer with this `status`.
    fn apply(&self, terms: &mut PeeringTerms, status: &GroupStatus) -> Result<String, Failure> {
        if let Some(text) = self.ends.as_deref() {
            let end = (text != UNSET).then(|| parse_end_date(text)).transpose();
            terms.ends_at = end.map_err(|error| Failure::new(format!("Invalid -ends: {error}")))?;
        }
        if self.import_all {
            terms.imports = None;
        } else if self.import_none || !self.imports.is_empty() {
            terms.imports = Some(self.imports.iter().map(|name| name.as_str().into()).collect());
        }
        for added in &self.added_imports {
            // A new list would end the import of every other service.
            let Some(list) = &mut terms.imports else {
                let name = &self.name;
                let text = format!("{name} has no allow-list of its own; set one with -import");
                return Err(Failure::new(text));
            };
            if !list.iter().any(|it| it.eq_ignore_ascii_case(added)) {
                list.push(added.as_str().into());
            }
        }
        terms.hide_instances = self.hide_instances.unwrap_or(terms.hide_instances);
        for (limit, flag, value) in [
            (&mut terms.max_rate, "max-rate", &self.max_rate),
            (&mut terms.max_connections, "max-connections", &self.max_connections),
        ] {
            let Some(text) = value.as_deref() else { continue };
            let count = (text != UNSET).then(|| text.parse::<u32>()).transpose();
            *limit = count.map_err(|_| {
                Failure::new(format!("Invalid -{flag} {text:?}: expected a whole number, or unset"))
            })?;
        }
        let name = &self.name;
        let mut text = super::format_with_group(name, terms, status);
        if let Some(group) = status.terms.as_deref().filter(|_| self.ends.is_some())
            && terms.with_group(group).ends_at != terms.ends_at
        {
            let group = &group.name;
            text += &format!(
                "\nThe earlier end date of {group} holds; change that one, or take {name} out of \
                 the group"
            );
        }
        if terms.suspended {
            text += &format!("\n{name} stays suspended until you run consul peering resume");
        }
        Ok(text)
    }
}

#[test]
fn added_import_extends_a_list_but_creates_none() {
    let set = Set { added_imports: vec!["api".into(), "DB".into()], ..Set::default() };
    assert!(set.apply(&mut PeeringTerms::default(), &GroupStatus::default()).is_err());
    let mut terms = PeeringTerms { imports: Some(vec!["db".into()]), ..PeeringTerms::default() };
    assert!(set.apply(&mut terms, &GroupStatus::default()).is_ok());
    assert_eq!(terms.imports.unwrap().join(" "), "db api");
}
