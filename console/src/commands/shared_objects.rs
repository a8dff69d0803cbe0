//! Warns of the applications that a changed ConfigMap or Secret does not reach.

use codeco_protocol::api::{CodecoApp, ContentComparison, SharedObject};
use codeco_protocol::ids::Namespace;

/// Removes the applications of this command from `shared`, and returns a warning for each one that is left. The home
/// cannot do that, because it gets one application per request.
pub(super) fn warnings(
    shared: &mut Vec<SharedObject>,
    namespace: &Namespace,
    apps: &[CodecoApp],
) -> Vec<String> {
    shared.retain(|other| {
        !apps
            .iter()
            .any(|it| it.metadata.namespace == namespace.as_str() && it.metadata.name == other.app.as_str())
    });
    let warning = |SharedObject { object, app, content }: &SharedObject| {
        let state = match content {
            ContentComparison::Different => "keeps different content",
            ContentComparison::Unknown => "may keep different content",
        };
        format!(
            "app/{app} also uses {object} and {state}; to update it, apply app/{app} together with {object}"
        )
    };
    shared.iter().map(warning).collect()
}
