//! The entries that Linux makes for a USB device, as files in a folder (Documentation/ABI/stable/sysfs-bus-usb, and
//! Documentation/admin-guide/sysfs-rules.rst for the links).

use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::{fs, io};

use codeco_protocol::sources::{Subsystem, Sysfs};

/// The folders that a kernel has without any device, below the root of sysfs.
pub(super) const EMPTY_TREE: [&str; 5] =
    ["devices/usb1", "bus/usb/devices", "bus/pci/devices", "class/tty", "class/video4linux"];

/// The id that pid.codes keeps for tests, for a class that matches any.
const ANY_VENDOR: &str = "1209";
const ANY_PRODUCT: &str = "0010";

/// A device that has been plugged in.
pub(super) struct Plugged {
    /// Its device file, which is a plain file.
    pub(super) device: PathBuf,
    /// All that was made for it, in the order of removal.
    pub(super) paths: Vec<PathBuf>,
}

/// Makes a device that `wanted` matches, with the serial number `id`. `number` is new for the node, so the device
/// gets a new path each time.
pub(super) fn plug(sys: &Path, dev: &Path, wanted: &Sysfs, id: &str, number: u32) -> io::Result<Plugged> {
    // The class of the interface, and the folder and name of its driver's device.
    let (code, driver) = match wanted.subsystem {
        Subsystem::Usb => ("ff", None),
        Subsystem::Video => ("0e", Some(("video4linux", format!("video{number}")))),
        Subsystem::Serial => ("02", Some(("tty", format!("ttyACM{number}")))),
        Subsystem::Pci => return Err(io::Error::other("a PCI device cannot be plugged in")),
    };
    // Two digits each for class, subclass and protocol.
    let code = format!("{:0<6}", wanted.class.as_deref().unwrap_or(code));
    let part = |index: usize| code.get(2 * index..2 * index + 2).unwrap_or("00");
    let port = format!("1-{}", number + 1);
    let address = (number + 2).to_string();
    let folder = sys.join("devices/usb1").join(&port);
    let interface = folder.join(format!("{port}:1.0"));
    let mut file_name = format!("bus/usb/001/{address:0>3}");
    let event = format!("DEVNAME={file_name}\nDEVTYPE=usb_device");
    let attributes = [
        ("idVendor", wanted.vendor.as_deref().unwrap_or(ANY_VENDOR)),
        ("idProduct", wanted.product.as_deref().unwrap_or(ANY_PRODUCT)),
        ("serial", id),
        ("bDeviceClass", "00"),
        ("busnum", "1"),
        ("devnum", &address),
        ("uevent", &event),
    ];
    write_entry(&folder, &sys.join("bus/usb"), &attributes)?;
    let attributes = [
        ("bInterfaceClass", part(0)),
        ("bInterfaceSubClass", part(1)),
        ("bInterfaceProtocol", part(2)),
        ("bInterfaceNumber", "00"),
        ("uevent", "DEVTYPE=usb_interface"),
    ];
    write_entry(&interface, &sys.join("bus/usb"), &attributes)?;
    let mut links = vec![
        (sys.join("bus/usb/devices").join(format!("{port}:1.0")), interface.clone()),
        (sys.join("bus/usb/devices").join(&port), folder.clone()),
    ];
    if let Some((kind, name)) = driver {
        let (class, entry) = (sys.join("class").join(kind), interface.join(kind).join(&name));
        write_entry(&entry, &class, &[("index", "0"), ("uevent", &format!("DEVNAME={name}"))])?;
        symlink(&interface, entry.join("device"))?;
        links.push((class.join(&name), entry));
        file_name = name;
    }
    let device = dev.join(file_name);
    fs::create_dir_all(device.parent().unwrap_or(dev))?;
    fs::write(&device, "")?;
    // A scan finds the device by these links, so they come last and go first.
    for (link, target) in &links {
        symlink(target, link)?;
    }
    let paths = links.into_iter().rev().map(|(link, _)| link).chain([device.clone(), folder]).collect();
    Ok(Plugged { device, paths })
}

fn write_entry(folder: &Path, subsystem: &Path, attributes: &[(&str, &str)]) -> io::Result<()> {
    fs::create_dir_all(folder)?;
    symlink(subsystem, folder.join("subsystem"))?;
    attributes.iter().try_for_each(|(name, value)| fs::write(folder.join(name), format!("{value}\n")))
}
