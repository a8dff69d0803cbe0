//! The connector on trees in folders that are laid out as the kernel's.

use std::path::PathBuf;

use tokio::sync::mpsc;

use super::*;
use crate::mdm::sources::samples::states;

const CONTROLLER: &str = "devices/pci0000:00/0000:00:14.0";

struct Tree(tempfile::TempDir);

impl Tree {
    /// Returns a tree with a USB controller whose first bus has this number.
    fn new(bus: u32) -> Self {
        let tree = Self(tempfile::tempdir().unwrap());
        tree.add("bus/pci/devices", CONTROLLER, "vendor=0x8086 device=0xA36D class=0x0c0330");
        let hub = "idVendor=1d6b idProduct=0002 serial=0000:00:14.0";
        tree.add("bus/usb/devices", &format!("{CONTROLLER}/usb{bus}"), hub);
        tree
    }

    fn root(&self) -> PathBuf {
        SourceFolders::under(self.0.path()).sysfs
    }

    fn write(&self, folder: &str, attributes: &str) {
        let folder = self.root().join(folder);
        std::fs::create_dir_all(&folder).unwrap();
        for (name, value) in attributes.split(' ').filter_map(|pair| pair.split_once('=')) {
            std::fs::write(folder.join(name), format!("{value}\n")).unwrap();
        }
    }

    fn add(&self, list: &str, folder: &str, attributes: &str) {
        self.write(folder, attributes);
        self.write(list, "");
        let link = self.root().join(list).join(Path::new(folder).file_name().unwrap());
        let up = "../".repeat(list.split('/').count());
        std::os::unix::fs::symlink(format!("{up}{folder}"), link).unwrap();
    }

    /// Adds a USB device such as `1-2` with interfaces of these classes, and returns its folder.
    fn plug(&self, name: &str, attributes: &str, classes: &[&str]) -> String {
        let bus = name.split('-').next().unwrap();
        let folder = format!("{CONTROLLER}/usb{bus}/{name}");
        self.add("bus/usb/devices", &folder, &format!("bDeviceClass=00 busnum={bus} devnum=7 {attributes}"));
        for (number, class) in classes.iter().enumerate() {
            let attributes =
                format!("bInterfaceNumber=0{number} bInterfaceClass={class} bInterfaceSubClass=01");
            self.add("bus/usb/devices", &format!("{folder}/{name}:1.{number}"), &attributes);
        }
        folder
    }

    fn unplug(&self, folder: &str) {
        std::fs::remove_dir_all(self.root().join(folder)).unwrap();
    }

    /// Returns the sources as `ID DEVICE`.
    fn found(&self, identities: &mut Identities, subsystem: Subsystem) -> Vec<String> {
        let sources =
            identities.sources(scan::devices(&self.root(), subsystem, &FileWatch::default()).unwrap());
        sources.iter().map(|source| format!("{} {}", source.id, source.device)).collect()
    }

    fn all(&self, subsystem: Subsystem) -> Vec<String> {
        self.found(&mut identities(rule(subsystem)), subsystem)
    }
}

fn rule(subsystem: Subsystem) -> Sysfs {
    Sysfs { subsystem, vendor: None, product: None, class: None }
}

fn identities(rule: Sysfs) -> Identities {
    Identities::new(rule, "c/n".to_owned(), "/dev".into())
}

#[test]
fn devices_match_by_vendor_product_and_the_class_of_an_interface() {
    let tree = Tree::new(1);
    tree.plug("1-1", "idVendor=046d idProduct=0825 serial=CAM", &["0e", "01"]);
    tree.plug("1-2", "idVendor=046d idProduct=c077 serial=MOUSE uevent=DEVNAME=bus/usb/001/009", &["03"]);
    let matching = |subsystem, vendor: &str, product: Option<&str>, class: Option<&str>| {
        let vendor = Some(vendor.to_owned());
        let rule =
            Sysfs { subsystem, vendor, product: product.map(Into::into), class: class.map(Into::into) };
        tree.found(&mut identities(rule), subsystem)
    };
    assert_eq!(tree.all(Subsystem::Usb), ["CAM /dev/bus/usb/001/007", "MOUSE /dev/bus/usb/001/009"]);
    assert_eq!(matching(Subsystem::Usb, "046d", None, Some("0101")), ["CAM /dev/bus/usb/001/007"]);
    assert_eq!(matching(Subsystem::Usb, "046d", Some("c077"), None), ["MOUSE /dev/bus/usb/001/009"]);
    assert_eq!(matching(Subsystem::Usb, "1234", None, None), [""; 0]);
    assert_eq!(matching(Subsystem::Pci, "8086", Some("a36d"), Some("0c03")), ["c/n/0000:00:14.0 "]);
    assert_eq!(matching(Subsystem::Pci, "8086", None, Some("03")), [""; 0]);
    assert_eq!(tree.all(Subsystem::Video), [""; 0], "a subsystem without a driver has no folder");
}

