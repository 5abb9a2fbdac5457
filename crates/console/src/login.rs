//! Logs users in, with the access token or with their own SASL credentials, and out.

use std::net::IpAddr;
use std::rc::Rc;
use std::time::Instant;

use hyper::{StatusCode, header};
use maud::html;
use ottla_client::ErrorKind;
use ottla_operations::connection::Probe;
use ottla_web::{Credentials, OAUTH};

use crate::app::App;
use crate::fields::Fields;
use crate::monitor::Monitor;
use crate::problem::Problem;
use crate::registry::{Schemas, has_own_login};
use crate::response::{self, Response};
use crate::session::{LOGIN_REJECTED, Session, is_same_secret};
use crate::view::widgets::{Tone, notice};
use crate::view::{form, layout};

const COOKIE_ATTRIBUTES: &str = "Path=/; HttpOnly; SameSite=Strict";

/// The page to open after the login. It is never on another site.
fn next(fields: &Fields) -> &str {
    let next = fields.raw("next");
    let is_local = matches!(next.as_bytes(), [b'/', b'a'..=b'z', ..]);
    let is_page = !next.starts_with("/login") && next.bytes().all(|it| it.is_ascii_graphic());
    if is_local && is_page { next } else { "/" }
}

pub fn page(app: &App, fields: &Fields, problem: Option<Problem>) -> Response {
    let mechanisms: Vec<&str> = app.target.mechanisms.iter().map(|it| &**it).collect();
    let content = html! {
        form #login .card.stack method="post" action="/login" {
            h1 { "Log in" }
            @if let Some(problem) = &problem { (notice(Tone::Bad, html! { (problem.message) })) }
            input type="hidden" name="next" value=(next(fields));
            @if app.token.is_some() {
                p.muted { "Open the link with the token, or paste the token from it. When Ottla started, it printed that link or the name of a file that contains it." }
                (form::secret("Access token", "token", "off"))
            } @else {
                p.muted { "Use your Kafka credentials. You can see and do what your ACLs allow." }
                @if mechanisms == [OAUTH] {
                    (form::secret("OAuth token", "password", "off"))
                } @else {
                    (form::field("User", "", html! {
                        input name="user" value=(fields.raw("user")) autocomplete="username" autocapitalize="off" autofocus;
                    }))
                    @let label = if mechanisms.contains(&OAUTH) { "Password or OAuth token" } else { "Password" };
                    (form::secret(label, "password", "current-password"))
                }
                @if mechanisms.len() > 1 { (form::select(fields, "Mechanism", "mechanism", &mechanisms)) }
                @if has_own_login(&app.target) {
                    (form::input(fields, "Schema Registry user", "registry-user", "None", ""))
                    (form::field("Schema Registry password or token", "Only if the registry has its own logins.", html! {
                        input type="password" name="registry-password" autocomplete="off";
                    }))
                }
            }
            button.primary { "Log in" }
        }
    };
    response::html(
        problem.map_or(StatusCode::OK, |it| it.status),
        layout::login(content),
    )
}

pub async fn submit(app: &App, peer: IpAddr, fields: &Fields, is_https: bool) -> Response {
    match log_in(app, peer, fields).await {
        Ok(session) => {
            if let Err(problem) = app.check_host(peer, &session).await {
                app.sessions.close(&session);
                return page(app, fields, Some(problem));
            }
            let secure = if is_https { "; Secure" } else { "" };
            let cookie = format!("{}={}; {COOKIE_ATTRIBUTES}{secure}", app.cookie, session.id);
            response::with_header(
                response::redirect(next(fields)),
                header::SET_COOKIE,
                &cookie,
            )
        }
        Err(problem) => page(app, fields, Some(problem)),
    }
}

pub fn log_out(app: &App, session: &Session) -> Response {
    app.sessions.close(session);
    let cookie = format!("{}=; {COOKIE_ATTRIBUTES}; Max-Age=0", app.cookie);
    response::with_header(response::redirect("/login"), header::SET_COOKIE, &cookie)
}

async fn log_in(app: &App, peer: IpAddr, fields: &Fields) -> Result<Rc<Session>, Problem> {
    let now = Instant::now();
    let Some(token) = &app.token else {
        // Behind a proxy, all users have the same address.
        app.logins.begin(now, peer, fields.raw("user"))?;
        let result = authenticate(app, fields).await;
        if !result
            .as_ref()
            .is_err_and(|it| it.status == StatusCode::FORBIDDEN)
        {
            app.logins.forgive(now, peer);
        }
        let (user, monitor) = result?;
        let owner = if user.is_empty() {
            fields.raw("password")
        } else {
            user
        };
        return app.sessions.open(user, owner, monitor);
    };
    // The token cannot be guessed, so failures of others need not lock out its owner.
    if !is_same_secret(fields.text("token"), token) {
        app.logins.begin(now, peer, "")?;
        let why = "The token is wrong. Ottla prints a new one each time it starts.";
        return Err(Problem::forbidden(why));
    }
    // These sessions all have the same identity, so they can share their samples.
    let monitor = match app.sessions.any() {
        Some(session) => session.monitor.clone(),
        None => {
            let schemas = Schemas::connect(&app.target, None)?;
            Monitor::connect(&app.target, None, schemas, &app.clients)?.start()
        }
    };
    app.sessions.open("", "", monitor)
}

/// Logs in to the cluster, and returns the user's name and a monitor with their credentials.
async fn authenticate<'a>(
    app: &App,
    fields: &'a Fields,
) -> Result<(&'a str, Rc<Monitor>), Problem> {
    let offered = &app.target.mechanisms;
    let mechanism = fields.text_or("mechanism", &offered[0]);
    if !offered.iter().any(|it| it == mechanism) {
        return Err(Problem::invalid(format!(
            "Choose one of {}.",
            offered.join(", ")
        )));
    }
    // An OAuth login does not verify the name, so it must not select another user's sessions.
    let user = if mechanism == OAUTH {
        ""
    } else {
        fields.raw("user")
    };
    let credentials = Credentials {
        mechanism,
        user,
        secret: fields.raw("password"),
    };
    if credentials.secret.is_empty() || (user.is_empty() && mechanism != OAUTH) {
        return Err(Problem::invalid("Enter your user name and password."));
    }
    let schemas = Schemas::connect(&app.target, Some((&credentials, fields)))?;
    let monitor = Monitor::connect(&app.target, Some(credentials), schemas, &app.clients)?;
    match monitor.admin.run(Probe).await {
        Ok(_) => Ok((user, monitor.start())),
        Err(error) if error.code() == Some(LOGIN_REJECTED) && mechanism != OAUTH => {
            Err(Problem::forbidden(format!(
                "The login failed: the user name or the {mechanism} password is wrong."
            )))
        }
        Err(error) if error.kind() == ErrorKind::Authentication => {
            Err(Problem::forbidden(format!("The login failed: {error}")))
        }
        Err(error) => Err(Problem::unavailable(format!(
            "The cluster is unreachable: {error}"
        ))),
    }
}
