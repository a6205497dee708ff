//! Row actions, filters and sort order of the key and token lists.

use model::Timestamp;
use serde_json::json;
use ui::data::{AclData, Body};

use super::{
    sample::{SECRET, SampleCluster, TOKEN_ACCESSOR_ID, shell},
    text::rows,
};

/// Returns the paths that the Delete items of the row menus link to.
fn delete_links(html: &str) -> Vec<&str> {
    let links = html.split(r#"<a href="/ui/"#).skip(1).filter_map(|link| link.split_once('"'));
    let is_delete = |rest: &str| rest.starts_with(r#" data-dialog data-tone="bad">Delete<"#);
    links.filter(|(_, rest)| is_delete(rest)).map(|(path, _)| path).collect()
}

#[test]
fn key_rows_offer_delete_only_where_the_token_may_write() {
    let mut sample = SampleCluster::empty();
    for key in ["a/x", "b/x", "b/kept", "c", "d", ".."] {
        sample.put_key(key, b"1");
    }
    let rules = r#"key_prefix "" { policy = "write" }
        key "b/kept" { policy = "read" } key "d" { policy = "read" }"#;
    let html = |path: &str| sample.data_with_rules(path, rules).html(&shell());
    let list = html("fra1/kv/");
    let links = delete_links(&list);
    assert_eq!(links, ["fra1/kv/a/?delete=a%2F", "fra1/kv/c/edit?delete=c"]);
    for (link, request) in links.into_iter().zip(["a/?recurse", "c?cas="]) {
        assert!(html(link).contains(&format!("DELETE /v1/kv/{request}")), "{link}");
    }
}

#[test]
fn tokens_are_filtered_by_scope_and_sorted() {
    let mut sample = SampleCluster::empty();
    for (id, name, local) in [("1", "Cron", false), ("2", "build", true), ("3", "api", false)] {
        let token =
            json!({"accessor_id": id, "secret_id": name, "description": name, "local": local});
        let put = json!({"Acl": {"TokenPut": {"token": token, "create": true}}});
        sample.apply(serde_json::from_value(put).unwrap());
    }
    let names = |query: &str| {
        let mut data = sample.data(&format!("fra1/acls/tokens?{query}"));
        let Body::Acls(acls) = &mut data.body else { panic!("no ACL page") };
        let AclData::Tokens(tokens) = &mut **acls else { panic!("no token list") };
        let cron = tokens.iter_mut().find(|token| &*token.description == "Cron").unwrap();
        cron.expires_at = Some(Timestamp(data.now.0 + 1));
        let rows = rows(&data.html(&shell()));
        rows.iter().filter_map(|row| row.split(' ').next()).collect::<Vec<_>>().join(" ")
    };
    assert_eq!(names(""), "Cron api build");
    assert_eq!(names("sort=name"), "api build Cron");
    assert_eq!(names("status=local"), "build");
    assert_eq!(names("status=global&sort=name"), "api Cron");
    let html = sample.html("fra1/acls/tokens");
    assert!(html.contains(r#"tokens?status=local">Local <b>1<"#), "{html}");
    assert!(html.contains(r#"tokens?sort=name">Name<"#), "{html}");
}

#[test]
fn token_row_links_to_the_secret_without_containing_it() {
    let sample = SampleCluster::new();
    let link = format!(r#"tokens/{TOKEN_ACCESSOR_ID}">Show or copy secret<"#);
    for (access, has_link) in [("write", true), ("read", false)] {
        let rules = format!(r#"acl = "{access}""#);
        let html = sample.data_with_rules("fra1/acls/tokens", &rules).html(&shell());
        assert_eq!(html.contains(&link), has_link, "{access}");
        assert!(!html.contains(SECRET), "{access}");
    }
}
