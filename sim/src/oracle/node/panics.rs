//! Captures the message and location of a panic, so that a run can report it as a failure.

use std::any::Any;
use std::cell::RefCell;
use std::panic;

thread_local! {
    static LOCATION: RefCell<Option<String>> = const { RefCell::new(None) };
}

/// Installs a process-wide hook that records each panic's location and prints nothing.
pub fn install_hook() {
    panic::set_hook(Box::new(|info| {
        let place = info
            .location()
            .map(|at| format!("{}:{}", at.file(), at.line()));
        LOCATION.with(|known| *known.borrow_mut() = place);
    }));
}

/// The message of a panic, with its location if the hook is installed.
pub fn message(payload: &(dyn Any + Send)) -> String {
    let message = if let Some(text) = payload.downcast_ref::<&str>() {
        (*text).to_owned()
    } else if let Some(text) = payload.downcast_ref::<String>() {
        text.clone()
    } else {
        "panic without a message".to_owned()
    };
    match LOCATION.with(|known| known.borrow_mut().take()) {
        Some(place) => format!("{message} ({place})"),
        None => message,
    }
}
