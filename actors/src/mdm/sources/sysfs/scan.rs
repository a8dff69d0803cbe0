//! Reads the devices of a subsystem.
//!
//! The lists in `bus/` and `class/` hold links into `devices/`, where a device's folder lies within its parent's.
//! Drivers put folders in between, so a parent is searched among all ancestors (Linux's
//! Documentation/admin-guide/sysfs-rules.rst). The attributes are those of Documentation/ABI: sysfs-bus-usb,
//! sysfs-bus-pci and sysfs-tty.

use std::io::{self, ErrorKind, Read as _};
use std::path::{Path, PathBuf};

use codeco_protocol::sources::Subsystem;
use rustix::io::Errno;

use super::identity::{Device, Hardware};
use crate::mdm::watching::FileWatch;

/// Maximum number of entries of a folder.
const ENTRIES_MAX: usize = 4_096;
/// Longest attribute: a page.
const ATTRIBUTE_BYTES_MAX: u64 = 4_096;
/// Longest text of a device that is kept, in bytes. It leaves room in an id.
const TEXT_MAX: usize = 128;

/// Returns all devices of the subsystem, and has `files` watch each folder that it reads.
///
/// # Errors
/// Any failure is one of the whole, because a device that is left out would count as gone.
pub(super) fn devices(root: &Path, subsystem: Subsystem, files: &FileWatch) -> Result<Vec<Device>, String> {
    let list = root.join(match subsystem {
        Subsystem::Usb => "bus/usb/devices",
        Subsystem::Pci => "bus/pci/devices",
        Subsystem::Serial => "class/tty",
        Subsystem::Video => "class/video4linux",
    });
    files.watch(&list);
    let root = root.canonicalize().map_err(|error| failure(root, &error))?;
    let scan = Scan { root, files };
    let mut devices = Vec::new();
    for entry in entries(&list)? {
        let Some(folder) = scan.follow(&entry)? else { continue };
        let name = name_of(&entry);
        let device = match subsystem {
            Subsystem::Usb => scan.usb_device(&name, &folder)?,
            Subsystem::Pci => pci_hardware(&folder)?.map(|hardware| Device { hardware, ..Device::default() }),
            Subsystem::Serial => scan.tty(&name, &folder)?,
            Subsystem::Video => scan.video(&name, &folder)?,
        };
        // A device that was unplugged meanwhile may have lost its serial number first, and would look like another.
        devices.extend(device.filter(|_| entry.exists()));
    }
    Ok(devices)
}

struct Scan<'a> {
    root: PathBuf,
    files: &'a FileWatch,
}

/// The hardware behind a tty or a video node.
enum Parent {
    /// A USB device, and the number of its interface.
    Usb(Hardware, String),
    Other(Hardware),
    /// The node is virtual.
    None,
}

