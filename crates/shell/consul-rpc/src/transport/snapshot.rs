//! A connection that saves or restores one snapshot: each way a msgpack header, then any archive.

use std::io;

use bytes::Bytes;
use consul_format::go;
use futures_util::StreamExt;
use model::tenancy::ALL_NAMESPACES;
use rpc::{Io, budget::UNAUTHORIZED_TIMEOUT};
use server::{RestoreOptions, SaveArchive, SavedArchive};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    time::timeout,
};
use tokio_util::compat::TokioAsyncReadCompatExt;

use super::{
    calls::read_rest,
    client::{Client, IDLE_TIMEOUT, WRITE_TIMEOUT},
    framing::Scanner,
};
use crate::{call::Call, dispatch::Dispatcher, error::Error, reply::Meta};

const SAVE: u64 = 0;
const RESTORE: u64 = 1;
const CHUNK_BYTES: usize = 256 << 10;

pub(super) async fn serve(
    dispatcher: &Dispatcher,
    client: &Client,
    mut io: Box<dyn Io>,
) -> io::Result<()> {
    let mut input = Vec::new();
    let mut scanner = Scanner::new(1);
    let length = read_rest(client, &mut (&mut io).compat(), &mut input, &mut scanner).await?;
    let _reserved = client.reserve_call(length, scanner.decoded_bytes())?;
    let mut received = Bytes::from(input);
    let run = async {
        let call = dispatcher.admit(&client.origin, "", received.split_to(length)).await?;
        let is_stale = call.body().flag("AllowStale");
        let operation = call.body().field("Op").number();
        match operation {
            Some(SAVE) => save(&call, is_stale).await.map(Some),
            Some(RESTORE) if is_stale => Err("stale not allowed for restore".into()),
            Some(RESTORE) => restore(&call, &received, &mut io).await.map(|()| None),
            _ => Err("unrecognized snapshot op".into()),
        }
    };
    let result = run.await;
    // Discard the remaining input, because an agent reads the response only after it has sent
    // everything and closed its half.
    let _ = timeout(UNAUTHORIZED_TIMEOUT, tokio::io::copy(&mut io, &mut tokio::io::sink())).await;
    let header = match &result {
        Ok(Some(SavedArchive { index, contact, .. })) => {
            let known_leader = contact.known_leader;
            Meta { known_leader, last_contact: contact.last_contact, ..Meta::at(*index) }.fields()
        }
        Ok(None) => go! { "Error": "" },
        Err(Error(text)) => go! { "Error": text },
    };
    timeout(WRITE_TIMEOUT, io.write_all(&header.to_bytes())).await??;
    if let Ok(Some(mut saved)) = result {
        while let Some(chunk) = saved.chunks.next().await {
            timeout(WRITE_TIMEOUT, io.write_all(&chunk?)).await??;
        }
    }
    timeout(WRITE_TIMEOUT, io.shutdown()).await?
}

async fn save(call: &Call, is_stale: bool) -> Result<SavedArchive, Error> {
    Ok(call.cluster().save_archive(&call.caller, SaveArchive { is_stale, consul: None }).await?)
}

/// Authorizes a restore, then receives the archive and restores it. `start` holds the first bytes
/// of the archive, which arrived with the header.
async fn restore(call: &Call, start: &Bytes, io: &mut Box<dyn Io>) -> Result<(), Error> {
    let mut upload = call.cluster().begin_restore(&call.caller).await?.append(start).await?;
    loop {
        let mut chunk = Vec::with_capacity(CHUNK_BYTES);
        let read = timeout(IDLE_TIMEOUT, io.read_buf(&mut chunk)).await;
        match read.unwrap_or_else(|elapsed| Err(elapsed.into())) {
            Ok(0) => break,
            Ok(_) => upload = upload.append(&Bytes::from(chunk)).await?,
            // An agent closes its half of the TCP connection without ending TLS. The archive's
            // checksums detect a truncation.
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => break,
            Err(error) => return Err(format!("failed to receive the snapshot: {error}").into()),
        }
    }
    let services = call.agent.local().services(ALL_NAMESPACES).into_keys();
    let options = RestoreOptions::default().with_local_services(services);
    // Drop the warnings, because the protocol has no field for them. The leader logs them.
    call.cluster().finish_restore(&call.caller, upload, options).await?;
    Ok(())
}
