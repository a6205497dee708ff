//! Tests that every form whose write can end calls has the preview.

use std::collections::BTreeSet;

use super::{rendered::PAGES, sample::SampleCluster};

/// Routes that `POST /v1/preview` has no rules for. A form with any other route needs the preview.
const OTHER_ROUTES: [&str; 3] = ["/v1/kv/", "/v1/acl/", "/v1/session/"];

#[test]
fn every_form_that_can_end_calls_has_the_preview() {
    let sample = SampleCluster::new();
    let mut previewed = BTreeSet::new();
    for path in PAGES.iter().copied() {
        let html = sample.html(path);
        for form in html.split("<form").skip(1).map(|it| it.split_once("</form>").unwrap().0) {
            let Some((_, request)) = form.split_once("data-send=\"") else { continue };
            let request = request.split(['"', '?']).next().unwrap();
            let is_other = OTHER_ROUTES.iter().any(|route| request.contains(route));
            assert_eq!(form.contains(" data-preview="), !is_other, "{request} on {path}");
            if !is_other {
                previewed.insert(request.split('/').take(3).collect::<Vec<_>>().join("/"));
            }
        }
    }
    let expected = [
        "DELETE /v1/config",
        "DELETE /v1/connect",
        "DELETE /v1/peering",
        "POST /v1/peering",
        "PUT /v1/config",
        "PUT /v1/connect",
        "PUT /v1/operator",
    ];
    assert_eq!(Vec::from_iter(previewed), expected);
}

#[test]
fn peering_form_previews_its_group_in_the_partition_of_the_page() {
    let html = SampleCluster::new().html("fra1/peers?add=generate");
    assert!(html.contains(r#"data-preview="?partition=default""#), "{html}");
}
