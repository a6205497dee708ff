//! Tests for the importing half of a link.

use wire::Any;
use wire::peerstream::{ExportedService, ExportedServiceList, Operation};
use wire::service::{CheckServiceNode, Node, NodeService};

use super::*;

fn response(resource: Resource, id: &str, payload: &impl Message) -> Response {
    let url = resource.url().to_owned();
    Response {
        nonce: "1".into(),
        resource_url: url.clone(),
        resource_id: id.into(),
        resource: Some(Any { type_url: url, value: payload.encode_to_vec() }),
        operation: Operation::Upsert as i32,
        unchanged: None,
        delta: None,
    }
}

#[test]
fn rejected_update_marks_import_incomplete() {
    let (mut importer, mut status) = (importer(), LinkStatus::default());
    let mut import_response = |response: Response, result: Result<(), String>| {
        let imports = importer.on_response(response).unwrap();
        for import in imports {
            let Effect::Import(ticket, _) = import else { continue };
            importer.on_import_result(ticket, result.clone(), 1, &mut status);
        }
        importer.ack_completed(1, &mut status);
        status.received_all
    };
    let web = || response(Resource::ExportedService, "web", &ExportedService::default());
    let list = ExportedServiceList { services: vec!["web".into()] };
    let list = || response(Resource::ExportedServiceList, "exported-service-list", &list);
    assert!(!import_response(web(), Ok(())));
    assert!(import_response(list(), Ok(())));
    assert!(!import_response(web(), Err("full".into())));
    assert!(import_response(web(), Ok(())));
    // An undecodable payload also marks the import as incomplete.
    let mut undecodable = web();
    undecodable.resource.as_mut().unwrap().value = vec![0xff];
    assert!(!import_response(undecodable, Ok(())));
    assert!(import_response(web(), Ok(())));
    assert!(!import_response(list(), Err("full".into())));
}

#[test]
fn rejected_service_is_outdated_until_it_is_imported() {
    let mut importer = importer();
    let mut status = LinkStatus::default();
    for (result, expected) in [(Err("full".to_owned()), &["web"][..]), (Ok(()), &[])] {
        let web = response(Resource::ExportedService, "Web", &ExportedService::default());
        for import in importer.on_response(web).unwrap() {
            let Effect::Import(ticket, _) = import else { continue };
            importer.on_import_result(ticket, result.clone(), 1, &mut status);
        }
        importer.ack_completed(1, &mut status);
        let outdated: Vec<String> = status.outdated_services().map(|it| it.to_string()).collect();
        assert_eq!(outdated, expected);
    }
}

#[test]
fn rejected_proxy_is_outdated_while_its_service_is_listed() {
    let (mut importer, mut status) = (importer(), LinkStatus::default());
    let proxy = "web-sidecar-proxy";
    let list = |name: &str| {
        let list = ExportedServiceList { services: vec![name.into()] };
        response(Resource::ExportedServiceList, "exported-service-list", &list)
    };
    let rejected = response(Resource::ExportedService, proxy, &ExportedService::default());
    for (update, result, expected) in [
        (rejected, Err("full".to_owned()), &[proxy][..]),
        (list("Web"), Ok(()), &[proxy][..]),
        (list("db"), Ok(()), &[][..]),
    ] {
        for import in importer.on_response(update).unwrap() {
            let Effect::Import(ticket, _) = import else { continue };
            importer.on_import_result(ticket, result.clone(), 1, &mut status);
        }
        let outdated: Vec<String> = status.outdated_services().map(|it| it.to_string()).collect();
        assert_eq!(outdated, expected);
        assert_eq!(status.last_rejection.is_none(), expected.is_empty());
    }
}

fn importer() -> Importer {
    let local = LocalNames { peer_name: "west".into(), partition: "default".into() };
    Importer::new(local, true)
}

