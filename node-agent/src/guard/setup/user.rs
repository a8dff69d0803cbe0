//! Determines a container's user from `runAsUser`, `runAsGroup` and `runAsNonRoot`. The container's settings
//! override the pod's.

use rustix::process::{getegid, geteuid};
use serde_json::Value;

/// A user other than the agent's.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct User {
    pub(super) uid: u32,
    pub(super) gid: u32,
}

/// Returns the user to switch to, or `None` if the container runs as the agent's user.
pub(super) fn resolve(pod: &Value, container: &Value) -> Result<Option<User>, String> {
    let agent_user = User { uid: geteuid().as_raw(), gid: getegid().as_raw() };
    choose(pod, container, agent_user, || std::fs::read_to_string("/etc/passwd").unwrap_or_default())
}

fn choose(
    pod: &Value,
    container: &Value,
    agent_user: User,
    passwd: impl FnOnce() -> String,
) -> Result<Option<User>, String> {
    let field = |key: &str| {
        [container, pod].into_iter().map(|spec| &spec["securityContext"][key]).find(|value| !value.is_null())
    };
    let id = |key: &str| {
        let read = |value: &Value| value.as_u64().and_then(|id| u32::try_from(id).ok());
        field(key)
            .map(|value| {
                read(value).ok_or_else(|| format!("securityContext.{key}: found {value}, expected a number"))
            })
            .transpose()
    };
    let uid = id("runAsUser")?.unwrap_or(agent_user.uid);
    if uid == 0 && field("runAsNonRoot").is_some_and(|value| *value == true) {
        return Err(
            "securityContext.runAsNonRoot: it would run as root; name a user with runAsUser".to_owned()
        );
    }
    // The default group is the agent's for its own user. For another user it is the one in /etc/passwd, or
    // else the user id.
    let default_group =
        || if uid == agent_user.uid { agent_user.gid } else { group_in(&passwd(), uid).unwrap_or(uid) };
    let user = User { uid, gid: id("runAsGroup")?.unwrap_or_else(default_group) };
    if user != agent_user && agent_user.uid != 0 {
        return Err(format!(
            "securityContext asks for user {uid}, group {}: this node's agent is not root",
            user.gid
        ));
    }
    Ok((user != agent_user).then_some(user))
}

/// Returns a user's primary group (passwd(5): name, password, user, group).
fn group_in(passwd: &str, uid: u32) -> Option<u32> {
    passwd.lines().find_map(|line| {
        let mut ids = line.split(':').skip(2).map(|id| id.parse::<u32>().ok());
        // The first id is the user's. If it matches, the second is the group.
        (ids.next()?? == uid).then(|| ids.next()?)?
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn container_user_overrides_pod_user_and_impossible_users_are_refused() {
        let (root, other) = (User { uid: 0, gid: 0 }, User { uid: 7, gid: 7 });
        // The arguments are the `securityContext` of the pod and of the container, and the agent's user.
        let chosen = |pod: Value, container: Value, own| {
            let passwd = || "root:x:0:0::/:\nweb:x:33:34::/:\n".to_owned();
            choose(&json!({"securityContext": pod}), &json!({"securityContext": container}), own, passwd)
        };
        assert_eq!(chosen(json!({}), json!({}), root), Ok(None));
        assert_eq!(
            chosen(json!({"runAsUser": 5}), json!({"runAsUser": 33}), root),
            Ok(Some(User { uid: 33, gid: 34 }))
        );
        assert_eq!(chosen(json!({"runAsUser": 5}), json!({}), root), Ok(Some(User { uid: 5, gid: 5 })));
        assert_eq!(chosen(json!({"runAsUser": 7, "runAsNonRoot": true}), json!({}), other), Ok(None));
        assert!(
            chosen(json!({"runAsNonRoot": true}), json!({}), root).unwrap_err().contains("would run as root")
        );
        assert!(chosen(json!({"runAsUser": 5}), json!({}), other).unwrap_err().contains("not root"));
    }
}
