//! Container images: their names, and the logins that pull secrets hold for them.

mod login;
mod reference;

pub use login::Login;
pub use reference::{DOCKER_HUB, Reference, is_host_and_port, is_image_digest};
