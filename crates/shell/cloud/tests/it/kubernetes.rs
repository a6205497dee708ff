//! Tests `provider=k8s`.

use serde_json::{Value, json};

use crate::mock::Mock;

fn pod(ip: &str, ready: &str, port: &str) -> Value {
    json!({
        "metadata": {"annotations": {"consul.hashicorp.com/auto-join-port": port}},
        "spec": {"containers": [{"ports": [{"name": "serf", "containerPort": 1, "hostPort": 2}]}]},
        "status": {
            "phase": "Running", "podIP": ip, "hostIP": "10.1.0.1",
            "conditions": [{"type": "Ready", "status": ready}],
        },
    })
}

#[tokio::test]
async fn lists_ready_pods_with_a_kubeconfig() {
    let (mock, folder) = (Mock::bind().await, tempfile::tempdir().unwrap());
    let path = folder.path().join("config");
    let write = |user: &str| {
        let text = format!(
            "current-context: a\ncontexts:\n- name: a\n  context: {{cluster: c, user: u}}\n\
             clusters:\n- cluster:\n    server: http://127.0.0.1:{}\n  name: c\n\
             users:\n- name: u\n  user:\n    {user}\n",
            mock.port
        );
        std::fs::write(&path, text).unwrap();
    };
    write("token: s3cr3t");
    let pods = [pod("10.0.0.1", "True", ""), pod("10.0.0.2", "False", "")];
    let first = json!({"items": pods, "metadata": {"continue": "next"}}).to_string();
    let second = json!({"items": [pod("fd00::3", "True", "serf"), pod("10.0.0.4", "True", "9")]});
    let second = second.to_string();
    let value = format!(r#"provider=k8s kubeconfig={path:?} namespace=n label_selector="a=b""#);
    let (addresses, requests) = mock.discover(&value, &[(200, &first), (200, &second)]).await;
    assert_eq!(addresses.unwrap(), ["10.0.0.1", "[fd00::3]:1", "10.0.0.4:9"]);
    assert!(requests[0].starts_with("GET /api/v1/namespaces/n/pods?labelSelector=a%3Db&"));
    assert!(requests[1].contains("&continue=next ") && requests[1].contains("Bearer s3cr3t"));

    let on_host = mock.discover(&format!("{value} host_network=true"), &[(200, &second)]).await;
    assert_eq!(on_host.0.unwrap(), ["10.1.0.1:2", "10.1.0.1:9"]);
    let denied = mock.discover(&value, &[(403, "s3cr3t")]).await.0.unwrap_err();
    assert!(denied.contains("status 403") && !denied.contains("s3cr3t"), "{denied}");
    write("exec: {command: other}");
    assert!(mock.discover(&value, &[]).await.0.unwrap_err().contains("are not supported"));
}

#[tokio::test]
async fn service_account_token_goes_only_to_a_trusted_server() {
    let (mut mock, folder) = (Mock::bind().await, tempfile::tempdir().unwrap());
    let other = mock.enable_tls("127.0.0.1");
    let trusted = mock.enable_tls("127.0.0.1");
    mock.environment.service_account = folder.path().to_owned();
    mock.environment.variables.extend([
        ("KUBERNETES_SERVICE_HOST".into(), "127.0.0.1".into()),
        ("KUBERNETES_SERVICE_PORT".into(), mock.port.to_string()),
    ]);
    std::fs::write(folder.path().join("token"), "pod-token\n").unwrap();
    let list = json!({"items": [pod("10.0.0.1", "True", "")]}).to_string();

    std::fs::write(folder.path().join("ca.crt"), other).unwrap();
    let (result, requests) = mock.discover("provider=k8s", &[(200, &list)]).await;
    assert!(result.is_err() && requests.is_empty(), "{result:?}");

    std::fs::write(folder.path().join("ca.crt"), trusted).unwrap();
    let (addresses, requests) = mock.discover("provider=k8s", &[(200, &list)]).await;
    assert_eq!(addresses.unwrap(), ["10.0.0.1"]);
    assert!(requests[0].contains("Bearer pod-token\r\n"));
}

#[tokio::test]
async fn verifies_the_tls_server_name_and_retries_throttling() {
    let mut mock = Mock::bind().await;
    let ca = mock.enable_tls("api.test");
    mock.set_file("CA", &ca);
    let list = json!({"items": [pod("10.0.0.1", "True", "")]}).to_string();
    for (name, expected) in [("api.test", Some(vec!["10.0.0.1".to_owned()])), ("x.test", None)] {
        let kubeconfig = format!(
            "current-context: a\ncontexts:\n- {{name: a, context: {{cluster: c}}}}\n\
             clusters:\n- name: c\n  cluster:\n    server: https://127.0.0.1:{}\n    \
             certificate-authority: CA\n    tls-server-name: {name}\n",
            mock.port
        );
        mock.set_file("KUBECONFIG", &kubeconfig);
        let (addresses, _) = mock.discover("provider=k8s", &[(429, ""), (200, &list)]).await;
        assert_eq!(addresses.ok(), expected, "{name}");
    }
}
