//! Combines a rule of an `http-route` with the `service-router` of its only backend.
//!
//! The router sees a request's path as the rule has rewritten it. Envoy matches a request only
//! once, so each route of the router is translated into conditions on the original path.

use model::config_entry::{HeaderModifiers, HttpRouteMatch, HttpRouteRule, RouteHeader};

use super::rule;
use crate::plan::Route;

/// A path condition, and the replacement for the part that it matches.
type PathRule = (HttpRouteMatch, String);

/// Returns the routes for the requests that match both `outer`, a route of the rule `settings`, and
/// `inner`, a route of the router. If Envoy cannot express the combination, the error is a clause
/// about `inner` with the cause and the fix.
pub(super) fn combine(
    outer: &Route,
    settings: &HttpRouteRule,
    inner: &Route,
) -> Result<Vec<Route>, &'static str> {
    // Envoy matches before it changes headers, so a caller could choose the route with a header
    // that the rule exists to remove or replace.
    let HeaderModifiers { add, set, remove } = &outer.request_headers;
    let mut changed = add.keys().chain(set.keys()).chain(remove);
    if changed.any(|name| inner.matching.header.iter().any(|it| it.name.eq_ignore_ascii_case(name)))
    {
        return Err("which tests a header that the rule changes; name the destination in the rule");
    }
    let mut methods = outer.matching.methods.clone();
    if methods.is_empty() {
        methods.clone_from(&inner.matching.methods);
    } else if !inner.matching.methods.is_empty() {
        methods.retain(|method| inner.matching.methods.contains(method));
        if methods.is_empty() {
            return Ok(Vec::new());
        }
    }
    let paths = paths(outer, inner)
        .ok_or("whose path condition cannot be combined with its own; use prefixes")?;
    let routes = paths.into_iter().map(|(mut matching, replacement)| {
        for source in [&outer.matching, &inner.matching] {
            matching.header.extend(source.header.iter().cloned());
            matching.query_param.extend(source.query_param.iter().cloned());
        }
        matching.methods.clone_from(&methods);
        Route { matching, prefix_rewrite: replacement.into(), ..action(outer, settings, inner) }
    });
    Ok(routes.collect())
}

/// Returns the router's destination with the rule's filters, which take precedence.
fn action(outer: &Route, settings: &HttpRouteRule, inner: &Route) -> Route {
    let merge = |first: &HeaderModifiers, later: &HeaderModifiers| {
        HeaderModifiers::merged(Some(first), Some(later)).unwrap_or_default()
    };
    // The timeout of `outer` may be that of the router's own service instead of the rule's.
    let has_timeout = rule::destination(settings).request_timeout.0 != 0;
    let retrying = if outer.retry_on.is_empty() { inner } else { outer };
    Route {
        timeout: if has_timeout { outer.timeout } else { inner.timeout },
        idle_timeout: outer.idle_timeout.or(inner.idle_timeout),
        retry_on: retrying.retry_on.clone(),
        retry_status_codes: retrying.retry_status_codes.clone(),
        num_retries: retrying.num_retries,
        request_headers: merge(&inner.request_headers, &outer.request_headers),
        response_headers: merge(&inner.response_headers, &outer.response_headers),
        jwt: outer.jwt.clone(),
        ..inner.clone()
    }
}

fn paths(outer: &Route, inner: &Route) -> Option<Vec<PathRule>> {
    let HttpRouteMatch { path_exact, path_prefix, path_regex, .. } = &outer.matching;
    let own = HttpRouteMatch {
        path_exact: path_exact.clone(),
        path_prefix: path_prefix.clone(),
        path_regex: path_regex.clone(),
        ..HttpRouteMatch::default()
    };
    let wanted = &inner.matching;
    let is_exact = !wanted.path_exact.is_empty();
    let literal: &str = if is_exact { &wanted.path_exact } else { &wanted.path_prefix };
    let rewrites = !outer.prefix_rewrite.is_empty();

    // An Envoy route has one path condition, so test a second one on the `:path` header.
    if !wanted.path_regex.is_empty() {
        let regex = HttpRouteMatch { path_regex: wanted.path_regex.clone(), ..Default::default() };
        let is_possible = !rewrites && !path_prefix.is_empty();
        return is_possible.then(|| vec![(with_prefix(regex, path_prefix), String::new())]);
    }
    if !path_regex.is_empty() && !rewrites {
        let is_possible = !is_exact && !wanted.case_insensitive && inner.prefix_rewrite.is_empty();
        return is_possible.then(|| vec![(with_prefix(own, literal), String::new())]);
    }

    // The router sees a path that starts with `seen`, and that ends there unless the rule matches a
    // prefix.
    let matched: &str = if path_prefix.is_empty() { path_exact } else { path_prefix };
    let seen: &str = if rewrites { &outer.prefix_rewrite } else { matched };
    let is_open = !path_prefix.is_empty();
    if !(is_exact && is_open)
        && let Some(rest) = strip(seen, literal, wanted.case_insensitive)
        && (!is_exact || rest.is_empty())
    {
        // Every request of the rule meets the router's condition.
        let replacement = match &*inner.prefix_rewrite {
            "" => outer.prefix_rewrite.to_string(),
            to if to.ends_with('/') && !literal.ends_with('/') => {
                format!("{to}{}", rest.strip_prefix('/').unwrap_or(rest))
            }
            to => format!("{to}{rest}"),
        };
        return Some(vec![(own, replacement)]);
    }
    let Some(rest) = strip(literal, seen, wanted.case_insensitive).filter(|_| is_open) else {
        return Some(Vec::new());
    };
    let replacement = match &*inner.prefix_rewrite {
        "" if rewrites => literal,
        to => to,
    };
    // A rewrite that ends in a slash also replaces the slash after the prefix, if there is one.
    let absorbs_slash = seen.ends_with('/') && !matched.ends_with('/');
    let separators: &[&str] = if absorbs_slash { &["/", ""] } else { &[""] };
    let narrowed = separators.iter().map(|separator| {
        let path = format!("{matched}{separator}{rest}").into();
        let mut matching = if is_exact {
            HttpRouteMatch { path_exact: path, ..HttpRouteMatch::default() }
        } else {
            HttpRouteMatch { path_prefix: path, ..HttpRouteMatch::default() }
        };
        // Keep the rule's prefix case-sensitive, or the route would take other rules' requests.
        if wanted.case_insensitive {
            matching = HttpRouteMatch { case_insensitive: true, ..with_prefix(matching, matched) };
        }
        (matching, replacement.to_owned())
    });
    Some(narrowed.collect())
}

fn with_prefix(mut matching: HttpRouteMatch, prefix: &str) -> HttpRouteMatch {
    if !matches!(prefix, "" | "/") {
        let name = ":path".into();
        matching.header.push(RouteHeader { name, prefix: prefix.into(), ..RouteHeader::default() });
    }
    matching
}

fn strip<'t>(text: &'t str, prefix: &str, ignores_case: bool) -> Option<&'t str> {
    let (start, rest) = text.split_at_checked(prefix.len())?;
    (start == prefix || ignores_case && start.eq_ignore_ascii_case(prefix)).then_some(rest)
}
