//! Parses `process.roles`. By default, a node is both a broker and a controller.

use crate::settings::{Misuse, Settings};

/// A node's roles, at least one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Roles {
    /// It serves clients.
    pub broker: bool,
    /// It replicates the metadata log and may vote.
    pub controller: bool,
}

/// Reads the roles from the settings.
pub(crate) fn read(settings: &Settings) -> Result<Roles, Misuse> {
    let Some(setting) = settings.find("process.roles") else {
        return Ok(Roles {
            broker: true,
            controller: true,
        });
    };
    let listed: Vec<&str> = setting.value.split(',').map(str::trim).collect();
    let roles = Roles {
        broker: listed.contains(&"broker"),
        controller: listed.contains(&"controller"),
    };
    if roles.broker || roles.controller {
        return Ok(roles);
    }
    let why = "expected broker, controller, or broker,controller";
    Err(setting.wrong("process.roles", why))
}
