//! The devices that match a class, and their ids.
//!
//! An id must be the same after a reboot and at another node, so it is the serial number. A device without one
//! of its own is known by its node and port. The name of its device file is never part of it.

#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use codeco_protocol::sources::{Source, SourceState, Sysfs};

/// Serial numbers that chips have from their factory, and so many devices share.
const STOCK_SERIALS: [&str; 5] = ["0001", "SN0001", "0123456789", "0123456789ABCDEF", "200901010001"];
/// Maximum number of shared serial numbers that are remembered.
const SHARED_MAX: usize = 256;

/// A piece of hardware. Codes are hexadecimal, in lower case.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Hardware {
    pub(super) vendor: Option<String>,
    pub(super) product: Option<String>,
    /// Its class code, and those of its interfaces.
    pub(super) classes: Vec<String>,
    pub(super) serial: Option<String>,
    /// The name that it gives itself.
    pub(super) name: Option<String>,
    /// Its place in the node.
    pub(super) port: String,
}

/// An entry of a subsystem.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Device {
    pub(super) hardware: Hardware,
    /// The end of its id, which tells it from the other entries of its hardware, such as `-if01`.
    pub(super) parts: String,
    /// Its device file, relative to the folder of devices.
    pub(super) file: Option<String>,
}

#[derive(Debug)]
pub(super) struct Identities {
    rule: Sysfs,
    node: String,
    dev_root: PathBuf,
    /// The serial numbers that were seen at two ports at once. Otherwise an id would change with each twin's plug.
    shared: BTreeSet<String>,
}

impl Identities {
    pub(super) fn new(rule: Sysfs, node: String, dev_root: PathBuf) -> Self {
        Self { rule, node, dev_root, shared: BTreeSet::new() }
    }

    /// Returns the matching devices as sources, each with an id of its own.
    pub(super) fn sources(&mut self, mut devices: Vec<Device>) -> Vec<Source> {
        devices.retain(|device| self.matches(&device.hardware));
        if self.shared.len() > SHARED_MAX {
            self.shared.clear();
        }
        let mut ports = BTreeMap::new();
        for Device { hardware, .. } in &devices {
            if let Some(serial) = &hardware.serial
                && ports.insert(serial, &hardware.port).is_some_and(|other| *other != hardware.port)
            {
                self.shared.insert(serial.clone());
            }
        }
        let mut counts: BTreeMap<String, usize> = BTreeMap::new();
        let mut sources = Vec::new();
        for device in devices {
            let mut source = self.source(device);
            let count = counts.entry(source.id.clone()).or_default();
            *count += 1;
            // Some drivers give no way to tell their nodes apart.
            if *count > 1 {
                source.id = format!("{}-{count}", source.id);
            }
            sources.push(source);
        }
        sources
    }

    fn matches(&self, hardware: &Hardware) -> bool {
        let Sysfs { vendor, product, class, .. } = &self.rule;
        let is_met = |wanted: &Option<String>, code: &Option<String>| {
            let digits = |code: &str| code.trim_start_matches('0').to_owned();
            wanted.is_none() || wanted.as_deref().map(digits) == code.as_deref().map(digits)
        };
        is_met(vendor, &hardware.vendor)
            && is_met(product, &hardware.product)
            && class.as_ref().is_none_or(|class| hardware.classes.iter().any(|code| code.starts_with(class)))
    }

    fn source(&self, Device { hardware, parts, file }: Device) -> Source {
        let is_unique = |serial: &&String| {
            !(self.shared.contains(*serial)
                || STOCK_SERIALS.contains(&serial.as_str())
                || serial.chars().all(|c| c == '0'))
        };
        let id = match hardware.serial.as_ref().filter(is_unique) {
            Some(serial) => format!("{serial}{parts}"),
            None => format!("{}/{}{parts}", self.node, hardware.port),
        };
        let attributes = [
            ("vendor", hardware.vendor),
            ("product", hardware.product),
            ("serial", hardware.serial),
            ("name", hardware.name),
            ("port", Some(hardware.port)),
        ];
        Source {
            id,
            state: SourceState::Fresh.into(),
            attributes: attributes
                .into_iter()
                .filter_map(|(name, value)| Some((name.to_owned(), value?)))
                .collect(),
            device: file.map_or_default(|file| self.dev_root.join(file).to_string_lossy().into_owned()),
            ..Source::default()
        }
    }
}
