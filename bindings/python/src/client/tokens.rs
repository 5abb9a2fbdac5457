//! A client's requests for OAuth tokens. A Python thread serves them.

use ottla::client::{self, Blocking, Token};
use pyo3::prelude::*;

/// `python/ottla/_settings.py` creates one for each client that has a token provider.
#[pyclass(frozen, module = "ottla._ottla")]
pub struct TokenRequests(pub(super) client::TokenRequests);

#[pymethods]
impl TokenRequests {
    #[new]
    fn new() -> TokenRequests {
        TokenRequests(client::TokenRequests::default())
    }

    /// Waits until the client needs a token. Returns false once it has closed.
    fn wanted(&self, py: Python<'_>) -> bool {
        py.detach(|| self.0.wanted().wait())
    }

    fn respond(&self, value: &str, expires_at_ms: Option<i64>, extensions: Vec<(String, String)>) {
        let token = expires_at_ms
            .into_iter()
            .fold(Token::new(value), Token::expires_at_ms);
        let extensions = extensions.iter();
        let token = extensions.fold(token, |token, (name, value)| token.extension(name, value));
        self.0.respond(Ok(token));
    }

    fn fail(&self, why: String) {
        self.0.respond(Err(why));
    }
}
