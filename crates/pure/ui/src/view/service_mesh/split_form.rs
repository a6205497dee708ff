//! The form that changes the weights of a service's splitter.

use askama::{Template, filters::HtmlSafe};
use model::ServiceName;
use serde_json::{Value, json};

use crate::{
    context::RenderContext,
    data::SplitDraft,
    url::element_id,
    view::{button::Button, form_error::FormError},
};

#[derive(Template)]
#[template(path = "split_form.html")]
pub(super) struct SplitForm<'a> {
    draft: &'a SplitDraft,
    script_url: String,
    api_path: String,
    fields: Vec<WeightField>,
    review: Button,
}

impl HtmlSafe for SplitForm<'_> {}

struct WeightField {
    id: String,
    label: String,
    weight: f64,
    /// JSON of the split, so that the form saves its other settings unchanged. The JSON has no
    /// weight if the split is not in the splitter yet.
    split: String,
}

impl<'a> SplitForm<'a> {
    pub(super) fn new(
        context: &RenderContext<'_>,
        service: &ServiceName,
        draft: &'a SplitDraft,
    ) -> Self {
        let own = &context.data.page.location.tenancy;
        let field = |split: &Value| {
            let text = |key: &str| split[key].as_str().filter(|it| !it.is_empty());
            let partition = text("Partition").filter(|it| **it != *own.partition);
            let namespace =
                text("Namespace").filter(|it| partition.is_some() || **it != *own.namespace);
            let names = [partition, namespace, text("Service").or(Some(service.as_str()))];
            let name = names.into_iter().flatten().collect::<Vec<_>>().join("/");
            let subset = text("ServiceSubset").map(|it| format!(" subset {it}"));
            let label = name + &subset.unwrap_or_default();
            WeightField {
                id: element_id("weight", &[&label]),
                label,
                weight: split["Weight"].as_f64().unwrap_or(0.0),
                split: split.to_string(),
            }
        };
        let entry: Value = serde_json::from_str(&draft.json).unwrap_or_default();
        let mut fields: Vec<_> =
            entry["Splits"].as_array().into_iter().flatten().map(field).collect();
        for subset in &draft.subsets {
            let unused = field(&json!({"ServiceSubset": subset}));
            if fields.iter().all(|it| it.id != unused.id) {
                fields.push(unused);
            }
        }
        Self {
            draft,
            script_url: context.asset("editor.js"),
            api_path: context.api_path(&format!("/v1/config?cas={}", draft.modify_index)),
            fields,
            review: Button::submit(
                "Review changes",
                draft.missing_to_write.as_deref().map(str::to_owned),
            ),
        }
    }
}
