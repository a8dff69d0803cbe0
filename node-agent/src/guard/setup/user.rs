//! Determines a container's user from `runAsUser`, `runAsGroup` and `runAsNonRoot`, and acts with its rights.
//! The container's settings override the pod's.

use std::io;
use std::os::fd::AsFd;
use std::path::Path;

use rustix::fs::{AtFlags, FileType, chownat, fstat};
use rustix::process::{DumpableBehavior, Gid, Uid, fchdir, getegid, geteuid, set_dumpable_behavior};
use rustix::thread::{set_thread_groups, set_thread_res_gid, set_thread_res_uid};
use serde_json::Value;

use super::walk::{self, IfMissing};
use super::{NodeFiles, namespace_user};
use crate::guard::namespace;

/// A user other than the agent's.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::guard) struct User {
    pub(in crate::guard) uid: u32,
    pub(in crate::guard) gid: u32,
}

impl User {
    /// Runs `work` with this user's access to files, on a thread of its own. The thread's real user stays
    /// root, so the user's processes can neither signal nor trace it.
    pub(super) fn act<T: Send>(self, work: impl FnOnce() -> io::Result<T> + Send) -> io::Result<T> {
        let result = namespace::on_own_thread(|| {
            set_thread_groups(&[])?;
            set_thread_res_gid(None, Gid::from_raw(self.gid), None)?;
            set_thread_res_uid(None, Uid::from_raw(self.uid), None)?;
            work()
        });
        // The change has closed this process's /proc entries (proc_pid(5)), in which the guard reads its mark.
        set_dumpable_behavior(DumpableBehavior::Dumpable)?;
        result
    }

    /// Makes this user the owner of an open file.
    pub(super) fn take(self, file: impl AsFd) -> io::Result<()> {
        Ok(chownat(
            file,
            "",
            Some(Uid::from_raw(self.uid)),
            Some(Gid::from_raw(self.gid)),
            AtFlags::EMPTY_PATH,
        )?)
    }

    /// Makes this user the owner of `output` if it is a pipe. Opening /dev/stdout checks the pipe's owner.
    pub(in crate::guard) fn take_pipe(self, output: impl AsFd) -> io::Result<()> {
        let is_pipe = FileType::from_raw_mode(fstat(&output)?.st_mode) == FileType::Fifo;
        if is_pipe { self.take(output) } else { Ok(()) }
    }
}

/// The user of a container, and the trust that its manifest gets.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum RunAs {
    Agent,
    /// The user that the manifest names. It could have named the agent's as well.
    Named(User),
    /// The user of a namespace that is held to `baseline`. The manifest gets no right that this user lacks.
    Confined(User),
}

impl RunAs {
    /// Returns the user to switch to, or `None` if the container runs as the agent's user.
    pub(super) fn user(self) -> Option<User> {
        match self {
            Self::Agent => None,
            Self::Named(user) | Self::Confined(user) => Some(user),
        }
    }

    /// Returns the user's home folder, or `/` if it has none, as in a container of runc.
    pub(super) fn home(self) -> String {
        let uid = self.user().map_or_else(|| geteuid().as_raw(), |user| user.uid);
        home_in(&passwd(), uid).unwrap_or("/").to_owned()
    }

    /// Runs `work`, which opens or makes a path of the manifest, with the rights of the manifest's author.
    pub(super) fn set_up<T: Send>(self, work: impl FnOnce() -> io::Result<T> + Send) -> io::Result<T> {
        match self {
            Self::Agent | Self::Named(_) => work(),
            Self::Confined(user) => user.act(work),
        }
    }

    /// Changes this process's working directory with the rights of the container's user.
    pub(super) fn enter(self, folder: &Path) -> io::Result<()> {
        match self {
            Self::Agent => std::env::set_current_dir(folder),
            Self::Named(user) => user.act(|| std::env::set_current_dir(folder)),
            Self::Confined(user) => {
                user.act(|| Ok(fchdir(walk::on_machine(folder, Some(user), IfMissing::Fail)?.fd())?))
            }
        }
    }
}

/// Returns the container's user. The agent confines a workload by naming the user proposed for its namespace.
pub(super) fn resolve(pod: &Value, container: &Value, files: &NodeFiles<'_>) -> Result<RunAs, String> {
    let agent_user = User { uid: geteuid().as_raw(), gid: getegid().as_raw() };
    let namespace = files.namespace;
    let proposed = namespace_user::proposed_user(namespace);
    // The pod's user counts too, because earlier agents leave an init container its own.
    if [container, pod].iter().all(|spec| spec["securityContext"]["runAsUser"] != proposed) {
        return Ok(choose(pod, container, agent_user, passwd)?.map_or(RunAs::Agent, RunAs::Named));
    }
    if agent_user.uid != 0 {
        return Err(format!(
            "the fleet's rules give namespace {namespace} a user of its own: this node's agent is not root"
        ));
    }
    let uid = namespace_user::assign(files.folder, namespace)
        .map_err(|error| format!("namespace {namespace} gets no user on this node: {error}"))?;
    Ok(RunAs::Confined(User { uid, gid: uid }))
}

/// Returns a field of the container's security context, or else of the pod's.
pub(super) fn field<'a>(pod: &'a Value, container: &'a Value, key: &str) -> Option<&'a Value> {
    [container, pod].into_iter().map(|spec| &spec["securityContext"][key]).find(|value| !value.is_null())
}

fn choose(
    pod: &Value,
    container: &Value,
    agent_user: User,
    passwd: impl FnOnce() -> String,
) -> Result<Option<User>, String> {
    let field = |key: &str| field(pod, container, key);
    let id = |key: &str| {
        // The largest id means «no change» to setresuid(2).
        let read =
            |value: &Value| value.as_u64().and_then(|id| u32::try_from(id).ok()).filter(|id| *id != u32::MAX);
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

fn passwd() -> String {
    std::fs::read_to_string("/etc/passwd").unwrap_or_default()
}

/// Returns a user's home folder (passwd(5): name, password, user, group, comment, home).
fn home_in(passwd: &str, uid: u32) -> Option<&str> {
    passwd.lines().find_map(|line| {
        let mut columns = line.split(':');
        let is_own = columns.nth(2)?.parse::<u32>() == Ok(uid);
        columns.nth(2).filter(|home| is_own && !home.is_empty())
    })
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
    fn home_is_that_of_the_users_line() {
        let passwd = "root:x:0:0::/root:/bin/sh\nweb:x:33:0:Web:/var/www:\nnone:x:34:34:::\n";
        let homes = [0, 33, 34, 35].map(|uid| home_in(passwd, uid));
        assert_eq!(homes, [Some("/root"), Some("/var/www"), None, None]);
    }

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
