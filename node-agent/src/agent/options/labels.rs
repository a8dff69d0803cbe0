//! The labels in the options. Those of the configuration file may change while the agent runs.

use std::path::Path;

use codeco_actors::mdm::Labels;
use codeco_actors::mdm::features::{ConfiguredLabels, LabelFile};
use codeco_fabric::process::{ConfigError, load_file};
use codeco_protocol::api::{GROUP_LABEL, WINDOW_LABEL, cluster_label_slip};

use super::AgentOptions;
use super::values::labels;

pub(super) fn configured(options: &AgentOptions) -> Result<ConfiguredLabels, ConfigError> {
    let path = options.label_file.as_ref().and_then(|path| std::path::absolute(path).ok());
    // A pipe, as from a shell's `<(…)`, can be read only once.
    let file = path.filter(|path| path.is_file()).map(|path| LabelFile { path, read });
    Ok(ConfiguredLabels { labels: labels("label", &options.labels)?.into_iter().collect(), file })
}

/// Returns warnings about labels that were probably meant to steer the cluster's rollouts.
pub(super) fn slips(options: &AgentOptions) -> Vec<String> {
    let of_cluster = labels("cluster-label", &options.cluster_labels).unwrap_or_default();
    let misspelt = of_cluster.iter().filter_map(|(key, value)| cluster_label_slip(key, value));
    let of_node = labels("label", &options.labels).unwrap_or_default();
    let misplaced = of_node.iter().filter(|(key, _)| key == WINDOW_LABEL || key == GROUP_LABEL);
    let misplaced =
        misplaced.map(|(key, _)| format!("label: {key} counts only for a cluster; use cluster-label"));
    misspelt.map(|slip| format!("cluster-label: {slip}")).chain(misplaced).collect()
}

fn read(path: &Path) -> Result<Labels, String> {
    // The lines after the first quote the file, which may hold the join token.
    let first_line = |error: ConfigError| error.to_string().lines().next().unwrap_or_default().to_owned();
    let options: AgentOptions = load_file(path).map_err(first_line)?;
    let pairs = labels("label", &options.labels).map_err(|error| format!("{}: {error}", path.display()))?;
    Ok(pairs.into_iter().collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn file_is_read_again_unless_a_flag_overrides_it_and_its_errors_quote_no_token() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let label_file = |labels: Vec<String>| {
            let options = AgentOptions { config: Some(file.path().to_owned()), labels, ..Default::default() };
            options.layered().unwrap().resolve().unwrap().configured_labels.file
        };
        assert!(label_file(vec!["a=b".to_owned()]).is_none());
        let LabelFile { path, read } = label_file(Vec::new()).unwrap();
        std::fs::write(&path, "labels = ['zone=north']").unwrap();
        assert_eq!(read(&path).unwrap()["zone"], "north");
        std::fs::write(&path, "name = 'n'\njoin = hunter2").unwrap();
        let error = read(&path).unwrap_err();
        assert!(error.contains("line 2") && !error.contains("hunter2"), "{error}");
    }

    #[test]
    fn misspelt_or_misplaced_window_is_warned_of() {
        let warnings = |key: &str, label: &str| {
            let options: AgentOptions = toml::from_str(&format!("{key} = ['{label}=01:00-03:00']")).unwrap();
            options.resolve().unwrap().warnings.concat()
        };
        let misspelt = warnings("cluster-labels", &format!("{WINDOW_LABEL}s"));
        assert!(misspelt.ends_with(&format!("did you mean {WINDOW_LABEL}?")), "{misspelt}");
        assert!(warnings("labels", WINDOW_LABEL).ends_with("use cluster-label"));
        assert_eq!(warnings("cluster-labels", WINDOW_LABEL), "");
    }
}
