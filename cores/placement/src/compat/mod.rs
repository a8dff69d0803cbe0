//! The encoding of the records for which the layouts of 0.1.0 and 0.2.0 have no place of their own; see
//! [`codeco_protocol::compat`]. No other module of this crate knows those forms.
//!
//! Members of older releases behave as follows in a mixed fleet:
//! - A guard of 0.2.0 ignores `backoffLimit` and a process's `activeDeadlineSeconds`, and sets no `CODECO_RUN`.
//! - An agent of 0.3.0 creates no claims and ignores in-place updates. A home of 0.3.0 replaces all replicas
//!   when a listed object changes.

/// Implements `encode_plain` and `decode_plain` for the listed variants of an enum, in the bytes that bincode's
/// derive gives them: the number, then the fields in the order in which they are listed. Any other variant is
/// an error, so the caller must first turn it into a listed one.
macro_rules! plain_layout {
    ($name:ident { $($number:literal => $variant:ident $(($only:ident))? $({ $($field:ident),* })?,)* }) => {
        impl $name {
            fn encode_plain<E: Encoder>(&self, encoder: &mut E) -> Result<(), EncodeError> {
                match self {
                    $(Self::$variant $(($only))? $({ $($field),* })? => {
                        <u32 as Encode>::encode(&$number, encoder)?;
                        $(Encode::encode($only, encoder)?;)?
                        $($(Encode::encode($field, encoder)?;)*)?
                        Ok(())
                    })*
                    _ => Err(EncodeError::Other(concat!("a ", stringify!($name), " without a layout"))),
                }
            }

            fn decode_plain<D: Decoder>(decoder: &mut D) -> Result<Self, DecodeError> {
                match <u32 as Decode<D::Context>>::decode(decoder)? {
                    $($number => {
                        $(let $only = Decode::decode(decoder)?;)?
                        $($(let $field = Decode::decode(decoder)?;)*)?
                        Ok(Self::$variant $(($only))? $({ $($field),* })?)
                    })*
                    other => Err(DecodeError::OtherString(format!("no {} has the number {other}", stringify!($name)))),
                }
            }
        }
    };
}

mod home;
mod lead;
#[cfg(test)]
mod released;
#[cfg(test)]
mod tests;
