//! Reads the CPU's RAPL energy counters through the kernel's powercap interface (Intel and AMD). Each
//! counter, or register, has a folder called a zone, such as `intel-rapl:0`. Its domain, such as `package-0`,
//! names what it measures.

use std::io::Read as _;
use std::path::{Path, PathBuf};

use codeco_actors::mdm::energy::{CounterKind, Zone};
use codeco_protocol::units::MicroJoules;

/// Default location of the powercap interface.
pub(super) const FOLDER: &str = "/sys/class/powercap";
/// Maximum number of zones scanned.
const ZONES_MAX: usize = 256;

/// The counters to read, chosen so that no energy is counted twice.
#[derive(Debug)]
pub(super) struct Registers(Vec<Register>);

#[derive(Debug)]
struct Register {
    name: String,
    energy_file: PathBuf,
    // The value at which the counter wraps.
    max_range: Option<MicroJoules>,
}

impl Registers {
    /// Opens the counters below `folder`. Fails if there are none or they are not readable.
    pub(super) fn open(folder: &Path) -> Result<Self, String> {
        let entries = std::fs::read_dir(folder).map_err(|e| format!("{}: {e}", folder.display()))?;
        let mut found = Vec::new();
        for entry in entries.take(ZONES_MAX).filter_map(Result::ok) {
            let zone = entry.file_name().to_string_lossy().into_owned();
            // The same counters appear a second time as intel-rapl-mmio.
            if !zone.starts_with("intel-rapl:") {
                continue;
            }
            let Some(domain) = read_short(&entry.path().join("name")) else { continue };
            let register = Register {
                name: format!("{domain} {zone}"),
                energy_file: entry.path().join("energy_uj"),
                max_range: max_energy_range(folder, &zone),
            };
            found.push((domain, register));
        }
        let has_psys = found.iter().any(|(domain, _)| domain == "psys");
        // `core` and `uncore` are part of `package`, which is part of `psys`, the whole platform. Only the
        // outermost domains are counted.
        let is_counted = |domain: &str| {
            if has_psys { domain == "psys" } else { domain.starts_with("package") || domain == "dram" }
        };
        let mut registers: Vec<Register> = found
            .into_iter()
            .filter(|(domain, _)| is_counted(domain))
            .map(|(_, register)| register)
            .collect();
        registers.sort_by(|a, b| a.name.cmp(&b.name));
        if registers.is_empty() {
            return Err(format!("{}: no intel-rapl zone", folder.display()));
        }
        let registers = Self(registers);
        // Read once, to fail early if the counters are not readable.
        registers.read()?;
        Ok(registers)
    }

    pub(super) fn read(&self) -> Result<Vec<Zone>, String> {
        let read = |register: &Register| {
            let failed = |why: &dyn std::fmt::Display| format!("{}: {why}", register.energy_file.display());
            let mut contents = String::new();
            let file = std::fs::File::open(&register.energy_file).map_err(|e| failed(&e))?;
            file.take(64).read_to_string(&mut contents).map_err(|e| failed(&e))?;
            let value = contents.trim().parse().map_err(|_| failed(&"expected microjoules"))?;
            Ok(Zone {
                name: register.name.clone(),
                value: MicroJoules(value),
                kind: CounterKind::Register(register.max_range),
            })
        };
        self.0.iter().map(read).collect()
    }
}

/// Returns the value at which a zone's counter wraps, if the kernel reports it. `zone` is validated because
/// it may come from outside.
pub(super) fn max_energy_range(folder: &Path, zone: &str) -> Option<MicroJoules> {
    let is_valid = zone.starts_with("intel-rapl:")
        && zone.chars().all(|c| c.is_ascii_alphanumeric() || "-:".contains(c));
    let value = is_valid.then(|| read_short(&folder.join(zone).join("max_energy_range_uj"))).flatten()?;
    value.parse().ok().map(MicroJoules)
}

/// Reads the first 64 bytes of a file, trimmed.
fn read_short(path: &Path) -> Option<String> {
    let mut text = String::new();
    std::fs::File::open(path).ok()?.take(64).read_to_string(&mut text).ok()?;
    Some(text.trim().to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn write_zone(folder: &Path, zone: &str, name: &str, count: &str) {
        let zone = folder.join(zone);
        std::fs::create_dir_all(&zone).unwrap();
        std::fs::write(zone.join("name"), format!("{name}\n")).unwrap();
        std::fs::write(zone.join("energy_uj"), count).unwrap();
        std::fs::write(zone.join("max_energy_range_uj"), "262143328850\n").unwrap();
    }

    #[test]
    fn rapl_zones_are_read_without_double_counting() {
        let folder = tempfile::tempdir().unwrap();
        let folder = folder.path();
        assert!(Registers::open(folder).unwrap_err().contains("no intel-rapl zone"));
        write_zone(folder, "intel-rapl:0", "package-0", "100\n");
        write_zone(folder, "intel-rapl:0:0", "core", "60\n");
        write_zone(folder, "intel-rapl:0:1", "dram", "7\n");
        write_zone(folder, "intel-rapl-mmio:0", "package-0", "100\n");
        write_zone(folder, "intel-rapl:1", "package-1", "200\n");
        let registers = Registers::open(folder).unwrap();
        let readings = |registers: &Registers| -> Vec<u64> {
            registers.read().unwrap().iter().map(|zone| zone.value.0).collect()
        };
        // `dram`, `package-0` and `package-1`, sorted by name. `core` and the `mmio` duplicate are left out.
        assert_eq!(readings(&registers), [7, 100, 200]);
        assert_eq!(
            registers.read().unwrap()[1].kind,
            CounterKind::Register(Some(MicroJoules(262_143_328_850)))
        );
        write_zone(folder, "intel-rapl:2", "psys", "400\n");
        assert_eq!(readings(&Registers::open(folder).unwrap()), [400]);
        std::fs::write(folder.join("intel-rapl:0/energy_uj"), "much").unwrap();
        assert!(registers.read().unwrap_err().contains("expected microjoules"));
        // A zone name that attempts path traversal is refused.
        assert_eq!(max_energy_range(folder, "../../etc"), None, "a name from elsewhere reads nothing else");
    }
}
