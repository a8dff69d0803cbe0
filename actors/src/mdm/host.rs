//! Derives host facts from the text that the kernel provides.

use codeco_protocol::units::Bytes;

/// Maximum length of a fact's value, in characters.
const VALUE_MAX: usize = 200;

/// Raw data read from the host. A file that could not be read is `None`, and yields no facts.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Readings {
    /// `/etc/os-release` (os-release(5)).
    pub os_release: Option<String>,
    /// `/proc/cpuinfo`.
    pub cpuinfo: Option<String>,
    /// `/proc/sys/kernel/random/boot_id`.
    pub boot_id: Option<String>,
    /// `/sys/class/dmi/id/sys_vendor` and `product_name`.
    pub machine: Option<String>,
    /// Name of the container engine this process runs in, if it does.
    pub container: Option<&'static str>,
    /// Kernel release and machine architecture (uname(2)).
    pub kernel: (String, String),
    /// Number of CPUs.
    pub cores: usize,
    /// Total memory.
    pub memory: Bytes,
    /// Total and free size of the file system that holds the state directory.
    pub disk: Option<(Bytes, Bytes)>,
    /// Free share of that file system as it is to be published, in percent.
    pub disk_free_percent: Option<u64>,
}

/// Returns facts by name, in a stable order. Unknown facts are omitted rather than empty.
#[must_use]
pub fn facts(readings: &Readings) -> Vec<(String, String)> {
    let mut facts = Vec::new();
    let mut add = |name: &str, value: Option<String>| {
        let value = value.map(|value| tidy(&value)).filter(|value| !value.is_empty());
        facts.extend(value.map(|value| (name.to_owned(), value)));
    };
    add("architecture", Some(readings.kernel.1.clone()));
    add("boot-id", readings.boot_id.clone());
    add("cores", Some(readings.cores.to_string()));
    add("cpu", readings.cpuinfo.as_deref().and_then(cpu_model));
    add("disk", readings.disk.map(|(total, _)| total.to_string()));
    add("disk-free", readings.disk_free_percent.map(|percent| format!("{percent}%")));
    add("kernel", Some(readings.kernel.0.clone()));
    add("machine", readings.machine.clone());
    add("memory", Some(readings.memory.to_string()));
    add("os", readings.os_release.as_deref().and_then(os_name));
    add("virtualisation", readings.cpuinfo.as_deref().map(|cpu| virtualisation(cpu, readings)));
    facts
}

/// Reduces a value to one line of printable text of bounded length.
fn tidy(value: &str) -> String {
    let one_line = value.split_whitespace().collect::<Vec<_>>().join(" ");
    one_line.chars().filter(|c| !c.is_control()).take(VALUE_MAX).collect()
}

fn os_name(os_release: &str) -> Option<String> {
    let value = |key: &str| {
        let line = os_release.lines().find_map(|line| line.trim().strip_prefix(key)?.strip_prefix('='))?;
        Some(line.trim().trim_matches(['"', '\'']).to_owned())
    };
    value("PRETTY_NAME").or_else(|| value("ID"))
}

fn cpu_field<'a>(cpuinfo: &'a str, name: &str) -> Option<&'a str> {
    cpuinfo.lines().find_map(|line| {
        let (key, value) = line.split_once(':')?;
        (key.trim() == name).then(|| value.trim())
    })
}

/// The field is `model name` on x86 and `Model` on many ARM boards.
fn cpu_model(cpuinfo: &str) -> Option<String> {
    cpu_field(cpuinfo, "model name").or_else(|| cpu_field(cpuinfo, "Model")).map(ToOwned::to_owned)
}

/// Describes the virtualisation. x86 guests detect a hypervisor by a CPU flag.
fn virtualisation(cpuinfo: &str, readings: &Readings) -> String {
    let is_guest = cpu_field(cpuinfo, "flags").is_some_and(|f| f.split(' ').any(|flag| flag == "hypervisor"));
    let machine = if is_guest { "vm" } else { "none seen" };
    match readings.container {
        Some(engine) if is_guest => format!("{engine} in a {machine}"),
        Some(engine) => engine.to_owned(),
        None => machine.to_owned(),
    }
}