impl Scan<'_> {
    /// Returns the folder that a link leads to.
    fn follow(&self, link: &Path) -> Result<Option<PathBuf>, String> {
        // The target of a link may be made after it.
        let target =
            std::fs::read_link(link).map_or_else(|_| link.to_owned(), |target| link.with_file_name(target));
        self.files.watch(&target);
        unless_missing(link, link.canonicalize())
    }

    fn usb_device(&self, name: &str, folder: &Path) -> Result<Option<Device>, String> {
        // The list also has interfaces, such as `1-2:1.0`, and the root hubs of the controllers, such as `usb1`.
        if name.contains(':') || bus_number(folder).is_some() {
            return Ok(None);
        }
        let Some(hardware) = self.usb_hardware(folder)? else { return Ok(None) };
        let file = match device_file(folder)? {
            Some(file) => Some(file),
            None => number(folder, "busnum")?
                .zip(number(folder, "devnum")?)
                .map(|(bus, device)| format!("bus/usb/{bus:03}/{device:03}")),
        };
        Ok(Some(Device { hardware, file, ..Device::default() }))
    }

    fn tty(&self, name: &str, folder: &Path) -> Result<Option<Device>, String> {
        // The driver 8250 makes ttys for ports that do not exist; their type is `PORT_UNKNOWN`.
        if number(folder, "type")? == Some(0) {
            return Ok(None);
        }
        let (hardware, mut parts) = match self.parent(folder)? {
            Parent::Usb(hardware, interface) => (hardware, interface),
            Parent::Other(hardware) => (hardware, String::new()),
            Parent::None => return Ok(None),
        };
        // An adapter with several ports on one interface has a folder for each, two levels above its tty.
        let port = folder.ancestors().nth(2).map(|port| number(port, "port_number")).transpose()?.flatten();
        parts += &part("port", port.or(number(folder, "line")?));
        let file = device_file(folder)?.unwrap_or_else(|| name.to_owned());
        Ok(Some(Device { hardware, parts, file: Some(file) }))
    }

    fn video(&self, name: &str, folder: &Path) -> Result<Option<Device>, String> {
        // The class also has sub-devices, radios and teletext.
        if !name.starts_with("video") {
            return Ok(None);
        }
        let index = number(folder, "index")?;
        let (hardware, parts) = match self.parent(folder)? {
            // A USB camera has further nodes, for its metadata. It must count once.
            Parent::Usb(..) if index.is_some_and(|index| index > 0) => return Ok(None),
            Parent::Usb(hardware, interface) => (hardware, interface),
            Parent::Other(hardware) => (hardware, part("index", index)),
            Parent::None => {
                let port = text(folder, "name")?.unwrap_or_else(|| "virtual".to_owned());
                (Hardware { port, ..Hardware::default() }, String::new())
            }
        };
        let file = device_file(folder)?.unwrap_or_else(|| name.to_owned());
        Ok(Some(Device { hardware, parts, file: Some(file) }))
    }

    fn parent(&self, folder: &Path) -> Result<Parent, String> {
        if folder.starts_with(self.root.join("devices/virtual")) {
            return Ok(Parent::None);
        }
        let mut interface = String::new();
        for ancestor in folder.ancestors().skip(1).take_while(|it| it.starts_with(&self.root)) {
            self.files.watch(ancestor);
            if let Some(number) = code(ancestor, "bInterfaceNumber")?.filter(|number| number != "00") {
                interface = format!("-if{number}");
            }
            if let Some(hardware) = self.usb_hardware(ancestor)? {
                return Ok(Parent::Usb(hardware, interface));
            }
            if let Some(hardware) = pci_hardware(ancestor)? {
                return Ok(Parent::Other(hardware));
            }
        }
        // A device of the board, whose folder holds that of the class.
        let port = folder.ancestors().nth(2).map_or_default(name_of);
        Ok(Parent::Other(Hardware { port, ..Hardware::default() }))
    }

    fn usb_hardware(&self, folder: &Path) -> Result<Option<Hardware>, String> {
        let Some(vendor) = code(folder, "idVendor")? else { return Ok(None) };
        let mut classes = vec![class_code(folder, "bDevice")?];
        for interface in entries(folder)?.iter().filter(|entry| name_of(entry).contains(':')) {
            self.files.watch(interface);
            classes.push(class_code(interface, "bInterface")?);
        }
        Ok(Some(Hardware {
            vendor: Some(vendor),
            product: code(folder, "idProduct")?,
            classes,
            serial: text(folder, "serial")?,
            name: text(folder, "product")?,
            port: usb_port(folder)?,
        }))
    }
}

fn pci_hardware(folder: &Path) -> Result<Option<Hardware>, String> {
    let Some(class) = code(folder, "class")? else { return Ok(None) };
    let Some(vendor) = code(folder, "vendor")? else { return Ok(None) };
    let product = code(folder, "device")?;
    let port = name_of(folder);
    Ok(Some(Hardware { vendor: Some(vendor), product, classes: vec![class], port, ..Hardware::default() }))
}

/// Returns the place of a USB device. Its name is `BUS-PORTS`, but buses are numbered in the order in which their
/// controllers start. So the controller, and the rank of the bus among its own, stand for the bus.
fn usb_port(folder: &Path) -> Result<String, String> {
    let name = name_of(folder);
    let bus = folder.ancestors().find_map(|hub| Some((bus_number(hub)?, hub.parent()?)));
    let (Some((bus, controller)), Some((_, ports))) = (bus, name.split_once('-')) else { return Ok(name) };
    let rank =
        entries(controller)?.iter().filter_map(|hub| bus_number(hub)).filter(|other| *other < bus).count();
    Ok(format!("{}-usb{rank}-{ports}", name_of(controller)))
}

