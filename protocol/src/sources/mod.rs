//! Sources: the devices and streams that a node can reach.
//!
//! An admin defines a [`SourceClass`]. Each node looks for the sources of every class, and publishes them as
//! [`NodeSources`]. A service states a [`Need`], and its lead binds each copy to a source that meets it.

mod class;
mod fact;
mod needs;
pub mod residency;

pub use class::{Connector, Mqtt, Probe, ProbeTarget, SourceClass, SourceClasses, Subsystem, Sysfs};
pub use fact::{
    ATTRIBUTES_MAX, ClassReport, NODE_SOURCES_MAX, NodeSources, Reach, SOURCE_TEXT_MAX, Source, SourceState,
    WatchState,
};
pub use needs::{BoundSource, BoundSources, NEEDS_MAX, Need, NeededSources, Needs, SOURCES_LABEL, SourcePin};
