//! Sources: the devices and streams that a node can reach.
//!
//! An admin defines a [`SourceClass`]. Each node looks for the sources of every class, and publishes them as
//! [`NodeSources`]. A service states a [`Need`], and its lead binds each copy to a source that meets it.

mod class;
mod class_set;
mod fact;
mod given;
mod needs;
mod outline;
pub mod residency;
mod tie;
mod without;

pub use class::{Connector, Mqtt, Probe, ProbeTarget, SourceClass, SourceClasses, Subsystem, Sysfs};
pub use class_set::{CLASSES_BYTES_MAX, CLASSES_MAX, ClassOutcome, ClassSet, ClassesVersion};
pub use fact::{
    ATTRIBUTES_MAX, ClassReport, NODE_SOURCES_MAX, NodeSources, Reach, SOURCE_TEXT_MAX, Source, SourceState,
    WatchState,
};
pub use given::{ENV_SOURCE, GivenSource, GivenSources};
pub use needs::{BoundSource, BoundSources, NEEDS_MAX, Need, NeededSources, Needs, SOURCES_LABEL, SourcePin};
pub use outline::{PackedSources, outline};
pub use tie::{SOURCE_REPLICAS_MAX, ServedSource, SourceTie};
pub use without::{SourceHold, WithoutSource};
