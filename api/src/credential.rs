//! The credential of the request that a task serves, so that orders to other members can name the person.

tokio::task_local! {
    /// The token or proof of the API request that this task serves.
    static CREDENTIAL: String;
}

/// Runs `work`, so that the orders that it gives name the person with this token or proof.
pub(super) async fn on_behalf_of<T>(credential: String, work: impl Future<Output = T>) -> T {
    CREDENTIAL.scope(credential, work).await
}

/// Reads the token or proof of the request that this task serves. `None` outside a request.
pub fn with_credential<T>(read: impl FnOnce(&String) -> T) -> Option<T> {
    CREDENTIAL.try_with(read).ok()
}