/// Returns the free share of `disk` (total and free size) in percent. Keeps the last published value until it
/// is off by five or more, so that the fact rarely changes and does not flap at a boundary.
#[must_use]
pub(crate) fn free_percent(disk: Option<(Bytes, Bytes)>, published: Option<u64>) -> Option<u64> {
    let (total, free) = disk?;
    let current = free.0.saturating_mul(100).checked_div(total.0)?.min(100);
    Some(published.filter(|previous| previous.abs_diff(current) < 5).unwrap_or(current))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn readings() -> Readings {
        Readings {
            os_release: Some("ID=debian\nPRETTY_NAME=\"Debian GNU/Linux 13 (trixie)\"\n".into()),
            cpuinfo: Some(
                "processor\t: 0\nmodel name\t: Some  CPU @ 2\nflags\t\t: fpu hypervisor sse\n".into(),
            ),
            boot_id: Some("6f0e\n".into()),
            machine: None,
            container: None,
            kernel: ("6.12.1".into(), "x86_64".into()),
            cores: 4,
            memory: Bytes(8 << 30),
            disk: Some((Bytes(1_000), Bytes(499))),
            disk_free_percent: Some(49),
        }
    }

    fn value_of<'a>(facts: &'a [(String, String)], name: &str) -> Option<&'a str> {
        facts.iter().find(|(fact_name, _)| fact_name == name).map(|(_, value)| value.as_str())
    }

    #[test]
    fn host_facts_come_from_the_kernel_readings() {
        let facts = facts(&readings());
        for (name, value) in [
            ("os", "Debian GNU/Linux 13 (trixie)"),
            ("cpu", "Some CPU @ 2"),
            ("boot-id", "6f0e"),
            ("virtualisation", "vm"),
            ("memory", "8Gi"),
            ("disk-free", "49%"),
            ("architecture", "x86_64"),
        ] {
            assert_eq!(value_of(&facts, name), Some(value), "{name}");
        }
        assert_eq!(value_of(&facts, "machine"), None, "what is not known is not there");
    }

    #[test]
    fn host_with_missing_or_absurd_readings_yields_bounded_facts() {
        let nothing = facts(&Readings { kernel: ("k".into(), "m".into()), ..Readings::default() });
        assert!(
            value_of(&nothing, "os").is_none() && value_of(&nothing, "virtualisation").is_none(),
            "{nothing:?}"
        );
        let nonsense = Readings {
            os_release: Some(format!("PRETTY_NAME={}\u{1b}[31m", "x".repeat(100_000))),
            disk_free_percent: free_percent(Some((Bytes(0), Bytes(1))), None),
            ..readings()
        };
        let facts = facts(&nonsense);
        assert_eq!(value_of(&facts, "os").map(str::len), Some(VALUE_MAX));
        assert_eq!(value_of(&facts, "disk-free"), None);
    }

    #[test]
    fn free_disk_share_changes_only_by_five_or_more() {
        // The first argument is the free bytes of 1,000, the second the last published percentage.
        let told = |free, told| free_percent(Some((Bytes(1_000), Bytes(free))), told);
        assert_eq!(told(495, None), Some(49));
        assert_eq!((told(500, Some(49)), told(455, Some(49))), (Some(49), Some(49)));
        assert_eq!(told(440, Some(49)), Some(44));
        assert_eq!(free_percent(None, Some(49)), None, "unknown is not what it was");
    }

    #[test]
    fn container_in_a_virtual_machine_is_reported_as_both() {
        let both = Readings { container: Some("docker"), ..readings() };
        assert_eq!(value_of(&facts(&both), "virtualisation"), Some("docker in a vm"));
    }
}