/// Consul may send a final update for a service after a service list that omits the service.
#[test]
fn unlisted_service_from_consul_imports_no_instances() {
    let instance = CheckServiceNode {
        node: Some(Node { node: "n".into(), ..Node::default() }),
        service: Some(NodeService {
            id: "x".into(),
            service: "db".into(),
            ..NodeService::default()
        }),
        ..CheckServiceNode::default()
    };
    let service = ExportedService { nodes: vec![instance] };
    let late_update = || response(Resource::ExportedService, "db", &service);
    let list = ExportedServiceList { services: vec!["web".into()] };
    let list = || response(Resource::ExportedServiceList, "exported-service-list", &list);
    let imported =
        |importer: &mut Importer| match importer.on_response(late_update()).unwrap().pop() {
            Some(Effect::Import(_, ImportRequest::Service(service))) => service.instances.len(),
            other => panic!("{other:?}"),
        };
    let (mut consul, mut proconsul) = (importer(), importer());
    proconsul.expect_proxies_first();
    assert_eq!(imported(&mut consul), 1, "no list yet");
    consul.on_response(list()).unwrap();
    proconsul.on_response(list()).unwrap();
    assert_eq!((imported(&mut consul), imported(&mut proconsul)), (0, 1));
    let list = ExportedServiceList { services: vec!["web".into(), "db".into()] };
    let relisted = response(Resource::ExportedServiceList, "exported-service-list", &list);
    assert!(proconsul.on_response(relisted.clone()).is_ok());
    assert!(consul.on_response(relisted).is_err(), "Consul would not resend the service");
}

#[test]
fn case_variants_are_tracked_as_one_service() {
    let (mut importer, mut status) = (importer(), LinkStatus::default());
    for name in ["web", "Web", "WEB"] {
        let with_instances = ExportedService { nodes: vec![CheckServiceNode::default()] };
        let mut response = response(Resource::ExportedService, name, &with_instances);
        response.nonce = name.to_owned();
        importer.on_response(response).unwrap();
        let pending = importer.pending.back_mut().unwrap();
        // Simulate a successful import.
        pending.result = Some(Ok(()));
        importer.ack_completed(1, &mut status);
    }
    assert_eq!(importer.imported.tracked_count(), 1);
}

#[test]
fn proxy_tracking_before_first_list_is_bounded() {
    let (mut importer, mut status) = (importer(), LinkStatus::default());
    for number in 0..=MAX_TRACKED_PROXIES {
        let name = format!("{number}{SIDECAR_SUFFIX}");
        let response = response(Resource::ExportedService, &name, &ExportedService::default());
        importer.on_response(response).unwrap();
        importer.pending.clear();
        importer.backlog_bytes = 0;
        importer.ack_completed(1, &mut status);
    }
    assert!(importer.proxies.is_none());
}

#[test]
fn throttled_importer_reads_up_to_the_send_window() {
    let mut importer = importer();
    importer.backlog_bytes = PAUSE_THRESHOLD_BYTES;
    assert!(!importer.is_ready());
    importer.reads_whole_window = true;
    for _ in 0..=MAX_IN_FLIGHT_FRAMES {
        assert!(importer.is_ready());
        let web = response(Resource::ExportedService, "web", &ExportedService::default());
        importer.on_response(web).unwrap();
    }
    assert!(!importer.is_ready());
}

/// Consul sends its list first, and exports every name unchanged.
#[test]
fn odd_names_from_consul_affect_no_other_service() {
    let mut importer = importer();
    let mut status = LinkStatus::default();
    let mut import = |response: Response| {
        let imports = importer.on_response(response).unwrap();
        for import in &imports {
            let Effect::Import(ticket, _) = import else { continue };
            importer.on_import_result(*ticket, Ok(()), 1, &mut status);
        }
        importer.ack_completed(1, &mut status);
        assert!(status.outdated_services().all(|service| service.name != "web"));
        (imports.len(), status.clone())
    };
    let list = |names: &[&str]| {
        let services = names.iter().map(|name| (*name).to_owned()).collect();
        let list = ExportedServiceList { services };
        response(Resource::ExportedServiceList, "exported-service-list", &list)
    };
    let service = |id| response(Resource::ExportedService, id, &ExportedService::default());
    let long = "x".repeat(1_100);

    let (_, status) = import(list(&["a/default/db", "a/default/web", "web", &long]));
    assert_eq!(status.imported.display_names(), ["web".into()]);
    let problem = status.omitted_imports.unwrap();
    assert!(problem.starts_with("3 of") && problem.ends_with("\"a/default/db\""), "{problem}");
    assert!(import(service("web")).1.received_all);
    // The alias has no instances, and must not remove those of `web`.
    let (imports, status) = import(service("a/default/web"));
    assert!(imports == 0 && status.received_all);

    let (_, status) = import(list(&["web"]));
    assert_eq!((status.omitted_imports, status.last_rejection), (None, None));
}

#[test]
fn cause_of_a_rejection_survives_truncation_at_the_exporter() {
    let cause = "ResourceID is longer than 1024 bytes";
    let rejection = upsert_error(Resource::ExportedService.url(), &"é".repeat(1_000), cause);
    assert!(truncate_untrusted(&rejection.message).ends_with(cause), "{}", rejection.message);
}
