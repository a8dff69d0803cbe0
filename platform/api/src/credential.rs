//! The credential of the request that a task serves, so that orders to other members can name the person.

use std::sync::Arc;

tokio::task_local! {
    /// The token or proof of the API request that this task serves.
    static CREDENTIAL: String;
    /// The name under which the log of changes lists the orders of this task.
    static AUTHOR: Arc<str>;
}

/// Runs `work`, so that the orders that it gives name the person with this token or proof.
pub async fn on_behalf_of<T>(credential: String, work: impl Future<Output = T>) -> T {
    CREDENTIAL.scope(credential, work).await
}

/// Reads the token or proof of the request that this task serves. `None` outside a request.
pub fn with_credential<T>(read: impl FnOnce(&String) -> T) -> Option<T> {
    CREDENTIAL.try_with(read).ok()
}

/// Runs `work`, so that the log of changes lists its orders under `name`.
pub async fn as_author<T>(name: &str, work: impl Future<Output = T>) -> T {
    AUTHOR.scope(name.into(), work).await
}

/// Returns the name of the token or controller that this task works for.
#[must_use]
pub fn author() -> Option<Arc<str>> {
    AUTHOR.try_with(Arc::clone).ok()
}
