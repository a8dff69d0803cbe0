//! Slips in the keys of the labels that steer rollouts. Any key is a valid label, so a slip would only lose its effect.

use super::rollout::GROUP_LABEL;
use super::suggest::nearest;
use super::window::{WINDOW_LABEL, Window};

/// Returns a warning if a label of a cluster was probably meant as its window or its group.
#[must_use]
pub fn cluster_label_slip(key: &str, value: &str) -> Option<String> {
    let (domain, name) = key.rsplit_once('/').unwrap_or(("", key));
    let is_meant = |label: &&str| {
        label.rsplit_once('/').is_some_and(|(own_domain, own_name)| {
            // Other tools have their own groups and windows, but hardly in this syntax.
            let is_window = *label == WINDOW_LABEL && value.contains(':') && value.parse::<Window>().is_ok();
            nearest(name, &[own_name]).is_some() && (is_window || nearest(domain, &[own_domain]).is_some())
        })
    };
    let meant = [WINDOW_LABEL, GROUP_LABEL].into_iter().find(is_meant).filter(|label| *label != key)?;
    Some(format!("the label {key} has no effect on rollouts; did you mean {meant}?"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn key_near_that_of_the_window_or_the_group_is_warned_of() {
        for (key, value, meant) in [
            ("codeco.he-codeco.eu/windows", "02:00-04:00", Some(WINDOW_LABEL)),
            ("codeco.he-codeco.io/window", "never", Some(WINDOW_LABEL)),
            ("window", "sat 02:00-04:00", Some(WINDOW_LABEL)),
            ("codeco.he-codeco.eu/Group", "canary", Some(GROUP_LABEL)),
            (WINDOW_LABEL, "02:00-04:00", None),
            (GROUP_LABEL, "canary", None),
            ("group", "canary", None),
            ("example.com/window", "north", None),
        ] {
            let warning = cluster_label_slip(key, value);
            assert_eq!(
                warning.as_deref().and_then(|text| text.rsplit(' ').next()?.strip_suffix('?')),
                meant,
                "{key}"
            );
        }
    }
}