#[test]
fn each_tty_is_a_source_and_a_camera_is_one() {
    let tree = Tree::new(1);
    let adapter = tree.plug("1-1", "idVendor=0403 idProduct=6010 serial=FT1", &["ff", "ff"]);
    for (tty, interface, port) in [("ttyUSB0", 0, 0), ("ttyUSB1", 0, 1), ("ttyUSB2", 1, 0)] {
        let folder = format!("{adapter}/1-1:1.{interface}/{tty}");
        tree.write(&folder, &format!("port_number={port}"));
        tree.add("class/tty", &format!("{folder}/tty/{tty}"), &format!("uevent=DEVNAME={tty}"));
    }
    let camera = tree.plug("1-2", "idVendor=046d idProduct=0825 serial=CAM", &["0e", "02"]);
    tree.add("class/tty", &format!("{camera}/1-2:1.1/tty/ttyACM0"), "uevent=DEVNAME=../etc/shadow");
    tree.add("class/tty", "devices/virtual/tty/tty0", "");
    tree.add("class/tty", "devices/pnp0/00:00/tty/ttyS0", "type=4 line=0");
    tree.add("class/tty", "devices/platform/serial8250/tty/ttyS1", "type=0 line=1");
    for (node, index) in [("video2", 0), ("video3", 1), ("v4l-subdev0", 0)] {
        tree.add(
            "class/video4linux",
            &format!("{camera}/1-2:1.0/video4linux/{node}"),
            &format!("index={index}"),
        );
    }
    let ttys = [
        "CAM-if01 /dev/ttyACM0",
        "c/n/00:00 /dev/ttyS0",
        "FT1 /dev/ttyUSB0",
        "FT1-port1 /dev/ttyUSB1",
        "FT1-if01 /dev/ttyUSB2",
    ];
    assert_eq!(tree.all(Subsystem::Serial), ttys);
    assert_eq!(tree.all(Subsystem::Video), ["CAM /dev/video2"]);
}

#[test]
fn device_without_a_serial_number_of_its_own_keeps_its_id_when_buses_are_renumbered() {
    for bus in [1, 3] {
        let tree = Tree::new(bus);
        tree.plug(&format!("{bus}-1"), "idVendor=1a86", &[]);
        tree.plug(&format!("{bus}-2.4"), "idVendor=10c4 serial=0001", &[]);
        let file = format!("/dev/bus/usb/00{bus}/007");
        let expected = ["1", "2.4"].map(|port| format!("c/n/0000:00:14.0-usb0-{port} {file}"));
        assert_eq!(tree.all(Subsystem::Usb), expected);
    }
}

#[test]
fn twins_with_one_serial_number_are_two_sources_and_one_keeps_its_id_without_the_other() {
    let tree = Tree::new(1);
    let mut identities = identities(rule(Subsystem::Usb));
    let first = tree.plug("1-1", "idVendor=0403 serial=TWIN", &[]);
    tree.plug("1-2", "idVendor=0403 serial=TWIN", &[]);
    let both = tree.found(&mut identities, Subsystem::Usb);
    assert_eq!(both, [1, 2].map(|port| format!("c/n/0000:00:14.0-usb0-{port} /dev/bus/usb/001/007")));
    tree.unplug(&first);
    assert_eq!(tree.found(&mut identities, Subsystem::Usb), both[1..]);
}

#[tokio::test]
async fn change_of_a_tree_is_noticed_without_a_timer_and_a_missing_root_is_unknown() {
    let tree = Tree(tempfile::tempdir().unwrap());
    let folders = SourceFolders::under(tree.0.path());
    let (sender, mut reports) = mpsc::unbounded_channel();
    let reporter = Reporter::new(move |report| drop(sender.send(report)));
    let story = async {
        assert_eq!(reports.recv().await.unwrap().watch(), WatchState::Blind);
        // More changes than slow scans could find within the test's deadline.
        for serial in ["A", "B", "C"] {
            let folder = tree.plug("1-1", &format!("idVendor=046d serial={serial}"), &[]);
            while states(&reports.recv().await.unwrap()) != format!("{serial}:Fresh") {}
            tree.unplug(&folder);
            while !reports.recv().await.unwrap().sources.is_empty() {}
            std::fs::remove_file(tree.root().join("bus/usb/devices/1-1")).unwrap();
        }
    };
    tokio::select! {
        end = watch(rule(Subsystem::Usb), "c/n".to_owned(), &folders, &reporter) => panic!("{end:?}"),
        end = tokio::time::timeout(3 * SLOW_SCAN.to_duration(), story) => end.unwrap(),
    }
}

#[tokio::test]
async fn sysfs_of_this_machine_is_read() {
    let root = Path::new("/sys");
    assert!(is_of_kernel(root) && !is_of_kernel(Path::new("/proc")));
    Uevents::open("usb").unwrap();
    for subsystem in [Subsystem::Usb, Subsystem::Serial, Subsystem::Video] {
        scan::devices(root, subsystem, &FileWatch::default()).unwrap();
    }
    let listed = std::fs::read_dir("/sys/bus/pci/devices").map_or(0, Iterator::count);
    assert_eq!(scan::devices(root, Subsystem::Pci, &FileWatch::default()).unwrap().len(), listed);
}