/// Returns the number of the bus, if the folder is that of a root hub.
fn bus_number(folder: &Path) -> Option<u32> {
    name_of(folder).strip_prefix("usb")?.parse().ok()
}

/// Returns class, subclass and protocol as one code.
fn class_code(folder: &Path, prefix: &str) -> Result<String, String> {
    let part = |name| Ok(code(folder, &format!("{prefix}{name}"))?.unwrap_or_default());
    ["Class", "SubClass", "Protocol"].into_iter().map(part).collect()
}

/// Returns the part of an id for one of several nodes of a device. The first has none.
fn part(name: &str, number: Option<u32>) -> String {
    number.filter(|number| *number > 0).map_or_default(|number| format!("-{name}{number}"))
}

/// Returns the name of the device file, relative to the folder of devices.
fn device_file(folder: &Path) -> Result<Option<String>, String> {
    let uevent = attribute(folder, "uevent")?.unwrap_or_default();
    let name = uevent.lines().find_map(|line| line.trim().strip_prefix("DEVNAME="));
    Ok(name.filter(|name| name.split('/').all(|part| !matches!(part, "" | "." | ".."))).map(str::to_owned))
}

fn number(folder: &Path, name: &str) -> Result<Option<u32>, String> {
    Ok(text(folder, name)?.and_then(|text| text.parse().ok()))
}

/// Returns a hexadecimal attribute in lower case and without `0x`.
fn code(folder: &Path, name: &str) -> Result<Option<String>, String> {
    Ok(text(folder, name)?.map(|text| text.to_ascii_lowercase().trim_start_matches("0x").to_owned()))
}

/// Returns an attribute as a short line. A device chooses its texts freely.
fn text(folder: &Path, name: &str) -> Result<Option<String>, String> {
    let mut text = attribute(folder, name)?.unwrap_or_default();
    text.retain(|c| !c.is_control());
    text.truncate(text.floor_char_boundary(TEXT_MAX));
    Ok(Some(text.trim().to_owned()).filter(|text| !text.is_empty()))
}

fn attribute(folder: &Path, name: &str) -> Result<Option<String>, String> {
    let path = folder.join(name);
    let mut bytes = Vec::with_capacity(256);
    let read =
        std::fs::File::open(&path).and_then(|file| file.take(ATTRIBUTE_BYTES_MAX).read_to_end(&mut bytes));
    Ok(unless_missing(&path, read)?.map(|_| String::from_utf8_lossy(&bytes).into_owned()))
}

/// Returns the entries in order; none if the folder is missing, as is that of a driver that is not loaded.
fn entries(folder: &Path) -> Result<Vec<PathBuf>, String> {
    let list = |entries: std::fs::ReadDir| -> io::Result<Vec<PathBuf>> {
        entries.take(ENTRIES_MAX + 1).map(|entry| Ok(entry?.path())).collect()
    };
    let mut paths = unless_missing(folder, std::fs::read_dir(folder).and_then(list))?.unwrap_or_default();
    if paths.len() > ENTRIES_MAX {
        return Err(format!("{} has more than {ENTRIES_MAX} entries", folder.display()));
    }
    paths.sort();
    Ok(paths)
}

/// Returns `None` for what is no such file, or belongs to a device that is being unplugged.
fn unless_missing<T>(path: &Path, result: io::Result<T>) -> Result<Option<T>, String> {
    let is_missing = |error: &io::Error| {
        matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory | ErrorKind::IsADirectory)
            || Errno::from_io_error(error) == Some(Errno::NODEV)
    };
    match result {
        Ok(value) => Ok(Some(value)),
        Err(error) if is_missing(&error) => Ok(None),
        Err(error) => Err(failure(path, &error)),
    }
}

fn failure(path: &Path, error: &io::Error) -> String {
    format!("cannot read {}: {error}", path.display())
}

fn name_of(path: &Path) -> String {
    path.file_name().unwrap_or_default().to_string_lossy().into_owned()
}
