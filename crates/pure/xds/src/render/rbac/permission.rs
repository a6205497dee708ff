//! The L7 permissions of an intention as RBAC permissions.

use mesh::request::DOT_SEGMENT_PATTERN;
use model::{
    Str,
    config_entry::{Action, HeaderPermission, IntentionPermission, JwtRequirement},
};

use crate::{
    proto::{
        HeaderMatcher, PathMatcher, Permission, PermissionSet, permission::Rule,
        string_matcher::MatchPattern,
    },
    render::matcher,
};

pub(super) const fn any() -> Permission {
    wrap(Rule::Any(true))
}

/// Matches a connection whose server name is missing, or ends with none of `suffixes`.
pub(super) fn other_server_name(suffixes: &[Str]) -> Permission {
    let names = suffixes.iter().map(|suffix| {
        let name = matcher::string(MatchPattern::Suffix(suffix.to_string()), true);
        wrap(Rule::RequestedServerName(name))
    });
    combine(Rule::OrRules, names).map_or_else(any, |own| wrap(Rule::NotRule(Box::new(own))))
}

/// Returns the requests that `permissions` allow, grouped by the JWT that the deciding permission
/// requires. The first matching permission decides, and `default_allows` if there is none.
pub(super) fn allowed_by_jwt(
    permissions: &[IntentionPermission],
    default_allows: bool,
) -> Vec<(Option<&JwtRequirement>, Permission)> {
    let mut requirements = vec![None];
    for jwt in permissions.iter().map(|permission| permission.jwt.as_ref()) {
        if !requirements.contains(&jwt) {
            requirements.push(jwt);
        }
    }
    let groups = requirements.into_iter();
    groups.filter_map(|jwt| Some((jwt, allowed(permissions, default_allows, jwt)?))).collect()
}

/// Returns the requests of one group, or `None` if there are none. The permissions of other groups
/// count as denials. A path with `..;` is never allowed.
fn allowed(
    permissions: &[IntentionPermission],
    default_allows: bool,
    jwt: Option<&JwtRequirement>,
) -> Option<Permission> {
    let step = |permission: &IntentionPermission| {
        let allows = permission.action == Some(Action::Allow) && permission.jwt.as_ref() == jwt;
        (conditions(permission), allows)
    };
    let default = (default_allows && jwt.is_none()).then(|| (any(), true));
    let allowed = first_match(&permissions.iter().map(step).chain(default).collect::<Vec<_>>())?;
    let path = Some(matcher::string(matcher::regex(DOT_SEGMENT_PATTERN.into()), false));
    let is_resolved = wrap(Rule::NotRule(Box::new(wrap(Rule::UrlPath(PathMatcher { path })))));
    combine(Rule::AndRules, [allowed, is_resolved].into_iter())
}

/// Returns the requests for which the first matching step allows, by recursing on both halves of
/// the list. Nesting each step in the previous one would exceed protobuf's depth limit, and
/// repeating all earlier denials in each step would take quadratic space.
fn first_match(steps: &[(Permission, bool)]) -> Option<Permission> {
    let (earlier, later) = match steps {
        [] => return None,
        [(conditions, allows)] => return allows.then(|| conditions.clone()),
        _ => steps.split_at(steps.len() / 2),
    };
    let later = first_match(later).and_then(|allowed| {
        let denials = earlier.iter().filter(|(_, allows)| !allows);
        let denied = combine(Rule::OrRules, denials.map(|(conditions, _)| conditions.clone()));
        let not_denied = denied.map(|denied| wrap(Rule::NotRule(Box::new(denied))));
        combine(Rule::AndRules, not_denied.into_iter().chain([allowed]))
    });
    combine(Rule::OrRules, first_match(earlier).into_iter().chain(later))
}

/// Iterates over the regular expressions of `permissions`, including the empty ones.
pub(super) fn patterns(permissions: &[IntentionPermission]) -> impl Iterator<Item = &Str> {
    let conditions = permissions.iter().filter_map(|permission| permission.http.as_ref());
    conditions.flat_map(|http| http.header.iter().map(|it| &it.regex).chain([&http.path_regex]))
}

fn conditions(permission: &IntentionPermission) -> Permission {
    let Some(http) = &permission.http else { return any() };
    let path = matcher::first_set(
        &[
            (&http.path_exact, MatchPattern::Exact),
            (&http.path_prefix, MatchPattern::Prefix),
            (&http.path_regex, matcher::regex),
        ],
        false,
    );
    let path = path.map(|path| Rule::UrlPath(PathMatcher { path: Some(path) }));
    let headers = http.header.iter().map(header).chain(matcher::methods(&http.methods));
    let all = path.into_iter().chain(headers.map(Rule::Header));
    combine(Rule::AndRules, all.map(wrap)).unwrap_or_else(any)
}

fn header(header: &HeaderPermission) -> HeaderMatcher {
    let value = matcher::first_set(
        &[
            (&header.exact, MatchPattern::Exact),
            (&header.prefix, MatchPattern::Prefix),
            (&header.suffix, MatchPattern::Suffix),
            (&header.contains, MatchPattern::Contains),
            (&header.regex, matcher::regex),
        ],
        header.ignore_case,
    );
    matcher::header(&header.name, value, header.invert)
}

/// Returns `None` for no parts, because Envoy rejects an empty set.
fn combine(
    operator: fn(PermissionSet) -> Rule,
    parts: impl Iterator<Item = Permission>,
) -> Option<Permission> {
    let mut rules: Vec<Permission> = parts.collect();
    if rules.len() <= 1 { rules.pop() } else { Some(wrap(operator(PermissionSet { rules }))) }
}

const fn wrap(rule: Rule) -> Permission {
    Permission { rule: Some(rule) }
}
