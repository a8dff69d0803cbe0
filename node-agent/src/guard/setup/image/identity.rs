//! The user and groups of a container, from its security contexts and its image (core/v1 `SecurityContext` and
//! `PodSecurityContext`; `User` in the OCI image spec's config.md).

use serde_json::Value;

use super::super::items;
use super::super::user::field;

/// The largest id that Kubernetes and runc accept.
const ID_MAX: u32 = i32::MAX.unsigned_abs();

/// The texts of an image's /etc/passwd and /etc/group. A missing one is empty.
#[derive(Debug, Default)]
pub(in crate::guard) struct Accounts {
    pub(in crate::guard) passwd: String,
    pub(in crate::guard) group: String,
}

#[derive(Debug, PartialEq, Eq)]
pub(in crate::guard) struct Identity {
    pub(in crate::guard) uid: u32,
    pub(in crate::guard) gid: u32,
    /// All its groups, the first included.
    pub(in crate::guard) groups: Vec<u32>,
    /// The group that gets its volumes.
    pub(in crate::guard) fs_group: Option<u32>,
    pub(in crate::guard) home: String,
}

/// A line of passwd(5).
struct Account<'a> {
    name: &'a str,
    uid: u32,
    gid: u32,
    home: &'a str,
}

/// A line of group(5).
struct Group<'a> {
    name: &'a str,
    gid: u32,
    members: &'a str,
}

impl Accounts {
    fn users(&self) -> impl Iterator<Item = Account<'_>> {
        self.passwd.lines().filter_map(|line| {
            let mut columns = line.split(':');
            let name = columns.next()?;
            let uid = parse_id(columns.nth(1)?)?;
            let gid = parse_id(columns.next()?)?;
            Some(Account { name, uid, gid, home: columns.nth(1).unwrap_or_default() })
        })
    }

    fn groups(&self) -> impl Iterator<Item = Group<'_>> {
        self.group.lines().filter_map(|line| {
            let mut columns = line.split(':');
            let name = columns.next()?;
            let gid = parse_id(columns.nth(1)?)?;
            Some(Group { name, gid, members: columns.next().unwrap_or_default() })
        })
    }
}

fn parse_id(text: &str) -> Option<u32> {
    text.parse().ok().filter(|id| *id <= ID_MAX)
}

fn id_in(key: &str, value: &Value) -> Result<u32, String> {
    let id = value.as_u64().and_then(|id| u32::try_from(id).ok()).filter(|id| *id <= ID_MAX);
    id.ok_or_else(|| format!("securityContext.{key}: found {value}, expected a number up to {ID_MAX}"))
}

/// Returns the container's identity. `image_user` is `USER` or `USER:GROUP`, by names or numbers, or empty.
pub(in crate::guard) fn resolve(
    pod: &Value,
    container: &Value,
    image_user: &str,
    accounts: &Accounts,
) -> Result<Identity, String> {
    let id = |key: &str| field(pod, container, key).map(|value| id_in(key, value)).transpose();
    let unknown =
        |what: &str, name: &str| format!("its image names the {what} {name:.64}, and does not have it");
    let (user, group) = image_user.split_once(':').unwrap_or((image_user, ""));
    let named_uid = id("runAsUser")?;
    let account = match named_uid.or(if user.is_empty() { Some(0) } else { parse_id(user) }) {
        Some(uid) => {
            let known = accounts.users().find(|account| account.uid == uid);
            known.unwrap_or(Account { name: "", uid, gid: 0, home: "" })
        }
        None => accounts.users().find(|account| account.name == user).ok_or_else(|| unknown("user", user))?,
    };
    if account.uid == 0 && field(pod, container, "runAsNonRoot").is_some_and(|value| *value == true) {
        return Err(
            "securityContext.runAsNonRoot: it would run as root; name a user with runAsUser".to_owned()
        );
    }
    let gid = match id("runAsGroup")? {
        Some(gid) => gid,
        None if named_uid.is_some() || group.is_empty() => account.gid,
        None => {
            let by_name = || accounts.groups().find(|known| known.name == group).map(|known| known.gid);
            parse_id(group).or_else(by_name).ok_or_else(|| unknown("group", group))?
        }
    };
    let context = &pod["securityContext"];
    let fs_group = Some(&context["fsGroup"]).filter(|value| !value.is_null());
    let fs_group = fs_group.map(|value| id_in("fsGroup", value)).transpose()?;
    let mut groups = vec![gid];
    let is_member =
        |group: &Group<'_>| group.members.split(',').any(|it| !it.is_empty() && it == account.name);
    groups.extend(accounts.groups().filter(is_member).map(|group| group.gid));
    groups.extend(fs_group);
    for (_, value) in items(context, "supplementalGroups") {
        groups.push(id_in("supplementalGroups", value)?);
    }
    groups.sort_unstable();
    groups.dedup();
    let home = if account.home.is_empty() { "/" } else { account.home };
    Ok(Identity { uid: account.uid, gid, groups, fs_group, home: home.to_owned() })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn identity(context: &Value, image_user: &str) -> Result<String, String> {
        let accounts = Accounts {
            passwd: "root:x:0:0::/root:/bin/sh\nbroken\nweb:x:33:34::/srv:\n".to_owned(),
            group: "root:x:0:\nmail:x:8:db,web\nstaff:x:50:\n".to_owned(),
        };
        let found = resolve(&json!({"securityContext": context}), &json!({}), image_user, &accounts)?;
        Ok(format!("{}:{} {:?} {}", found.uid, found.gid, found.groups, found.home))
    }

    #[test]
    fn image_names_its_user_by_name_or_number() {
        for (user, expected) in [
            ("", "0:0 [0] /root"),
            ("web", "33:34 [8, 34] /srv"),
            ("33:staff", "33:50 [8, 50] /srv"),
            ("7", "7:0 [0] /"),
            ("7:9", "7:9 [9] /"),
        ] {
            assert_eq!(identity(&json!({}), user).as_deref(), Ok(expected));
        }
        assert!(identity(&json!({}), "ghost").unwrap_err().contains("the user ghost"));
        assert!(identity(&json!({}), "web:ghost").unwrap_err().contains("the group ghost"));
    }

    #[test]
    fn manifest_goes_before_the_image() {
        let context = json!({"runAsUser": 5, "fsGroup": 6, "supplementalGroups": [7]});
        assert_eq!(identity(&context, "ghost:staff").as_deref(), Ok("5:0 [0, 6, 7] /"));
        assert_eq!(identity(&json!({"runAsGroup": 9}), "web").as_deref(), Ok("33:9 [8, 9] /srv"));
        assert!(identity(&json!({"runAsNonRoot": true}), "root").unwrap_err().contains("would run as root"));
        assert!(identity(&json!({"runAsUser": u32::MAX}), "").unwrap_err().contains("expected a number"));
    }
}
