//! Sets `CODECO_INIT_SOURCES`, a digest of the sources that a container's init is made of. Two builds of one version
//! may differ, and `cargo run` renews only the program that it runs.

// These are dependencies only for their features: see Cargo.toml.
use regex as _;
use rustix as _;

use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::path::Path;
use std::{fs, io};

const FOLDERS: [&str; 3] = ["src", "../protocol/src", "../platform/fabric/src"];

fn main() -> io::Result<()> {
    let mut digest = DefaultHasher::new();
    for folder in FOLDERS {
        println!("cargo::rerun-if-changed={folder}");
        add_folder(Path::new(folder), &mut digest)?;
    }
    println!("cargo::rustc-env=CODECO_INIT_SOURCES={:016x}", digest.finish());
    Ok(())
}

fn add_folder(folder: &Path, digest: &mut DefaultHasher) -> io::Result<()> {
    let mut paths = fs::read_dir(folder)?.map(|entry| Ok(entry?.path())).collect::<io::Result<Vec<_>>>()?;
    paths.sort();
    for path in paths {
        if path.is_dir() {
            add_folder(&path, digest)?;
        } else if path.is_file() && path.extension().is_some_and(|extension| extension == "rs") {
            fs::read(&path)?.hash(digest);
        }
    }
    Ok(())
}
