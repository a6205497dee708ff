//! Tests of the index that a response reports, on a server and on a client agent.

use std::task::{Context, Wake, Waker};

use futures_util::{FutureExt, TryStreamExt};

use super::*;
use crate::{RpcQuery, query_for_api};

const WAIT: Duration = Duration::from_secs(20);
const RULES: &str = r#"key_prefix "" { policy = "read" }"#;

async fn save(server: &ClusterClient) -> Vec<u8> {
    let params = SaveArchive { is_stale: false, consul: None };
    let saved = server.save_archive(&Caller::Server, params).await.unwrap();
    saved.chunks.try_collect::<Vec<_>>().await.unwrap().concat()
}

async fn restore(server: &ClusterClient, archive: &[u8]) {
    let upload = server.begin_restore(&Caller::Server).await.unwrap();
    let upload = upload.append(archive).await.unwrap();
    server.finish_restore(&Caller::Server, upload, RestoreOptions::default()).await.unwrap();
}

/// Reads the key `k` as an API client. Returns its index, and `true` if the read timed out.
async fn watch_key(agent: &ClusterClient, caller: &Caller, min_index: u64) -> (u64, bool) {
    let query = key("k");
    let start = rt::now();
    let options = ReadOptions { min_index, wait: WAIT, ..DEFAULT };
    let read = query_for_api(agent, caller, query.erased(), options).await.unwrap();
    let read: Read = read.downcast().unwrap();
    assert_eq!(read.index, read.result.value().as_ref().unwrap().modify_index);
    (read.index, rt::now() >= start + WAIT)
}

#[tokio::test(start_paused = true)]
async fn key_reports_its_modify_index_and_blocks_on_it() {
    let cluster = acls::start().await;
    let server = cluster.client(cluster.leader().await);
    let client = client_with(&cluster, |options| options.acl = acls::settings("deny"));
    for (name, agent) in [("server", &server), ("client", &client)] {
        put_at_leader(&cluster, "k", 1).await;
        // The token is newer than the key, so it raises the query's own index.
        let (caller, _) = acls::token_with_rules(&cluster, name, RULES).await;
        let watch = |index| Box::pin(watch_key(agent, &caller, index));
        let (saved, _) = watch(0).await;
        assert_eq!(watch(saved).await, (saved, true), "{name}");
        assert_eq!(watch(saved + 1_000).await, (saved, true), "{name} may be lagging");

        let archive = save(&server).await;
        let ((later, has_timed_out), ()) = tokio::join!(watch(saved), async {
            rt::sleep(SECOND).await;
            put_at_leader(&cluster, "k", 2).await;
        });
        assert!(later > saved && !has_timed_out, "{name}");
        let (woken, ()) = tokio::join!(watch(later), async {
            rt::sleep(SECOND).await;
            restore(&server, &archive).await;
        });
        assert_eq!(woken, (saved, false), "{name}");
        assert_eq!(watch(later).await, (saved, false), "{name} reports a restore afterwards too");
        assert_eq!(watch(saved).await, (saved, true), "{name} does not spin");
        put_at_leader(&cluster, "k", 3).await;
    }
    client.shutdown().await;
    cluster.shutdown().await;
}

/// A reader that runs as soon as one watch fires and before the next does, as another thread can.
struct EagerReader(Mutex<BoxFuture<'static, Read>>);

impl Wake for EagerReader {
    fn wake(self: Arc<Self>) {
        if let Some(mut future) = self.0.try_lock()
            && let Some(read) = (&mut *future).now_or_never()
        {
            *future = std::future::ready(read).boxed();
        }
    }
}

#[tokio::test(start_paused = true)]
async fn old_result_never_gets_the_index_of_restored_permissions() {
    let cluster = acls::start().await;
    let server = cluster.client(cluster.leader().await);
    let (caller, _) = acls::token_with_rules(&cluster, "reader", RULES).await;
    put_at_leader(&cluster, "k", 1).await;
    let archive = save(&server).await;
    put_at_leader(&cluster, "k", 2).await;
    // This registers the token's watch, which therefore fires before that of the blocking query.
    let min_index = server.query(&caller, &key("k"), DEFAULT).await.unwrap().index;
    let options = ReadOptions { min_index, wait: WAIT, ..ReadOptions::STALE };
    let agent = server.clone();
    let read = async move { agent.query(&caller, &key("k"), options).await.unwrap() };
    let reader = Arc::new(EagerReader(Mutex::new(read.boxed())));
    let waker = Waker::from(Arc::clone(&reader));
    assert!(reader.0.lock().poll_unpin(&mut Context::from_waker(&waker)).is_pending());

    restore(&server, &archive).await;
    let future = std::mem::replace(&mut *reader.0.lock(), std::future::pending().boxed());
    let read = future.await;
    assert!(read.index > min_index);
    assert_eq!(flags(&read), Some(1));
    cluster.shutdown().await;
}
