//! The event counters of a run.

/// Defines `Counts` from its tables, whose types have a method `add`, and its counters with their labels.
macro_rules! counts {
    (
        { $($(#[$table_doc:meta])* $table:ident: $kind:ty,)* }
        $($(#[$doc:meta])* $name:ident: $label:literal,)*
    ) => {
        /// Event counters of one run or of many.
        #[derive(Debug, Clone, PartialEq, Eq, Default)]
        pub struct Counts {
            $($(#[$table_doc])* pub $table: $kind,)*
            $(#[doc = concat!("Number of ", $label, ".")] $(#[$doc])* pub $name: u64,)*
        }

        impl Counts {
            /// Names of all counters.
            pub const NAMES: &[&str] = &[$(stringify!($name),)*];

            /// Returns the counter with this name.
            #[must_use]
            pub fn called(&self, name: &str) -> Option<u64> {
                match name {
                    $(stringify!($name) => Some(self.$name),)*
                    _ => None,
                }
            }

            /// Adds the counters of another run.
            pub fn add(&mut self, other: &Counts) {
                $(self.$table.add(&other.$table);)*
                $(self.$name += other.$name;)*
            }

            /// Returns each counter with its label.
            pub fn labelled(&self) -> impl Iterator<Item = (String, u64)> {
                [$(($label.to_owned(), self.$name),)*].into_iter()
            }
        }
    };
}
pub(crate) use counts;
