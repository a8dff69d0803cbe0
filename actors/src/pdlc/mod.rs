//! Privacy-preserving Decentralised Learning and Context-awareness: samples a node's load, stores its history
//! and the model, and shows both. The forecasts themselves are made in [`codeco_learning`].

pub mod sampler;
pub mod store;
pub mod views;
