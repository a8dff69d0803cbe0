//! Access to Kubernetes that the `kubernetes` runtime and the scheduler of foreign pods share.
//!
//! | file | concept |
//! |---|---|
//! | `call` | API requests with a timeout |
//! | `read` | converts Kubernetes nodes and pods |
//! | `claims` | finds the nodes that can reach a pod's volumes |
//! | `binding` | binds claims that wait for their first consumer |

pub(crate) mod binding;
pub(crate) mod call;
pub(crate) mod claims;
pub(crate) mod read;
