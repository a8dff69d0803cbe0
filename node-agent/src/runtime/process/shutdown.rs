//! Shuts down a guard whose agent will not return.

use std::io;
use std::path::Path;
use std::time::Duration;

use tokio::time::timeout;

use super::launch::{self, ConnectError, GuardConnection};
use crate::guard::messages::{Answer, FromGuard, Request, RequestBody};

/// Stops all replicas under the guard of a state folder, each with its grace period, and shuts the guard
/// down. Returns `true` if there was a guard.
///
/// Use this when the folder's agent is gone permanently. Otherwise the guard keeps running the replicas that
/// need no agent.
///
/// # Errors
/// [`ConnectError::Timeout`]: the guard did not exit in time. It continues stopping its replicas.
pub async fn stop_guard(state_folder: &Path, time_max: Duration) -> Result<bool, ConnectError> {
    timeout(time_max, until_gone(state_folder)).await.unwrap_or_else(|_| {
        let reason = format!("it has not stopped everything within {time_max:?}");
        Err(ConnectError::Timeout { folder: state_folder.to_owned(), reason })
    })
}

async fn until_gone(state_folder: &Path) -> Result<bool, ConnectError> {
    let mut found = false;
    while let Some(mut guard) = launch::find(state_folder).await? {
        found = true;
        // A broken connection suggests that the guard is exiting. The next connection attempt confirms that.
        let _ = shut_down(&mut guard).await;
    }
    Ok(found)
}

async fn shut_down(guard: &mut GuardConnection) -> io::Result<()> {
    guard.send(&Request { id: 1, body: RequestBody::Shutdown { stop_all: true } }).await?;
    loop {
        if let FromGuard::Answer { body: Answer::ShuttingDown(_), .. } = guard.receive().await? {
            return Ok(());
        }
    }
}
