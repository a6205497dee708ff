//! `consul acl templated-policy list`, `read` and `preview`.

use serde_json::Value;

use super::fields::text;
use super::json::POLICY;
use super::policy::format_policy;
use super::style::OutputFlags;
use super::templates;
use crate::client::flags::{ClientFlags, FlagGroups};
use crate::goflag::FlagSet;
use crate::help::HelpPage;
use crate::report::{Failure, Report, ResultExt};
use crate::subcommand::{Invocation, Subcommand};

/// Help data for each built-in templated policy that takes a variable, as `(template name, variable
/// description, example value)`.
const EXAMPLES: [(&str, &str, &str); 3] = [
    ("builtin/service", "The name of the service", "api"),
    ("builtin/node", "The node name", "node-1"),
    ("builtin/api-gateway", "The api gateway service name", "api-gateway"),
];

#[derive(Default)]
pub(crate) struct TemplatedPolicyList {
    http: ClientFlags,
    style: OutputFlags,
}

impl Subcommand for TemplatedPolicyList {
    const PAGE: HelpPage = HelpPage {
        path: "acl templated-policy list",
        synopsis: "List the templated policies",
        usage: &[""],
        about: &["List the names of the built-in templated policies."],
    };

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, FlagGroups::SERVER_TENANCY);
        self.style.bind_format(set);
    }

    async fn run(self, call: &mut Invocation<'_>) -> Result<Report, Failure> {
        let client = call.client(&self.http)?;
        let templates = client.get("/v1/acl/templated-policies").fetch::<Value>().await;
        let templates = templates.context("Failed to retrieve the templated policies list")?;
        self.style.render(&templates, &[], |templates, _| {
            let names =
                templates.as_object().into_iter().flatten().map(|(name, _)| format!("{name}\n"));
            names.collect()
        })
    }
}

#[derive(Default)]
pub(crate) struct TemplatedPolicyRead {
    http: ClientFlags,
    style: OutputFlags,
    name: String,
}

impl Subcommand for TemplatedPolicyRead {
    const PAGE: HelpPage = HelpPage {
        path: "acl templated-policy read",
        synopsis: "Show a templated policy",
        usage: &["-name <name>"],
        about: &[
            "Show the description and variables of a templated policy, with a usage example. \
             Add -meta to include its schema and rule template.",
        ],
    };

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, FlagGroups::SERVER_TENANCY);
        let doc = "Include the variable schema and the ACL rule template in the output.";
        self.style.bind_with_meta_help(set, doc);
        set.string(&mut self.name, "name", "(Required) Name of the templated policy.");
    }

    async fn run(self, call: &mut Invocation<'_>) -> Result<Report, Failure> {
        let name = &self.name;
        if name.is_empty() {
            return Err(Failure::new("Must specify the -name parameter"));
        }
        let client = call.client(&self.http)?;
        let path = format!("/v1/acl/templated-policy/name/{name}");
        let found = client.get(&path).fetch::<Value>().await;
        let found = found.context(&format!("Error reading templated policy {name:?}"))?;
        self.style.render(&found, &[], format_template)
    }
}

fn format_template(template: &Value, meta: bool) -> String {
    let name = text(template, "TemplateName");
    let mut page = format!(
        "Name:            {name}\nDescription:     {}\nInput variables:",
        text(template, "Description")
    );
    let example = EXAMPLES.iter().find(|(template_name, ..)| *template_name == name);
    let (variable, value) = match example {
        Some((_, description, value)) => {
            (format!("\n\tName: String - Required - {description}."), format!(" -var name:{value}"))
        }
        None => (" None".to_owned(), String::new()),
    };
    page.push_str(&format!(
        "{variable}\nExample usage:\n\tconsul acl token create -templated-policy {name}{value}\n"
    ));
    if meta {
        let schema = text(template, "Schema");
        if !schema.is_empty() {
            page.push_str(&format!("Schema:\n{schema}\n\n"));
        }
        page.push_str(&format!("Raw Template:\n{}\n", text(template, "Template")));
    }
    page
}

#[derive(Default)]
pub(crate) struct TemplatedPolicyPreview {
    http: ClientFlags,
    style: OutputFlags,
    name: String,
    file: String,
    variables: Vec<String>,
}

impl Subcommand for TemplatedPolicyPreview {
    const PAGE: HelpPage = HelpPage {
        path: "acl templated-policy preview",
        synopsis: "Preview the rules a templated policy generates",
        usage: &["-name <name> [-var <name:value>]", "-file <file>"],
        about: &[
            "Render a templated policy with the given variables and show the resulting policy:",
            "$ consul acl templated-policy preview -name builtin/service -var name:api",
        ],
    };

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, FlagGroups::SERVER_TENANCY);
        self.style.bind_format(set);
        set.string(&mut self.name, "name", "Name of the templated policy.");
        set.string(
            &mut self.file,
            "file",
            "Path to an HCL file that specifies one templated policy and its variables, as an \
             alternative to -name and -var. For example: TemplatedPolicy \"builtin/service\" \
             { Name = \"api\" }",
        );
        set.list(
            &mut self.variables,
            "var",
            "Variable for the templated policy, in the form NAME:VALUE. Can be repeated.",
        );
    }

    async fn run(self, call: &mut Invocation<'_>) -> Result<Report, Failure> {
        if self.name.is_empty() && self.file.is_empty() {
            let text = "Cannot preview a templated policy without specifying -name or -file";
            return Err(Failure::new(text));
        }
        let client = call.client(&self.http)?;
        let policies =
            templates::load_policies(call.environment, &self.name, &self.file, &self.variables)?;
        let [templated_policy] = &policies[..] else {
            return Err(Failure::new("Can only preview a single templated policy at a time."));
        };
        let path =
            format!("/v1/acl/templated-policy/preview/{}", text(templated_policy, "TemplateName"));
        let mut request = client.post(&path);
        if let Some(variables) = templated_policy.get("TemplateVariables") {
            request = request.json(variables);
        }
        let preview = request.fetch::<Value>().await;
        let preview = preview.context("Failed to generate the templated policy preview")?;
        self.style.render(&preview, POLICY, format_policy)
    }
}
