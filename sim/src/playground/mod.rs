//! The playground behind `holdfast-sim play`: a page that drives a simulated cluster.
//!
//! The page holds a plan, which is a seed and a list of moves, and asks for the
//! events of a span of virtual time. It rewinds by showing earlier events. A move in the
//! past changes the plan, and the session is then run again from its start.

mod clients;
mod events;
mod members;
mod messages;
mod pages;
mod plan;
mod sentences;
mod session;
mod tours;

use crate::run::{Run, catch_violation};
use crate::tape::{Tape, audit::is_recorded};
use crate::trace::Recording;
use holdfast_consensus::Micros;
use holdfast_log::disk::text::decode;
pub use pages::static_tours;
pub(crate) use plan::is_session;
pub use plan::{Action, Move, Plan};
use serde::Deserialize;
use serde_json::{Value, json};
use session::Session;

/// The response to a request of the page.
pub struct Response {
    /// The HTTP status.
    pub status: u16,
    /// The media type of the body.
    pub media_type: &'static str,
    /// The body. For an error it is a sentence with the cause.
    pub body: String,
}

impl Response {
    /// Creates a response in plain text.
    pub fn text(status: u16, body: impl Into<String>) -> Self {
        Self { status, media_type: "text/plain", body: body.into() }
    }

    fn json(value: &Value) -> Self {
        Self { status: 200, media_type: "application/json", body: value.to_string() }
    }
}

#[derive(Deserialize)]
struct Span {
    plan: Plan,
    from: Micros,
}

/// Responds to the requests of the page. A response depends only on its request.
#[derive(Default)]
pub struct Playground {
    /// The last session, which a request for a later span continues.
    session: Option<Session>,
}

impl Playground {
    /// Responds to one request.
    pub fn respond(&mut self, method: &str, path: &str, body: &[u8]) -> Response {
        let mut response = Response::text(500, "");
        let panicked = catch_violation(|| {
            response = self.route(method, path, body);
            Ok(())
        });
        if let Some(violation) = panicked {
            self.session = None;
            response.body = format!("the simulator failed; rewind, or start over: {violation}");
        }
        response
    }

    fn route(&mut self, method: &str, path: &str, body: &[u8]) -> Response {
        let response = match (method, path) {
            ("GET", _) if let Some(file) = pages::file(path.trim_start_matches('/')) => {
                file.map(|(media_type, body)| Response { status: 200, media_type, body })
            }
            ("POST", "/events") => parse(body).and_then(|span| self.events(&span)),
            ("POST", "/save") => parse(body).and_then(|plan| save(&plan)),
            ("POST", "/save-without-hash") => parse(body).and_then(|plan| save_without_hash(&plan)),
            ("POST", "/open") => open(body),
            _ => Ok(Response::text(404, "not found; the playground is at /")),
        };
        response.unwrap_or_else(|why| Response::text(400, why))
    }

    fn events(&mut self, Span { plan, from }: &Span) -> Result<Response, String> {
        plan.validate()?;
        self.session.take_if(|session| !session.leads_to(plan));
        let session = self.session.get_or_insert_with(|| Session::new(plan));
        session.advance(plan);
        Ok(Response::json(&session.events_since(*from)))
    }
}

fn parse<'a, T: Deserialize<'a>>(body: &'a [u8]) -> Result<T, String> {
    serde_json::from_slice(body).map_err(|e| format!("the request is invalid: {e}"))
}

fn save(plan: &Plan) -> Result<Response, String> {
    plan.validate()?;
    let mut session = Session::new(plan);
    session.advance(plan);
    let hash = format!("{:016x}", session.into_run().summary.hash);
    let header =
        vec![format!("a session of `holdfast-sim play`; `holdfast-sim replay` gives hash {hash}")];
    Ok(Response::json(&json!({ "hash": hash, "tape": Tape { header, ..plan.to_tape() }.render() })))
}

/// Does not run the session. WebAssembly cannot finish one that panics.
fn save_without_hash(plan: &Plan) -> Result<Response, String> {
    plan.validate()?;
    Ok(Response::json(&json!({ "tape": plan.to_tape().render() })))
}

fn open(body: &[u8]) -> Result<Response, String> {
    let text = decode(body).map_err(|why| format!("the tape {why}"))?;
    let (tape, lines) = Tape::parse_lines(&text).map_err(|e| e.to_string())?;
    if !is_session(&tape) {
        return Err("this tape was not saved by the playground; see it with `holdfast-sim replay FILE --trace run.html`".to_owned());
    }
    if let Some(problem) = Plan::problems(&tape).first().filter(|_| !is_recorded(&tape)) {
        return Err(problem.describe(&tape, &lines));
    }
    Ok(Response::json(&json!(Plan::from_tape(&tape)?)))
}

/// Runs the tape of a session.
pub(crate) fn replay(tape: &Tape, traced: bool) -> Run {
    match Plan::from_tape(tape) {
        Ok(plan) => {
            let mut session = Session::new(&plan);
            session.advance(&plan);
            let run = session.into_run();
            let trace = if traced { run.trace } else { Recording::default() };
            Run { tape: plan.to_tape(), trace, ..run }
        }
        Err(why) => Run::unstarted(Some(crate::check::Violation::new("tape", why)), tape.clone()),
    }
}
