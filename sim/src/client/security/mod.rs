//! The clients and the configuration of a secured run.
//!
//! | User | Listener | Login | Permissions |
//! |---|---|---|---|
//! | `node` | the first, and the controller's | any mechanism | super user |
//! | `app`, the model clients | the first | PLAIN or TLS | ACLs that never change |
//! | `admin` | the second | PLAIN | super user |
//! | `alice` | the second | PLAIN | ACLs that keep changing |
//! | `bob`, `carol` | the second | SCRAM, with passwords that change | ACLs that keep changing |

mod administration;
mod frames;
pub mod login;
pub mod tls;
pub mod user;
mod wire;
